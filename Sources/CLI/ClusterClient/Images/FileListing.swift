import Base
import Cases
import ImagePipeline
import Messages
import RPC

extension Remote {
  /// Lists the site's files that `selection` matches, by default all, and passes them to `handle`
  /// in pages of at most 500. This remote must be an owner's daemon.
  package func listFiles(
    _ selection: ListEntriesRequest = ListEntriesRequest(), _ handle: ([FileEntry]) -> Void
  ) async throws {
    var request = selection
    request.limit = 500
    while true {
      let reply = try await call(
        ImageOwnerMethods.listEntries, request, during: "listing the files")
      handle(reply.files)
      // Avoid an endless loop if a reply claims more files but contains none.
      guard reply.more, let last = reply.files.last else { return }
      request.after = last.position
    }
  }

  /// Lists series through a user's daemon. `handle` gets each series, followed by its files if the
  /// request asks for them.
  ///
  /// With `wholeSeries`, a file's id in the request also selects the other files of its series.
  /// `ifOld` is called with each reply that may be out of date because the masters do not answer;
  /// by default it throws. `covering` learns how many series a filter by attributes could not
  /// compare; by default it throws unless there are none.
  ///
  /// - Returns: whether there are more series than the request's limit allows.
  @discardableResult package func listSeries(
    _ request: ListSeriesRequest, wholeSeries: Bool = false,
    ifOld: (ListSeriesReply) throws -> Void = { throw $0.outage },
    covering: (AttributeCoverage) throws -> Void = { try $0.requireComplete() },
    _ handle: (ListedItem.Item) -> Void
  ) async throws -> Bool {
    let named = Set(wholeSeries ? [] : request.ids)
    // A complete list of a large archive takes minutes.
    let timeout = request.limit == 0 ? timeouts.transfer(sizeBytes: .max) : timeouts.small
    var handled: Set<[UInt8]> = []
    return try await stream(
      ImageUserMethods.listSeries, request, during: "listing the series", timeout: timeout
    ) { call in
      let handledBefore = handled
      var hasMore = false
      // A daemon that takes over may order series of the same date differently. So a series is
      // passed on only with all its files, or the remaining files could follow another patient's
      // series.
      var pending: [ListedItem.Item] = []
      func passOn() {
        for item in exchange(&pending, with: []) where !handledBefore.contains(item.id) {
          handled.insert(item.id)
          handle(item)
        }
      }
      while let reply = try await call.receiveMessage() {
        hasMore = reply.next != 0
        try request.filter?.confirm(reply.coverage)
        try reply.coverage.map(covering)
        if reply.asOfMilliseconds > 0 { try ifOld(reply) }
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
      return hasMore
    }
  }

  /// Returns the sorted ids of the files of a patient, study or series, from an owner's daemon.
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
}

extension ListedItem.Item {
  fileprivate var id: [UInt8] {
    switch self {
    case .series(let series): series.central?.seriesID ?? []
    case .file(let file): file.fileID
    }
  }
}

extension ClusterConnection {
  /// Returns the ids of all files of the patient, study, series or file whose id begins with
  /// `prefix`. The lookup needs the role `uploader`. The complete id of a file or an object is
  /// returned without a lookup, so that officers and auditors can use it without that role.
  package func fileIDs(of prefix: IDPrefix) async throws -> [[UInt8]] {
    if let whole = prefix.whole, Subject(whole)?.level ?? .file == .file { return [whole] }
    try require(.uploader)
    let owner = try remote(.imageOwner)
    return try await owner.fileIDs(of: SubjectTarget(name: .id(IDCompletion(owner)(prefix)))).map(
      \.bytes)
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

  /// Adds the numbers of patients, studies and series to a JSON line.
  package func add(to line: inout JSONObject) {
    line["patients"] = JSONValue(patients)
    line["studies"] = JSONValue(studies)
    line["series"] = JSONValue(series)
  }
}
