import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Writes the rows with the checks of pixels (docs/formats/rows.md#findings-in-pixels).
extension Draft {
  /// Brings a series in line with its checks, the decisions of people and the site's rules: it
  /// shares what has passed, and withdraws what has not. It reads no pixels.
  ///
  /// - Parameter change: adds new checks first.
  func settle(_ series: SeriesID, _ change: ((inout CheckedPixels) -> Void)? = nil) async throws {
    try await load([series.bytes], .everything)
    try await loadPixelChecks(of: [series])
    try await settle(loaded: series, change)
  }

  /// Does the same after a decision. A series that has no check yet gets an empty one, so that its
  /// other copies learn of the decision, and a check in progress notices it.
  func applyDecisions(to series: SeriesID) async throws {
    try await load([series.bytes], .everything)
    guard needsPixelChecks(series) else { return }
    try await loadPixelChecks(of: [series])
    try await settle(loaded: series) { _ in }
  }

  /// Does the same for a series whose files and checks are loaded.
  func settle(loaded series: SeriesID, _ change: ((inout CheckedPixels) -> Void)? = nil)
    async throws
  {
    try await updatePixelChecks(of: series, change)
    Sharing(draft: self).align(found.objects(of: .series(series)))
  }

  /// Writes the checks of a loaded series anew, with the decisions and rules that apply now.
  func updatePixelChecks(of series: SeriesID, _ change: ((inout CheckedPixels) -> Void)? = nil)
    async throws
  {
    let objects = found.objects(of: .series(series))
    guard !objects.isEmpty else { return }
    var present = pixelChecks(of: series)
    if let change {
      var changed = present ?? CheckedPixels()
      change(&changed)
      present = changed
    }
    if var changed = present {
      let stored = Set(objects.flatMap(found.files(of:)).compactMap { FileID($0.file.fileID) })
      changed.files = changed.files.filter { stored.contains($0.key) }
      try await loadDecisions(of: series, changed)
      let kept = try await keepProtections(of: series, &changed)
      let tokens = fold(&changed, of: series)
      try await write(summarised(changed, of: series), of: series, tokens: tokens)
      // A move or an objection must not come between.
      depend(on: .series(series))
      try await spread(kept, from: series, samples: changed.samples)
    }
  }

  /// Returns the visible files of a loaded series whose pixels may ever leave. They are in the
  /// order of their slices, because the check is fastest for neighbours.
  func pictures(of series: SeriesID) -> [FileID] {
    let objects = found.objects(of: .series(series)).filter { $0.common.staysAtSite.isEmpty }
    let placed = objects.enumerated().flatMap { index, object in
      let numbers = object.view?.summary.instanceNumbers ?? []
      return visibleFiles(of: object).map { copy in
        let number = copy.file.number
        return (place: (numbers.dropFirst(Int(number)).first ?? 0, index, number), file: copy.file)
      }
    }
    return placed.sorted { $0.place < $1.place }.compactMap { FileID($0.file.fileID) }
  }

  /// Takes the marks from the row of a series that gains files, so that the job finds it.
  func outdateCheck(of series: SeriesID) {
    let name = RowName.check(series)
    guard let marks = self[name].value(SeriesCheck.self)?.marks else { return }
    self[name].facts.tokens.removeAll(where: marks.contains)
  }

  /// Keeps restored files from leaving before the gate has decided about them.
  func holdRestoredFiles() {
    for row in changes where row.name.kind == .object && restoresFiles(of: row.name) {
      guard let object = found.object(of: row.name), object.view?.needsPixelChecks != false else {
        continue
      }
      outdateCheck(of: object.lineage.series)
      Sharing(draft: self).align([object])
    }
  }

  /// Adds what readers need to know without the checks of single files.
  private func summarised(_ checks: CheckedPixels, of series: SeriesID) -> CheckedPixels {
    var result = checks
    let collection = self[.series(series)].facts.collection
    let leaving = found.objects(of: .series(series)).filter { $0.common.staysAtSite.isEmpty }
    let visible = leaving.filter { !visibleFiles(of: $0).isEmpty }
    // A data set may keep a removed series, and the rules still apply to it.
    let kinds = visible.isEmpty ? leaving : visible
    let accepted = kinds.map {
      owner.rules.accepted(for: $0.view?.common ?? .init(), in: collection)
    }
    let common = accepted.dropFirst().reduce(accepted.first ?? []) { $0.intersection($1) }
    result.check.collection = common.isEmpty ? "" : collection
    result.check.allowsText = common.contains(.text)
    result.check.allowsFaces = common.contains(.face)
    result.check.hasText = checks.files.values.contains(where: \.mayHaveText)
    let ruled = result
    result.check.isOpen = pictures(of: series).contains {
      (try? ruled.verdict(on: $0, in: collection).get()) != nil
    }
    return result
  }

  private func write(_ checks: CheckedPixels, of series: SeriesID, tokens given: [[UInt8]])
    async throws
  {
    let (check, pages) = checks.rows
    let visible = pictures(of: series).map { checks.files[$0] }
    let givesUp = check.failures >= PixelChecker.maximumFailures
    var tokens = given
    if visible.allSatisfy({ $0 != nil && ($0?.hasFailed == false || givesUp) }) {
      let lacksDetector = visible.contains { $0?.lacksDetector == true }
      tokens += lacksDetector ? [check.marks[0]] : check.marks
    }
    if visible.contains(where: { $0?.isNoticed == true }) { tokens.append(SeriesCheck.noticed) }
    let former = before(.check(series)).value(SeriesCheck.self)?.pageNames(of: series) ?? []
    // A page that was deleted earlier still has a version.
    let names = pages.indices.map { RowName.checkPage(series, page: $0).id }
    try await load([], .samples, typed: names.filter { !typedNames.contains($0) })
    for name in former.dropFirst(pages.count) { self[name].delete() }
    for (index, page) in pages.enumerated() {
      self[.checkPage(series, page: index)].set(page, parent: .series(series))
    }
    self[.check(series)].set(check, parent: .series(series), tokens: tokens)
    depend(on: .check(series))
  }
}
