import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Writes the rows from which other copies of a picture borrow its blocks and boxes
/// (docs/formats/rows.md#decisions-of-the-review).
extension Draft {
  /// Brings the kept protections of a series in line with its loaded decisions, and returns those
  /// that change.
  func keepProtections(of series: SeriesID, _ checks: inout CheckedPixels) async throws
    -> [KeptProtection]
  {
    let hasDecisions =
      self[.decision(series.bytes)].typedValue != nil
      || !rows(withToken: RowName.decision(series.bytes).id).isEmpty
    var further: [PictureName] = []
    if hasDecisions { try await addPixels(to: &checks, of: series) }
    if hasDecisions, checks.check.folding == 0 { further = try await departures(from: series) }
    if hasDecisions { further += await uncheckedPictures(of: series, checks) }
    let own = rows(withToken: KeptProtection.token(ofSeries: series.bytes))
    let stored = Dictionary(grouping: own.compactMap { $0.value(KeptProtection.self) }) {
      $0.source
    }
    var changed: [KeptProtection] = []
    // The decision about a file outlasts the file.
    further += stored.values.joined().filter { $0.scope == .file }.compactMap(\.pictures.first)
    for (decision, pictures) in coverage(of: series, checks, and: further) {
      let all = KeptProtection.rows(of: decision, in: series, covering: pictures, stored: stored)
      // An undo can bring back a decision that says nothing now, so its rows stay.
      guard let first = all.first,
        decision.scope == .device || !decision.isEmpty || stored[first.source] != nil
      else { continue }
      changed += all.filter { stored[first.source]?.contains($0) != true }
    }
    // A row that an erasure has deleted still has a version.
    let names = changed.map(\.name).filter { before($0).version == 0 }
    try await load([], .samples, typed: names.map(\.id))
    for row in changed { self[row.name].set(row, parent: nil, tokens: row.tokens) }
    return changed
  }

  /// Returns the latest instances that have left a series. Under format 2, only their tombstones
  /// have recorded that they were there.
  private func departures(from series: SeriesID) async throws -> [PictureName] {
    let name = TombstoneLedger.firstRow(of: .series(series))
    let side = try Draft(at: owner, context)
    try await side.load(row: name)
    let tombstones = side[name].value(Tombstones.self)?.instances ?? []
    return tombstones.map { PictureName(instance: $0.instanceToken) }
  }

  /// Returns what protects in each decision about a series, with the pictures that it covers.
  ///
  /// - Parameter further: pictures of the series whose files have no finding, or may have expired.
  private func coverage(of series: SeriesID, _ checks: CheckedPixels, and further: [PictureName])
    -> [(decision: ReviewDecision, pictures: [PictureName])]
  {
    let pictures = names(of: copies(in: series), checks).sorted {
      $0.instance.lexicographicallyPrecedes($1.instance)
    }
    var all: [(decision: ReviewDecision, pictures: [PictureName])] = []
    for (instance, copies) in Dictionary(grouping: pictures + further, by: \.instance) {
      guard let decision = self[.decision(series.bytes + instance)].value(ReviewDecision.self)
      else { continue }
      all.append((decision.forOtherCopy, copies))
    }
    if let decision = self[.decision(series.bytes)].value(ReviewDecision.self) {
      all.append((decision.forOtherCopy, distinctive(pictures + further)))
    }
    // A picture under new UIDs names the same device, so devices need no pixels.
    let instances = pictures.map { PictureName(instance: $0.instance) }
    let present = device(in: checks)
    if self[.decision(present)].value(ReviewDecision.self)?.protects == true {
      all.append((ReviewDecision(scope: .device, subject: present), instances))
    }
    let former = before(.check(series)).value(SeriesCheck.self)?.device.map(naming.deviceID)
    if let former, former != present {
      all.append((ReviewDecision(scope: .device, subject: former), instances))
    }
    return all
  }

  /// Takes the pixels from the names of pictures that other instances repeat.
  private func distinctive(_ pictures: [PictureName]) -> [PictureName] {
    var repeated = SeriesDecisions.repeatedPixels(in: protections(of: pictures))
    for (pixels, same) in Dictionary(grouping: pictures, by: \.pixels)
    where Set(same.map(\.instance)).count > 2 {
      repeated.insert(pixels)
    }
    return pictures.map { repeated.contains($0.pixels) ? PictureName(instance: $0.instance) : $0 }
  }

  /// Adds the tokens of pixels to findings of format 2, as far as the files can be read now.
  private func addPixels(to checks: inout CheckedPixels, of series: SeriesID) async throws {
    var files = checks.files
    let lacking = copies(in: series).filter { checks.finding(of: $0)?.pixels.isEmpty == true }
    if lacking.isEmpty { return }
    let stored = StoredCopies(self)
    // A block must not wait for the slaves.
    try? await stored.open(lacking)
    for copy in lacking where stored.has(copy) {
      guard let id = FileID(copy.file.fileID) else { continue }
      files[id]?.pixels = naming.token(ofPixels: stored.identity(of: copy))
    }
    checks.files = files
    try await loadDecisions(of: series, checks)
  }

  /// Names the files that wait for their check, with their pixels. A copy under other UIDs may be
  /// checked first, as after an import, and must find their decisions then.
  private func uncheckedPictures(of series: SeriesID, _ checks: CheckedPixels) async
    -> [PictureName]
  {
    let unchecked = copies(in: series).filter { isVisible($0) && checks.finding(of: $0) == nil }
    if unchecked.isEmpty { return [] }
    let stored = StoredCopies(self)
    // A block must not wait for the slaves.
    try? await stored.open(unchecked)
    return unchecked.filter { stored.has($0) }.map { copy in
      var finding = FileFinding()
      finding.pixels = naming.token(ofPixels: stored.identity(of: copy))
      return PictureName(copy.file, finding)
    }
  }

  /// Applies changed protections to the other series that have the same pictures.
  ///
  /// - Parameter samples: the tokens of some pixels of the series.
  func spread(_ changed: [KeptProtection], from series: SeriesID, samples: [[UInt8]]) async throws {
    if changed.isEmpty { return }
    // A correction that comes between changes one of these rows.
    for object in found.objects(of: .series(series)).prefix(256) { depend(on: object.row) }
    let instances = Set(changed.flatMap(\.pictures).map(\.instance))
    let borrowers = KeptProtection.token(ofBorrowersFrom: series.bytes)
    var pixels = changed.contains { $0.scope != .device } ? samples : []
    // A series that waits for its check has no samples yet.
    let covered = changed.filter { $0.scope == .series }.flatMap(\.pictures)
    pixels += SeriesCheck.samples(of: covered.map(\.pixels))
    for picture in changed.filter({ $0.scope == .file }).flatMap(\.pictures)
    where !picture.pixels.isEmpty {
      pixels.append(SeriesCheck.token(ofPixels: picture.pixels))
    }
    let side = try Draft(at: owner, context)
    try await side.load(instances, .objects, typed: [borrowers], surveyed: pixels)
    var others = Set(instances.flatMap { side.found.copies($0) }.map(\.object.lineage.series))
    // A survey returns only a few rows, so a picture that many series have costs little.
    for row in ([borrowers] + pixels).flatMap({ side.rows(withToken: $0) }) {
      if let parent = SeriesID(row.facts.parent) { others.insert(parent) }
    }
    for other in others.subtracting([series]).sorted() { try await applyDecisions(to: other) }
  }

  /// Deletes the kept protections of erased series and files, unless a series borrows them or one
  /// of their instances has another copy. That can be the right patient's copy.
  func dropErasedProtections() async throws {
    var subjects: [[UInt8]: [(name: RowName, borrowers: [UInt8])]] = [:]
    try await owner.forEachPage(ofType: KeptProtection.rowType, context) { rows, cipher in
      for row in rows {
        guard let kept: KeptProtection = try? cipher.open(row).value() else { continue }
        let entry = (name: row.name, borrowers: KeptProtection.token(ofBorrowersFrom: kept.series))
        subjects[kept.series, default: []].append(entry)
        if kept.scope == .file { subjects[kept.decision?.subject ?? [], default: []].append(entry) }
      }
    }
    let side = try Draft(at: owner, context)
    try await side.load(subjects.keys, .samples)
    let erased = subjects.filter { side.found.match($0.key).erased }.flatMap(\.value)
    try await load([], .samples, typed: erased.map(\.name.id) + erased.map(\.borrowers))
    for row in erased where rows(withToken: row.borrowers).isEmpty {
      let instances = self[row.name].value(KeptProtection.self)?.pictures.map(\.instance) ?? []
      try await side.load(instances, .objects)
      let copies = instances.flatMap { side.found.copies($0) }
      if copies.allSatisfy({ side.found.match($0.file.fileID).erased }) { self[row.name].delete() }
    }
  }
}
