import Base
import Cases
import Messages
import RPC
import SiteMessages

/// The methods of the owner's and the user's daemon that change or fetch something.
final class FakeSite: Sendable {
  struct State {
    var settings: [[UInt8]: [UInt8]] = [:]
    var settingsCalls = 0
    var refusesSettings = false
    /// The headers of each `Store` stream.
    var streams: [[StoreHeader]] = []
    var labelRequests: [LabelRequest] = []
    /// The entries with which `Undo` answers, each in a message of its own.
    var changes: [HistoryEntry] = []
    /// The plan of each `Undo` call.
    var undoPlans: [[UInt8]] = []
    /// The 16-bit samples of each frame.
    var samples: [UInt8] = []
    /// The contents of the files by their ids, and the number of calls that have asked for some.
    var files: [[UInt8]: [UInt8]] = [:]
    var fileCalls = 0
    /// The catalogue. Each file is a series of its own.
    var entries: [FileEntry] = []
  }

  let state = Locked(State())

  func register(on router: inout Router) {
    router.streaming(ImageUserMethods.syncSettings) { [self] call in
      try await call.send(sync(call.receiveMessage()))
    }
    router.streaming(ImageOwnerMethods.store) { [self] in try await store($0) }
    router.streaming(ImageOwnerMethods.planUndo) { [self] call in
      _ = try await call.receiveMessage()
      try await undo([], call)
    }
    router.streaming(ImageOwnerMethods.undo) { [self] in
      try await undo($0.receiveMessage().plan, $0)
    }
    router.streaming(ImageUserMethods.getFile) { [self] in try await getFile($0) }
    router.streaming(ImageUserMethods.getFrame) { [self] call in
      _ = try await call.receiveMessage()
      let samples = state.withLock { $0.samples }
      var header = FrameReply()
      header.bits = 16
      header.sizeBytes = UInt64(samples.count)
      try await call.send(header)
      try await call.send(bulk: samples)
    }
    router.unary(ImageOwnerMethods.setLabels) { [self] request, _ in
      state.withLock { $0.labelRequests.append(request) }
      return ChangeReply(outcomes: request.changes.map { _ in TargetOutcome(changed: true) })
    }
  }

  func list(_ request: ListSeriesRequest) -> ListSeriesReply {
    let entries = state.withLock { $0.entries }.filter { entry in
      guard let filter = request.filter, !(filter.patients + filter.names).isEmpty else {
        let ids = [entry.patientID, entry.studyID, entry.seriesID, entry.fileID]
        return !Set(request.ids).isDisjoint(with: ids)
      }
      let dicom = entry.metadata?.dicom ?? DicomAttributes()
      let names = [dicom.accession, dicom.studyUid, dicom.seriesUid]
      return
        (filter.patients.isEmpty
        || entry.findingPatientIDs.contains(where: filter.patients.contains))
        && (filter.names.isEmpty || names.contains(where: filter.names.contains))
    }
    return ListSeriesReply(
      items: entries.flatMap {
        [ListedItem(item: .series(SeriesEntry(central: $0, files: 1)))]
          + (request.withFiles ? [ListedItem(item: .file($0))] : [])
      })
  }

  private func getFile(_ call: ServerCall<GetFileRequest, GetFileHeader>) async throws {
    let request = try await call.receiveMessage()
    state.withLock { $0.fileCalls += 1 }
    for id in [request.fileID] + request.furtherIDs {
      guard let file = state.withLock({ $0.files[id] }) else {
        if id == request.fileID { throw RPCError(.notStored, "") }
        return
      }
      try await call.send(GetFileHeader(fileID: id, fileBytes: UInt64(file.count)))
      try await call.send(bulk: file)
    }
  }

  private func sync(_ changes: SiteSettings) throws -> SiteSettings {
    try state.withLock { state in
      state.settingsCalls += 1
      if state.refusesSettings { throw RPCError(.deadlineExceeded, "no master answers") }
      for change in changes.settings {
        state.settings[change.id] = change.value.isEmpty ? nil : change.value
      }
      return SiteSettings(settings: state.settings.map { SiteSetting(id: $0, value: $1) })
    }
  }

  private func undo<Request>(_ plan: [UInt8], _ call: ServerCall<Request, HistoryReply>)
    async throws
  {
    state.withLock { $0.undoPlans.append(plan) }
    let changes = state.withLock { $0.changes }
    for entry in changes { try await call.send(HistoryReply(entries: [entry], plan: sha256([1]))) }
  }

  /// Answers at the end of the stream, the last file first. The name of a file chooses its answer.
  private func store(_ call: ServerCall<StoreHeader, StoreReply>) async throws {
    var headers: [StoreHeader] = []
    var replies: [StoreReply] = []
    while case .message(let header) = try await call.receive() {
      var bytes: [UInt8] = []
      while bytes.count < header.fileBytes, let piece = try await call.receivePiece() {
        bytes += piece
      }
      var reply = StoreReply(
        index: UInt32(headers.count), fileID: FileID(marking: sha256(bytes)).bytes)
      headers.append(header)
      if header.fileName.hasSuffix(".zip") {
        replies.append(StoreReply(index: reply.index, unpacked: true))
        reply.innerPath = "inner.png"
      }
      if header.fileName.hasPrefix("cut") { reply.metadata = FileMetadata(damage: "it is cut off") }
      if header.fileName.hasPrefix("report") { reply.metadata = FileMetadata(noCase: "no picture") }
      if !header.fileName.hasPrefix("forgotten") { replies.append(reply) }
    }
    state.withLock { $0.streams.append(headers) }
    for reply in replies.reversed() { try await call.send(reply) }
  }
}
