import Base
import Cases
import Catalogue
import Dicom
import Messages
import RPC
import Similarity
import SiteMessages
import SiteRules

/// Lists the series that a request selects and its call may see.
package struct SeriesListing {
  /// An admitted series, before it is listed.
  package struct Series {
    package let entry: SeriesEntry
    package let number: UInt32
    /// Whether the listing has not had it before. Several named files can be of one series.
    package let isNew: Bool
    /// The only files that the caller may see, or nil for all.
    package let leaving: [[UInt8]: Permit]?
    package let view: CatalogueView
  }

  /// What a feature adds to a listing.
  package struct Hooks {
    /// The subjects that take the place of the request's selection, or nil.
    package var subjects: [Subject]?
    /// Whether `complete` looks at pictures, and so needs `leaving`.
    package var needsPermits = false
    /// Returns the entry that is listed for a series, or nil to list nothing.
    package var complete: (Series) async throws -> SeriesEntry? = { $0.entry }
    /// Returns the series that a search by words shows below its matches.
    package var apart:
      ((Condition, CatalogueView) async throws -> (series: [ApartSeries], counts: ApartCounts))?

    package init() {}
  }

  private typealias Row = (entry: SeriesEntry, number: UInt32)

  private let request: ListSeriesRequest
  private let view: CatalogueView
  private let hooks: Hooks
  private let send: (ListSeriesReply) async throws -> Void
  private var index: VisibleIndex { view.index }
  private var context: CallContext { view.access.context }
  private var reply = ListSeriesReply()
  private var replyBytes = 0
  /// The listed series by their numbers, and their patients and studies.
  private var numbers: Set<UInt32> = []
  private var omitted: Set<UInt32> = []
  private var patients: Set<PatientID> = []
  private var studies: Set<StudyID> = []
  private var files: UInt64 = 0
  private var omittedFiles: UInt64 = 0
  /// The size of a message with several items. A series with long reports gets one of its own.
  package static let maximumReplyBytes = 256 << 10
  private static let maximumFeatures = 256
  private static let maximumStudies = 32

  private init(
    _ request: ListSeriesRequest, _ view: CatalogueView, _ hooks: Hooks,
    send: @escaping (ListSeriesReply) async throws -> Void
  ) {
    self.request = request
    self.view = view
    self.hooks = hooks
    self.send = send
  }

  /// Passes each full message to `send`, and returns the last one, which has the sums.
  package static func run(
    _ request: ListSeriesRequest, _ own: CaseAccess, _ hooks: Hooks,
    send: @escaping (ListSeriesReply) async throws -> Void
  ) async throws -> ListSeriesReply {
    guard !request.withOmissions || !request.withCounts else {
      throw RPCError(.invalidArgument, "a listing has either counts or omissions")
    }
    if request.withFeatures || hooks.needsPermits { try own.requireFiles(for: "embeddings") }
    let subjects = try hooks.subjects ?? CatalogueView.subjects(request.ids)
    func condition(_ access: CaseAccess, of given: SeriesFilter? = nil) throws -> Condition {
      var filter = given ?? request.filter ?? SeriesFilter()
      // The purpose of the access decides about withheld patients.
      filter.consented = false
      return try access.condition(filter)
    }
    let admitted = try condition(own)
    let view = try await CatalogueView(current: own)
    // A caller learns of an omission only if it could list those files for another purpose.
    var wider = own.restated(
      AccessTerms(purpose: .care, use: own.use, maximumAgeMilliseconds: own.maximumAgeMilliseconds))
    wider.listsHeld = wider.isPseudonymised
    let scope =
      request.withOmissions && !own.isOffline
      ? CatalogueView(index: view.index, access: wider) : view
    var listing = SeriesListing(request, view, hooks, send: send)
    if request.ids.isEmpty, hooks.subjects == nil {
      let ids = request.filter?.ids ?? []
      let met = request.withOmissions ? try condition(scope.access) : admitted
      try await listing.add(meeting: scope.narrowed(met, to: ids), in: scope)
    } else {
      try await listing.add(subjects, in: scope)
    }
    if request.withStudies { try await listing.addStudies { try condition(own, of: $0) } }
    if request.withOmissions, listing.reply.nextCursor.isEmpty {
      for omission in try await ResearchGaps(for: own)?.absentSeries(request) ?? [] {
        try await listing.add(omission)
      }
    }
    listing.reply.listed = SubjectCounts(
      patients: UInt64(listing.patients.count), studies: UInt64(listing.studies.count),
      series: UInt64(listing.numbers.count), files: listing.files)
    listing.reply.asOfMilliseconds = own.asOf?.milliseconds ?? 0
    listing.reply.omittedFiles = listing.omittedFiles
    return listing.reply
  }

  private mutating func add(meeting condition: Condition, in scope: CatalogueView) async throws {
    var left = request.limit == 0 ? Int.max : Int(request.limit)
    var last = try ListKey(cursor: request.cursor)
    reply.coverage = try await index.coverage(of: request.filter, condition)
    repeat {
      let limit = min(left, CatalogueView.pageRows)
      let page = try await scope.page(meeting: condition, after: last, limit: limit)
      try await add(page.rows.map { ($0.entry, $0.number) })
      last = page.next
      left -= page.rows.count
    } while last != nil && left > 0
    if let apart = hooks.apart, request.withApart, request.cursor.isEmpty, condition.hasWords,
      !isAboutFiles,
      view.access.purpose != .research, !request.withOmissions
    {
      // This may send a message, so it precedes what only the last one has.
      try await add(apart: apart(condition, view))
    }
    reply.nextCursor = last?.bytes ?? []
    if request.withCounts { reply.counts = try await index.counts(meeting: condition) }
  }

  /// Adds all series of the listed studies if they are few, which saves the caller a second call.
  private mutating func addStudies(_ condition: (SeriesFilter) throws -> Condition) async throws {
    let centrals = reply.items.compactMap {
      if case .series(let entry) = $0.item { entry.central } else { nil }
    }
    let uids = Set(centrals.compactMap(\.metadata?.dicom?.studyUid))
    guard reply.nextCursor.isEmpty, reply.items.count == numbers.count, !isAboutFiles,
      (1...Self.maximumStudies).contains(uids.count),
      let named = try? condition(SeriesFilter(names: uids.sorted()))
    else { return }
    let page = try await view.page(
      meeting: view.narrowed(named, to: []), after: nil, limit: CatalogueView.pageRows)
    let all = page.rows.map(\.entry).filter { view.access.admits($0.central ?? FileEntry()) }
    guard page.next == nil,
      all.reduce(0, { $0 + $1.encodedByteCount }) <= Self.maximumReplyBytes
    else { return }
    reply.studies = all
    let listed = Set(centrals.map(\.fileID))
    context.audit(files: all.compactMap(\.central?.fileID).filter { !listed.contains($0) })
  }

  private mutating func add(apart: (series: [ApartSeries], counts: ApartCounts)) async throws {
    for series in apart.series {
      guard let central = series.series?.central, view.access.admits(central) else { continue }
      try await makeRoom(forBytes: series.encodedByteCount)
      reply.apart.append(series)
      context.audit(files: [central.fileID])
    }
    reply.apartCounts = apart.counts
  }

  /// Lists the series of these subjects.
  private mutating func add(_ subjects: [Subject], in scope: CatalogueView)
    async throws
  {
    var rows: [Row] = []
    var seen: Set<UInt32> = []
    let found = subjects.loading { subject in
      var own: [Row] = []
      try await scope.forEachSeries(of: subject) { own.append(($0, $1)) }
      return own
    }
    var unknown = 0
    for try await (subject, own) in found {
      // An unknown id can cost a call to the masters, and a review takes 50,000 ids.
      if own.isEmpty { unknown += 1 }
      guard unknown <= CatalogueView.maximumNamed + seen.count else {
        throw RPCError(
          .invalidArgument, "over 1000 ids name nothing; check that they are of this archive")
      }
      rows += own.filter { seen.insert($0.number).inserted || subject.level == .file }
      if rows.count >= CatalogueView.pageRows { try await add(exchange(&rows, with: [])) }
    }
    try await add(rows)
  }

  private mutating func add(_ rows: [Row]) async throws {
    let reader = SeriesContents.Reader(
      request: request, needsPermits: hooks.needsPermits, view: view)
    let contents = rows.loading(atOnce: reader.atOnce) {
      try await reader.contents(of: $0.entry, number: $0.number)
    }
    for try await (row, contents) in contents {
      try await add(row.entry, number: row.number, contents)
    }
  }

  private mutating func add(_ entry: SeriesEntry, number: UInt32, _ contents: SeriesContents)
    async throws
  {
    let central = entry.central ?? FileEntry()
    let permit: Permit
    do { permit = try view.access.scope.decide(central).get() } catch {
      omitted.insert(number)
      if central.isHeld, isAboutFiles {
        return try await add(pseudonymised: entry, number: number, contents)
      }
      return try await omit(central, files: entry.files, because: error)
    }
    let isNew = numbers.insert(number).inserted
    if isNew { files += entry.files }
    if let patient = PatientID(central.patientID) { patients.insert(patient) }
    if let study = StudyID(central.studyID) { studies.insert(study) }
    if isAboutFiles {
      return try await add(pseudonymised: entry, number: number, contents)
    }
    let leaving = contents.leaving
    let series = Series(entry: entry, number: number, isNew: isNew, leaving: leaving, view: view)
    guard var entry = try await hooks.complete(series) else { return }
    if request.withFeatures { entry.features = try await features(ofSeries: number, leaving) }
    try await add(.series(entry), naming: request.withFiles ? nil : entry.central, permit)
    guard request.withFiles else { return }
    let found = contents.files
    if view.access.isOffline { omittedFiles += entry.files - min(entry.files, UInt64(found.count)) }
    for var file in found {
      if let leaving {
        guard let own = leaving[file.fileID] else { continue }
        file.markPainted(by: own)
      }
      file.patient = nil
      try await add(.file(file), naming: file, permit)
    }
  }

  /// Lists a series with its pseudonymised files. Only ids come from the catalogue, which has
  /// names.
  private mutating func add(
    pseudonymised series: SeriesEntry, number: UInt32, _ contents: SeriesContents
  ) async throws {
    let all = contents.verdicts
    var found: [(file: FileEntry, permit: Permit)] = []
    for (entry, verdict) in all {
      guard case .success(let permit) = verdict, !entry.isHeld else { continue }
      var file = entry
      file.markPainted(by: permit)
      found.append((file, permit))
    }
    if let first = found.first(where: { $0.file.fileID == series.central?.fileID }) ?? found.first {
      var entry = SeriesEntry(central: first.file, files: UInt64(found.count))
      entry.study = contents.study
      try await add(.series(entry), naming: nil, first.permit)
    }
    for (file, permit) in found { try await add(.file(file), naming: file, permit) }
    guard request.withOmissions else { return }
    for (entry, verdict) in all {
      switch verdict {
      case .failure(let refusal): try await omit(entry, files: 1, because: refusal)
      case .success where entry.isHeld: try await omit(entry, files: 1, because: .unchecked)
      case .success: break
      }
    }
    if let gaps = ResearchGaps(for: view.access) {
      let id = series.central?.seriesID ?? []
      let absent = try await gaps.files(ofSeries: id, besides: all.map(\.entry))
      try await omitWithoutForm(absent.pictures, of: id, cause: Omission.picturesWithoutForm)
      return try await omitWithoutForm(absent.others, of: id)
    }
    guard all.count < series.files else { return }
    let seen = Set(all.map(\.entry.fileID))
    for file in try await view.files(ofSeries: number) where !seen.contains(file.fileID) {
      // The original's entry does not say whether the file has a pseudonymised form.
      let known = Gate.Case(listed: file, hasSharedForm: false)
      guard case .failure(let refusal) = Gate.decide(known, for: .research) else { continue }
      try await omit(file, files: 1, because: refusal)
    }
  }

  private mutating func omit(_ file: FileEntry, files: UInt64, because refusal: Gate.Refusal)
    async throws
  {
    guard request.withOmissions else { return }
    var omission = Omission(
      reason: refusal.reason, cause: refusal.description, patientID: file.patientID,
      studyID: file.studyID, seriesID: file.seriesID, fileID: file.fileID, files: files)
    if file.isHeld, !isAboutFiles {
      // The listing of its files has the true reason.
      omission.reason = .pixels
      omission.cause = Gate.Refusal.pixels([.text]).description
    } else if !file.problem.isEmpty {
      omission.reason = .unreadable
      omission.cause = file.problem
    }
    let isSecret = [.withheld, .unreadable].contains(omission.reason)
    guard !isSecret || view.access.purpose != .research else { return }
    try await add(omission)
  }

  private var isAboutFiles: Bool { request.isAboutFiles }

  /// Tells a researcher how many files have no pseudonymised form.
  private mutating func omitWithoutForm(
    _ files: UInt64, of series: [UInt8], cause: String = Omission.filesWithoutForm
  ) async throws {
    guard files > 0 else { return }
    try await add(Omission(reason: .notPseudonymised, cause: cause, seriesID: series, files: files))
  }

  private mutating func add(_ omission: Omission) async throws {
    try await makeRoom(forBytes: omission.encodedByteCount)
    reply.omissions.append(omission)
  }

  private func features(ofSeries number: UInt32, _ leaving: [[UInt8]: Permit]?) async throws
    -> [SliceFeatures]
  {
    var all: [SliceFeatures] = []
    let encoders = view.access.resources.models.encoders.all
    try await view.forEachObject(ofSeries: [number]) { [index] in
      try await index.pictures(of: $0)
    } _: { object, pictures in
      for picture in pictures where all.count < Self.maximumFeatures {
        guard let file = object.namedFile(UInt32(picture.file)),
          leaving == nil || leaving?[file.entry.fileID] != nil
        else { continue }
        let encoder = picture.embedding.map { _ in encoders[Int(picture.place.encoder)].version }
        all.append(
          SliceFeatures(
            fileID: file.entry.fileID, frameNumber: picture.frame &+ 1,
            descriptorValues: picture.descriptor.bytes, embedding: picture.embedding?.bytes ?? [],
            encoder: String(encoder?.prefix(16) ?? "")))
      }
      return object.visibleFiles
    }
    return all
  }

  private mutating func add(_ item: ListedItem.Item, naming file: FileEntry?, _: Permit)
    async throws
  {
    let listed = ListedItem(item: item)
    try await makeRoom(forBytes: listed.encodedByteCount)
    reply.items.append(listed)
    if let file { context.audit(files: [file.fileID]) }
  }

  /// Sends the reply if it is full, and counts the bytes of its next item.
  private mutating func makeRoom(forBytes count: Int) async throws {
    if replyBytes > 0, replyBytes + count > Self.maximumReplyBytes {
      try await send(reply)
      reply = ListSeriesReply(coverage: reply.coverage)
      replyBytes = 0
    }
    replyBytes += count
  }
}

extension CatalogueView {
  /// Returns a page of a list, in which each series has its true central file.
  fileprivate func page(meeting condition: Condition, after last: ListKey?, limit: Int) async throws
    -> SeriesPage
  {
    var page = try await index.page(meeting: condition, after: last, limit: limit)
    page.rows = await withCentralFiles(page.rows)
    return page
  }
}

extension FileEntry {
  /// Says in the entry that the file comes as a painted copy, if it does.
  fileprivate mutating func markPainted(by permit: Permit) {
    isPainted = !permit.boxes.isEmpty
    if isPainted { metadata?.dicom?.transferSyntax = TransferSyntax.explicitLittleEndian }
  }
}
