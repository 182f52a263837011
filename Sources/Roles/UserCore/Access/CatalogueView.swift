import Base
import Catalogue
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// The catalogue as one call sees it. The masters add the descriptions of files, which lie in the
/// shadows, and the files that no record names.
package struct CatalogueView: Sendable {
  package let index: VisibleIndex
  package let access: CaseAccess

  package init(index: VisibleIndex, access: CaseAccess) { self.init(index.whole, access) }

  init(_ whole: CatalogueIndex, _ access: CaseAccess) {
    index = VisibleIndex(whole, access)
    self.access = access
  }

  /// The most ids that one request may have.
  package static let maximumNamed = 1000
  /// The number of rows that are read at once. Queries wait for the catalogue during such a read.
  package static let pageRows = 200
  /// The number of objects that are listed at once. A listing also reads several series at once.
  private static let objectsAtOnce = 4

  /// Converts the ids of a request to subjects, and omits invalid ids. Throws if there are too
  /// many.
  package static func subjects(_ ids: [[UInt8]]) throws(RPCError) -> [Subject] {
    guard ids.count <= maximumNamed else {
      throw RPCError(.invalidArgument, "at most \(maximumNamed) ids can be named")
    }
    return ids.compactMap(Subject.init)
  }

  // MARK: Files

  /// Returns a file with its description, or nil if it is not stored or the call may not see it.
  package func file(_ id: FileID) async throws -> CatalogueFile? {
    var file = try await index.whole.files([id])[0]
    // Another site could claim the id of an own file that no record names.
    if file?.isPartial != false || file?.entry.site != access.site {
      do {
        guard let (view, fetched) = try await fetch(id) else { return nil }
        if !view.record.fileDelays.isEmpty, try await index.whole.objects([view.id])[0] == nil {
          // The object was written anew a moment ago.
          _ = await access.store.index.current(timeout: access.resources.limits.catchUpTimeout)
        }
        guard let object = try await index.whole.objects([view.id])[0] else { return nil }
        let entry = view.entry(of: fetched)
        if entry.metadata != nil || file?.object != view.id {
          file = object.file(fetched.number)
          file?.entry = object.entry(describedBy: entry)
          file?.isPartial = false
        }
      } catch  where file != nil || error is PipelineError {
        // Use the catalogue's entry if the description cannot be fetched.
      }
    }
    return file.flatMap { access.admits($0.entry) ? $0 : nil }
  }

  /// Returns the entries of the files that the call may see, without their descriptions, and the
  /// ids of files that cannot be read now.
  package func entries(_ ids: [FileID]) async throws -> (stored: [FileEntry], unreadable: [[UInt8]])
  {
    var entries: [FileEntry] = []
    var unreadable: [[UInt8]] = []
    let known = try await index.whole.files(ids)
    let fetched = zip(ids, known).filter { $1 == nil }.map(\.0).loading { try await fetch($0) }
    for (id, known) in zip(ids, known) {
      do {
        if let known {
          entries.append(known.entry)
        } else if let (view, file) = try await fetched.next()?.1 {
          entries.append(view.summarisedEntry(of: file))
        }
      } catch  where !RPCError(answering: error).concernsAllFiles {
        unreadable.append(id.bytes)
      }
    }
    try access.requireOnline()
    return (entries.filter(access.admits), unreadable)
  }

  private func fetch(_ id: FileID) async throws -> (CaseView, ObjectFile)? {
    do {
      let fetched = try await access.batch([id], withContents: false).files[0]
      return (try await access.admit(fetched).view, fetched.file)
    } catch let error as RPCError where error.code == .notFound { return nil }
  }

  // MARK: Series

  /// Returns a page of the catalogue, in which each series has its true central file.
  package func series(meeting condition: Condition, after position: Int64 = 0, limit: Int)
    async throws
    -> [SeriesRow]
  {
    let rows = try await index.series(meeting: condition, after: position, limit: limit)
    return await withCentralFiles(rows)
  }

  package func withCentralFiles(_ rows: [SeriesRow]) async -> [SeriesRow] {
    await access.store.centralFiles.completed(rows, access)
  }

  /// Calls `take` for each object of some series, with what `load` has returned for it. If an
  /// object is written anew meanwhile, its successor follows, so a file may come twice.
  ///
  /// - Parameter take: returns the number of files that it has found.
  package func forEachObject<Value: Sendable>(
    ofSeries numbers: [UInt32],
    loading load: @escaping @Sendable (CatalogueObject) async throws -> Value,
    _ take: (CatalogueObject, Value) async throws -> Int
  ) async throws {
    var seen: Set<ObjectID> = []
    for _ in 0..<4 {
      var ids: [ObjectID] = []
      for number in numbers {
        ids += try await index.objects(ofSeries: number).filter { seen.insert($0).inserted }
      }
      var isWhole = true
      for start in stride(from: 0, to: ids.count, by: Self.pageRows) {
        let objects = try await index.whole.objects(Array(ids[start...].prefix(Self.pageRows)))
        if objects.contains(where: { $0 == nil }) { isWhole = false }
        let admitted = objects.compactMap { $0 }.filter { access.admits($0.common) }
        let atOnce = Self.objectsAtOnce * min(2, numbers.count)
        for try await (object, value) in admitted.loading(atOnce: atOnce, load) {
          if try await take(object, value) < object.visibleFiles { isWhole = false }
        }
      }
      if isWhole { return }
      let current = await access.store.index.current(
        timeout: access.resources.limits.catchUpTimeout)
      guard current.index === index.whole else {
        throw RPCError(.catalogueBehind, "the series has changed during the call")
      }
    }
  }

  /// Returns the files of a series in anatomical order, without their reports. During an outage it
  /// returns only the cached ones.
  ///
  /// - Parameter isBrief: the files are unlikely to be opened, so the cache does not get them.
  func files(ofSeries number: UInt32, isBrief: Bool = true) async throws -> [FileEntry] {
    var files: [FileEntry] = []
    var seen: Set<[UInt8]> = []
    try await forEachObject(ofSeries: [number]) { object -> [FileEntry]? in
      guard object.isPartial else { return [object.file(0).entry] }
      do {
        return try await descriptions(in: object.id, isBrief: isBrief).map(object.entry)
      } catch let error as RPCError where error.reason == .mastersUnreachable && access.isOffline {
        return nil
      }
    } _: { object, found in
      guard let found else { return object.visibleFiles }
      files += found.filter { seen.insert($0.fileID).inserted }
      return found.count
    }
    let places = files.map { $0.metadata?.filePlace ?? SlicePlace() }
    return SeriesGeometry(places).order.map { files[$0] }
  }

  /// Returns the descriptions of those files of an object that the call may see.
  package func admittedDescriptions(in object: ObjectID) async throws -> [FileEntry] {
    try await descriptions(in: object).filter(access.admits)
  }

  /// Returns the catalogue's entry of a file without a call to the masters, or nil if the catalogue
  /// does not name the file or the call may not see it.
  package func knownFile(_ id: FileID) async throws -> CatalogueFile? {
    try await index.whole.files([id])[0].flatMap { access.admits($0.entry) ? $0 : nil }
  }

  private func descriptions(in object: ObjectID, isBrief: Bool = true) async throws -> [FileEntry] {
    var entries: [FileEntry] = []
    for record in try await access.records(of: object, isBrief: isBrief) {
      entries += try await access.store.listing.entries(of: record)
    }
    return entries
  }

  /// Returns the files of an object with what the gate says about each. It has none of an object
  /// that has no pseudonymised form.
  func verdicts(in object: ObjectID) async throws
    -> (files: [(entry: FileEntry, verdict: Result<Permit, Gate.Refusal>)], listed: Int)
  {
    var files: [(entry: FileEntry, verdict: Result<Permit, Gate.Refusal>)] = []
    var listed = 0
    for record in try await access.records(of: object, isBrief: true) {
      listed += record.files.count
      guard let view = try? await CaseView(record, keys: access.store.keys), !view.isLeftOut else {
        continue
      }
      let entries = try await access.store.listing.entries(of: record)
      let verdicts = try await access.decide(record.files, in: view)
      files += zip(entries, verdicts).filter { $0.0.problem.isEmpty }.map {
        (entry: $0.0, verdict: $0.1)
      }
    }
    return (files, listed)
  }

  /// Calls `take` for each series of a subject, the latest first. If the subject is a file, the
  /// entry has that file as its central one.
  package func forEachSeries(
    of subject: Subject, _ take: (SeriesEntry, _ number: UInt32) async throws -> Void
  ) async throws {
    if case .file(let id) = subject {
      guard let file = try await file(id), let slice = try await index.slices(of: [file])[0] else {
        return
      }
      var entry = slice.series
      entry.central = file.entry
      return try await take(entry, slice.seriesNumber)
    }
    let condition = try await index.narrowed(Condition(SeriesFilter()), to: [subject])
    var position: Int64 = 0
    while true {
      // A subject has few series, and the test of each costs less than the gate's condition.
      let rows = try await withCentralFiles(
        index.whole.series(
          meeting: access.scope.narrowed(withRefused: condition), after: position,
          limit: Self.pageRows))
      for row in rows where row.entry.central.map(access.admits) == true {
        try await take(row.entry, row.number)
      }
      guard rows.count == Self.pageRows, let last = rows.last else { return }
      position = last.position
    }
  }

  /// Adds the ids of a filter to its condition.
  package func narrowed(_ condition: Condition, to ids: [[UInt8]]) async throws -> Condition {
    if ids.isEmpty { return condition }
    var subjects: [Subject?] = []
    for subject in try Self.subjects(ids) {
      if case .file(let id) = subject {
        subjects.append(Subject(try await file(id)?.entry.seriesID ?? []))
      } else {
        subjects.append(subject)
      }
    }
    return try await index.narrowed(condition, to: subjects.compactMap { $0 })
  }

  /// Returns the file that stands for an id of any level: the central file of the largest series of
  /// the latest study that has pictures.
  package static func file(standingFor id: [UInt8], _ access: CaseAccess) async throws -> FileID {
    guard id.count == FileID.byteCount else {
      throw RPCError(.invalidArgument, "an id has 16 bytes, but \(id.count) were given")
    }
    let unknown = RPCError(.notStored, "nothing with the id \(id.hex) is available")
    guard let subject = Subject(id) else { throw unknown }
    if case .file(let file) = subject { return file }
    var best = SeriesEntry()
    try await CatalogueView(current: access).forEachSeries(of: subject) { series, _ in
      let isOfStudy = best.slices == 0 || series.central?.studyID == best.central?.studyID
      if best.central == nil || isOfStudy && series.slices > best.slices { best = series }
    }
    if let file = FileID(best.central?.fileID ?? []) { return file }
    try access.requireOnline()
    guard access.use != .exact else { throw unknown }
    // The series may have been stored a moment ago.
    var exact = access
    exact.session.use = .exact
    return try await file(standingFor: id, exact)
  }
}

extension CatalogueView {
  /// Creates a view of the catalogue with all changes that the call must know or, during an outage,
  /// as it was before. Throws `CatalogueBehind` if the catalogue cannot catch up.
  package init(current access: CaseAccess) async throws {
    do { self.init(try await Self.current(access), access) } catch let error
      as RPCError where error.reason == .mastersUnreachable
    {
      self.init(try await access.session.offlineIndex().index, access)
    }
  }

  private static func current(_ access: CaseAccess) async throws -> CatalogueIndex {
    let store = access.store
    let resources = access.resources
    let age = access.maximumAgeMilliseconds
    let timeout = Duration.seconds(20)
    let isSettled =
      access.use != .exact && access.session.isCoveredByFeed && store.indexHasKnownChanges
    var snapshot = await isSettled ? store.index.snapshot : store.currentIndex(timeout: timeout)
    if age == 0, let outage = resources.link.outage { throw outage }
    if snapshot.problem.isEmpty, snapshot.isComplete { return snapshot.index }
    if case let outage = await store.index.outage, !outage.isEmpty {
      throw RPCError(.indexDatabaseFailed, outage)
    }
    // Wait for an election like any other read, or for a master whose state is young enough.
    _ = try await resources.reads.ask(maximumAgeMilliseconds: age, within: access.context) {
      try await $0.unary(
        MasterCloudMethods.listFiles, ListFilesRequest(limit: 1, maximumAgeMilliseconds: age),
        CallOptions(within: access.context))
    }
    if age == 0 || resources.link.outage != nil {
      snapshot = await store.index.caughtUp(timeout: timeout)
    }
    guard snapshot.isComplete, age > 0 || snapshot.problem.isEmpty else {
      throw RPCError(
        .catalogueBehind,
        "the catalogue is not up to date (\(snapshot.files) of \(snapshot.storedFiles) "
          + "files): \(snapshot.problem)")
    }
    return snapshot.index
  }
}

extension RPCError {
  /// Reasons of UNAVAILABLE errors that concern one file, not the masters as a whole.
  private static let fileReasons: Set<Reason?> = [
    .notEnoughShadows, .keyControlUnreachable, .keysNotFresh,
  ]

  /// Whether the other files of a call would fail too, so that the call must end.
  package var concernsAllFiles: Bool {
    switch code {
    case .cancelled, .deadlineExceeded: true
    case .unavailable: !Self.fileReasons.contains(reason)
    default: false
    }
  }
}
