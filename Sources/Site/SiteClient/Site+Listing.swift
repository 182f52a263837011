import Base
import Cases
import Messages
import RPC
import SiteMessages

/// Selecting series, files and saved lists.
extension Site {
  private static let maximumItems = 50_000

  /// What a listing says about each series besides its own facts.
  package enum Comparing: Sendable {
    case priors
    /// The level that it shares with the series of this id.
    case levels(against: [UInt8])
  }

  /// A function that returns the next reply of a listing, or nil at its end.
  private typealias Replies = () async throws -> ListSeriesReply?

  private func listing(
    _ request: ListSeriesRequest, _ comparing: Comparing?, seconds: Int,
    _ receive: (Replies) async throws -> ListSeriesReply
  ) async throws -> ListSeriesReply {
    var listing = request
    listing.purpose = purpose
    guard let comparing else {
      return try await stream(ImageUserMethods.listSeries, listing, seconds: seconds) { call in
        try await receive { try await call.receiveMessage() }
      }
    }
    var request = ListPriorsRequest(listing: listing)
    if case .levels(let id) = comparing { request.levelsAgainst = id }
    return try await stream(ImageUserMethods.listPriors, request, seconds: seconds) { call in
      try await receive { try await call.receiveMessage() }
    }
  }

  /// Returns what may be wrong with some series, the likeliest first.
  package func quality(_ question: QualityRequest) async throws -> (
    rows: [QualityRow], summary: QualitySummary
  ) {
    var request = question
    request.purpose = purpose
    let parts = try await replies(to: ImageUserMethods.reviewQuality, request, seconds: 600)
    for reply in parts {
      if reply.omittedFiles > 0 { throw reply.outage }
      try accept(reply, showsGaps: false)
    }
    return (parts.flatMap(\.quality), parts.last?.qualitySummary ?? QualitySummary())
  }

  /// Lists series or files, and returns the replies merged into one. Throws if the list lacks files
  /// because the masters do not answer, or if a server would hold more than 50,000 entries.
  ///
  /// - Parameter showsGaps: whether the caller tells its user of series that a filter by attributes
  ///   could not compare. Otherwise such an answer is refused.
  package func list(
    _ request: ListSeriesRequest, with comparing: Comparing? = nil, showsGaps: Bool = false,
    seconds: Int = 120
  )
    async throws -> ListSeriesReply
  {
    try await listing(request, comparing, seconds: seconds) { next in
      var items: [ListedItem] = []
      var omissions: [Omission] = []
      var apart: [ApartSeries] = []
      // The last reply has what concerns the whole list.
      var last = ListSeriesReply()
      while let reply = try await next() {
        items += reply.items
        omissions += reply.omissions
        apart += reply.apart
        last = reply
        // A viewer must not take a part of a series for the whole.
        if reply.omittedFiles > 0 { throw reply.outage }
        try accept(reply, showsGaps: showsGaps)
        guard !isServer || items.count + omissions.count <= Self.maximumItems else {
          throw TooWide(
            description: "The request covers more than \(Self.maximumItems) series or files.")
        }
      }
      last.items = items
      last.omissions = omissions
      last.apart = apart
      return last
    }
  }

  /// Lists any number of series. `handle` gets each series once, followed by its files if the
  /// request asks for them. The id of a file selects only that file.
  ///
  /// - Returns: the last reply without its items. It says whether the list is outdated or cut.
  @discardableResult package func forEach(
    in request: ListSeriesRequest, with comparing: Comparing? = nil, showsGaps: Bool = false,
    _ handle: (ListedItem.Item) -> Void
  ) async throws -> ListSeriesReply {
    let named = Set(request.ids)
    // A complete list of a large archive takes minutes.
    let seconds = request.limit == 0 ? CallTimeouts.longestSeconds : CallTimeouts.smallSeconds
    var handled: Set<[UInt8]> = []
    return try await listing(request, comparing, seconds: seconds) { next in
      let handledBefore = handled
      var last = ListSeriesReply()
      // A daemon that takes over begins again, and the list may have changed. So a series is
      // passed on only with all its files, or the remaining files could follow another patient's
      // series.
      var pending: [ListedItem.Item] = []
      func passOn() {
        for item in exchange(&pending, with: []) where !handledBefore.contains(item.id) {
          handled.insert(item.id)
          handle(item)
        }
      }
      while let reply = try await next() {
        let apart = last.apart + reply.apart
        last = reply
        last.apart = apart
        try accept(reply, showsGaps: showsGaps)
        for item in reply.items.compactMap(\.item) {
          // A file whose record does not open has no series, and must be reported.
          if case .file(let file) = item, !named.isEmpty, !file.seriesID.isEmpty,
            named.isDisjoint(with: file.subjectIDs)
          {
            continue
          }
          if case .series = item { passOn() }
          pending.append(item)
        }
      }
      passOn()
      last.items = []
      return last
    }
  }

  /// Throws unless the daemon has applied the whole filter, and notes an outage.
  private func accept(_ reply: ListSeriesReply, showsGaps: Bool)
    throws
  {
    if !showsGaps { try reply.coverage?.requireComplete() }
    noteOutage(asOf: Timestamp(nonzero: reply.asOfMilliseconds))
  }

  /// Remembers that this client has received an outdated answer, because the masters were
  /// unreachable. `time` is when the answer's data were last current. Does nothing if `time` is
  /// nil.
  package func noteOutage(asOf time: Timestamp?) {
    guard let time else { return }
    asOf.withLock { $0 = max($0 ?? time, time) }
  }

  /// Throws if this client has received an outdated list of series or files, because the masters
  /// were unreachable. Such a list may be incomplete.
  package func requireCurrent() throws(RPCError) {
    if let time = asOf.withLock({ $0 }) {
      throw ListSeriesReply(asOfMilliseconds: time.milliseconds).outage
    }
  }

  /// Returns the series that belong to ids of patients, studies, series or files. For the id of a
  /// file, the entry's field `central` has that file instead of the series' middle file. Unknown
  /// ids are omitted.
  package func series(of ids: [[UInt8]]) async throws -> [SeriesEntry] {
    ids.isEmpty ? [] : try await list(ListSeriesRequest(ids: ids)).series
  }

  /// Returns the series that represents the patient, study, series or file with this id. If there
  /// are several series, it is the one with the most slices in the latest study. Throws `NotStored`
  /// if there is none.
  package func mainSeries(of id: [UInt8]) async throws -> CaseSummary {
    let all = try await series(of: [id]).map(CaseSummary.init)
    let searchable = all.filter { $0.series.slices > 0 }
    let largest = searchable.filter { $0.file.studyID == searchable[0].file.studyID }.max {
      $0.series.slices < $1.series.slices
    }
    guard let found = largest ?? all.first else { throw RPCError(.notStored, "") }
    return found
  }

  /// Returns the ids that begin with some digits, at most two.
  ///
  /// - Parameter role: an owner knows its site's ids, including removed ones. A user knows the ids
  ///   that its site may open.
  package func complete(_ request: CompletionRequest, at role: Role) async throws -> [[UInt8]] {
    let method = role == .imageOwner ? ImageOwnerMethods.completeID : ImageUserMethods.completeID
    // A daemon must not be able to point the caller at another subject.
    return try await call(method, request).ids.filter {
      $0.count == FileID.byteCount && IDPrefix(request.digits)?.matches($0) == true
    }
  }

  // MARK: The owner's files

  /// Lists the site's files that `selection` matches, by default all, and passes them to `handle`
  /// in pages of at most 500.
  package func listFiles(
    _ selection: ListEntriesRequest = ListEntriesRequest(), _ handle: ([FileEntry]) -> Void
  ) async throws {
    var request = selection
    request.limit = 500
    while true {
      let reply = try await call(ImageOwnerMethods.listEntries, request)
      handle(reply.files)
      // Avoid an endless loop if a reply claims more files but contains none.
      guard reply.more, let last = reply.files.last else { return }
      request.after = last.position
    }
  }

  /// Returns all files of the site with their stored labels and whole reports, for an export.
  ///
  /// - Parameter removed: whether to list the removed and replaced files instead.
  package func allFiles(removed: Bool = false) async throws -> [FileEntry] {
    var files: [FileEntry] = []
    let request = ListEntriesRequest(removed: removed, withStoredLabels: true)
    try await listFiles(request) { files += $0 }
    try await files.completeReports {
      try await call(ImageOwnerMethods.readReport, $0).text
    }
    return files
  }

  /// Returns the sorted ids of the files of a patient, study or series.
  /// Includes removed files, except those that were later stored again elsewhere in the archive.
  /// Throws if there are no files.
  package func fileIDs(of target: SubjectTarget) async throws -> [FileID] {
    var ids: Set<FileID> = []
    for removed in [false, true] {
      try await listFiles(ListEntriesRequest(removed: removed, target: target)) {
        ids.formUnion($0.compactMap { FileID($0.fileID) })
      }
    }
    guard !ids.isEmpty else { throw RPCError(.notStored, "this site has no such files") }
    return ids.sorted()
  }

  /// Returns the Patient IDs of all withheld patients.
  package func objections() async throws -> [String] {
    try await replies(to: ImageOwnerMethods.listObjections, Empty()).flatMap(\.patients)
  }

  // MARK: Saved lists

  /// Returns the saved list of cases with this id, or all lists of the person if the id is nil.
  package func lists(_ id: ListID? = nil) async throws -> [CaseList] {
    try await replies(to: ImageUserMethods.getLists, GetListsRequest(listID: id?.bytes ?? []))
  }

  /// Returns the lists of all people of the site, with the cases of withheld patients.
  package func allLists() async throws -> [CaseList] {
    try await replies(to: ImageUserMethods.exportLists, Empty())
  }

  /// Makes, changes or deletes a saved list, and returns it.
  @discardableResult package func changeList(_ change: ChangeListRequest) async throws -> CaseList {
    var request = change
    request.command = command.bytes
    return try await call(ImageUserMethods.changeList, request, seconds: 600)
  }

  /// Makes the list of another cluster for its author.
  package func importList(_ change: ChangeListRequest) async throws {
    var request = change
    request.command = command.bytes
    _ = try await call(ImageUserMethods.importList, request, seconds: 600)
  }
}

extension ListedItem.Item {
  fileprivate var id: [UInt8] {
    switch self {
    case .series(let series): series.central?.seriesID ?? []
    case .file(let file): file.fileID
    }
  }
}

extension ListSeriesReply {
  package var series: [SeriesEntry] {
    items.compactMap { if case .series(let entry) = $0.item { entry } else { nil } }
  }

  package var files: [FileEntry] {
    items.compactMap { if case .file(let file) = $0.item { file } else { nil } }
  }
}

extension FileEntry {
  /// The ids of the file's patient, study and series, and the file's own id.
  package var subjectIDs: [[UInt8]] { [patientID, studyID, seriesID, fileID] }
}

extension StoreReply {
  /// The ids of the file's patient, study and series, and the file's own id.
  package var subjectIDs: [[UInt8]] { [patientID, studyID, seriesID, fileID] }
}

extension SubjectCounts {
  /// Counts the distinct patients, studies, series and files among these ids.
  package init(of ids: some Sequence<[UInt8]>) {
    let subjects = Set(ids.compactMap { Subject($0) })
    let counts = SubjectLevel.all.map { level in UInt64(subjects.count { $0.level == level }) }
    self.init(patients: counts[0], studies: counts[1], series: counts[2], files: counts[3])
  }
}
