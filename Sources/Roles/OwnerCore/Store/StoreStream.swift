import Base
import Cases
import Enrollment
import ImageCipher
import ImagePipeline
import Messages
import PictureReading
import RPC
import SiteMessages

/// Answers `Store`: receives files, groups them into objects, and answers for each file
/// (docs/design/archive.md, section 2).
///
/// One task reads the stream. Each file is prepared in a task of its own, which also stores the
/// groups that the file completes. The limits on these tasks slow the sender.
struct StoreStream: Sendable {
  typealias Call = ServerCall<StoreHeader, StoreReply>

  private let owner: Owner
  private let call: Call
  private let committer: Committer
  private let answers: StoreAnswers
  private let turns: ObjectTurns
  /// When the upload has begun. It may have begun before this call.
  private let began: Timestamp
  private let waiting = Locked(WaitingFiles())
  /// Limits the tasks that prepare a file or store a large object.
  private let busyTasks = AdmissionGate(
    name: "files of a stream", places: ObjectTurns.fewObjects, bytes: 1, queueLimit: 1)
  /// The number of files that are being prepared. Small objects wait for their company.
  private let preparing: Locked<Int>
  private let objectGroups: ObjectGroups
  /// Whether no file of this stream was stored already. A sender who repeats one file usually
  /// repeats many.
  private let expectsNew = Locked(true)

  /// The most tasks, including those that store small objects or wait for their group.
  private static let tasksAtOnce = 3 * UploadGroup.count

  static func answer(_ call: Call, at owner: Owner) async throws {
    let now = Runtime.clock.wallTime()
    guard let first = try await nextHeader(of: call) else { return }
    // Fail before any file is decoded: a gateway repeats its stream until the upgrade.
    try await owner.rows.requireLevel(call.context)
    let preparing = Locked(0)
    let groups = ObjectGroups { preparing.withLock { $0 > 0 } }
    var committer = Committer(.store, id: CommandID(first.command), at: owner, call.context)
    committer.groups = groups
    let stream = StoreStream(
      owner: owner, call: call, committer: committer,
      answers: StoreAnswers(call, audit: owner.audit),
      turns: ObjectTurns(at: owner, for: call.context.caller),
      began: owner.uploadStarts.start(of: first, arrivingAt: now), preparing: preparing,
      objectGroups: groups)
    try await computeStream { try await stream.run(from: first) }
  }

  private static func nextHeader(of call: Call) async throws -> StoreHeader? {
    guard let part = try await call.receive() else { return nil }
    guard case .message(let header) = part else {
      throw RPCError(.invalidArgument, "more than the announced bytes arrived")
    }
    guard !call.context.isFromGateway || header.collection.isEmpty && header.labels.isEmpty else {
      throw RPCError(.permissionDenied, "a gateway may choose neither a collection nor labels")
    }
    guard !header.namesFormerPatient || !call.context.hasRemovalBudget else {
      throw RPCError(.permissionDenied, "only an import may add a file of a former patient")
    }
    guard !header.bringsBack || !call.context.hasRemovalBudget else {
      throw RPCError(.permissionDenied, "only 'sfmedir upload' may bring a replaced version back")
    }
    guard header.fileBytes <= StripeCipher.maximumFileBytes else {
      throw PipelineError.fileTooLarge(
        sizeBytes: header.fileBytes, maximumBytes: Int(StripeCipher.maximumFileBytes))
    }
    return header
  }

  private func run(from first: StoreHeader) async throws {
    let end = Wakeup()
    async let pauses: Void = storeAfterPauses(until: end)
    try await withThrowingTaskGroup(of: Void.self) { group in
      var running = 0
      var next: StoreHeader? = first
      var index: UInt32 = 0
      while let header = next {
        try await receive(FileSlot(index: index, header: header)) { work in
          if running == Self.tasksAtOnce { try await group.next() } else { running += 1 }
          let place = try await busyTasks.enter()
          preparing.withLock { $0 += 1 }
          group.addTask {
            defer { place.leave() }
            try await work(place)
          }
        }
        index &+= 1
        next = try await Self.nextHeader(of: call)
      }
      try await group.waitForAll()
    }
    let rest = waiting.withLock { $0.end() }
    end.signal()
    try await store(rest)
    try await pauses
  }

  /// Stores the waiting files whenever the sender pauses, until the stream ends. The sender may be
  /// waiting for its answers, and other uploads for the memory.
  private func storeAfterPauses(until end: Wakeup) async throws {
    while !waiting.withLock({ $0.hasEnded }) {
      await end.wait(atMost: owner.limits.seriesPause / 4, on: Runtime.clock)
      try Task.checkCancellation()
      try await store(waiting.withLock { $0.take(idleFor: owner.limits.seriesPause) })
    }
  }

  // MARK: Receiving

  private typealias Work = @Sendable (_ place: AdmissionPass) async throws -> Void

  /// Receives one file or archive, and starts the work on it. A refused file gets an answer; the
  /// method throws only if the stream itself is broken.
  private func receive(_ slot: FileSlot, start: (@escaping Work) async throws -> Void) async throws
  {
    let bytes = AnnouncedBytes(count: Int(slot.header.fileBytes), of: call)
    do {
      let first = try await bytes.reader.next(FolderRule.startBytes)
      if FolderRule.verdict(name: slot.name, start: first, isOnMedium: false) == .unpack {
        try await unpack(slot, first, bytes.reader, start: start)
        try await bytes.discardRest()
        try await answers.send([slot.reply { $0.unpacked = true }])
      } else {
        try await start(work(for: slot, first, bytes.reader))
      }
    } catch {
      try bytes.checkStream()
      // The sender need not transfer a large file to learn that it is refused.
      try await answers.send([slot.reply(error)])
      try await bytes.discardRest()
    }
  }

  private func unpack(
    _ archive: FileSlot, _ first: [UInt8], _ rest: BulkReader,
    start: (@escaping Work) async throws -> Void
  ) async throws {
    try await owner.unpacker.unpack(name: archive.name, start: first, rest: rest) { entry in
      var slot = archive
      slot.innerPath = entry.path.isEmpty ? "?" : entry.path
      answers.expectFile(in: archive.index)
      do {
        let content = try entry.content.get()
        let first = try await content.next(FolderRule.startBytes)
        switch FolderRule.verdict(name: slot.name, start: first, isOnMedium: entry.isOnMedium) {
        case .store: try await start(work(for: slot, first, content))
        case .skip(let reason): try await answers.send([slot.reply { $0.dropped = reason }])
        case .refuse(let reason, let advice):
          throw RPCError(.undecodablePicture, "\(reason); \(advice)")
        case .unpack:
          throw RPCError(
            .undecodablePicture, "the file is an archive in an archive; upload it alone")
        }
      } catch {
        try await answers.send([slot.reply(error)])
      }
    }
  }

  /// Receives the rest of a file, and returns what remains to be done with it.
  private func work(for slot: FileSlot, _ first: [UInt8], _ rest: BulkReader) async throws -> Work {
    let labels = slot.header.labels
    // Check name and labels first, so that a mistake does not show only after gigabytes.
    _ = try IncomingFile(bytes: [], path: slot.name, labels: labels)
    let count = first.count + rest.remaining
    let isLarge = count > owner.limits.wholeFileBytes
    let activity = owner.uploads.begin()
    let pass = try await owner.filesInWork.enter(
      sizeBytes: isLarge ? LargeFile.memoryBytes : ImageOwnerLimits.memoryBytes(ofFile: count),
      for: call.context.caller)
    let unread = Locked<[UInt8]?>(first)
    let whole = BulkReader(count: count) {
      if let first = unread.withLock({ $0.take() }) { return first }
      return try await rest.next(StripeCipher.stripeBytes)
    }
    let spooled =
      isLarge
      ? try await SpooledFile(from: whole, in: owner.limits.spoolFolder, entropy: owner.entropy)
      : nil
    // The task releases the bytes before it stores a group.
    let received = Locked(try await whole.next(count))
    return { place in
      let arrival: Arrival
      do {
        defer {
          preparing.withLock { $0 -= 1 }
          objectGroups.reconsider()
        }
        let bytes = received.withLock { exchange(&$0, with: []) }
        let file = try await prepare(
          spooled.map { try IncomingFile($0, path: slot.name, labels: labels) }
            ?? IncomingFile(bytes: bytes, path: slot.name, labels: labels), slot)
        // Reserve memory for the plain and the encrypted form.
        let memory = try await owner.waitingFiles.enter(
          sizeBytes: 2 * file.memoryBytes, for: call.context.caller)
        arrival = Arrival(slot: slot, file: file, memory: memory, activity: activity)
      } catch {
        pass.leave()
        return try await answers.send([slot.reply(error)])
      }
      pass.leave()
      let isShort = owner.waitingFiles.load.bytes > owner.limits.waitingBytes / 2
      let kind = arrival.file.kind
      let groups = waiting.withLock { $0.add(arrival, of: kind, isMemoryShort: isShort) }
      if groups.allSatisfy(\.makeSmallObject) { place.leave() }
      try await store(groups)
    }
  }

  private func prepare(_ file: IncomingFile, _ slot: FileSlot) async throws -> PreparedFile {
    let caller = call.context.caller
    let reading = try await owner.readers.read(
      file.file, file.job(with: owner.models.model).keyed(by: owner.naming.pixelDigestKey),
      for: caller)
    @Sendable func prepared() throws -> PreparedFile {
      try PreparedFile(
        file, reading, naming: owner.naming, pseudonymises: owner.pseudonymises,
        isSynthetic: owner.takesSynthetic)
    }
    // Inflating takes seconds, and the shared threads must stay free for other uploads.
    var result =
      file.isDeflated
      ? try await owner.inflating.run(for: caller) { try await blocking(prepared) } : try prepared()
    guard !slot.header.onlyIntact || result.metadata.damage.isEmpty else {
      throw RPCError(.damagedObject, "the object is damaged: \(result.metadata.damage)")
    }
    if result.hasReport,
      try await !owner.rows.hasLevel(ClusterLevel.ofHospitalRecords, call.context)
    {
      result.leaveReportForUpgrade()
    }
    return result
  }

  // MARK: Storing

  private func store(_ groups: [[Arrival]]) async throws {
    if groups.isEmpty { return }
    let naming = try owner.naming
    let bySeries = Dictionary(grouping: groups) { naming.lineage(of: $0[0].file.metadata).series }
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      for groups in bySeries.values {
        tasks.addTask {
          for group in groups {
            let lineage = naming.lineage(of: group[0].file.metadata)
            let replies = try await turns.run(lineage, isSmall: group.makeSmallObject) {
              let isNew = expectsNew.withLock { $0 }
              return await ObjectUpload(
                committer, expectsNew: isNew, began: began, sealing: turns.sealing,
                answering: answers
              ).store(group)
            }
            if replies.contains(where: \.existed) { expectsNew.withLock { $0 = false } }
            for arrival in group { arrival.memory.leave() }
            try await answers.send(replies)
          }
        }
      }
      try await tasks.waitForAll()
    }
  }
}

/// The bytes of one file in a stream. After a failure the stream is broken, because the start of
/// the next file is unknown.
private struct AnnouncedBytes {
  let reader: BulkReader
  private let left: Locked<Result<Int, RPCError>>

  init(count: Int, of call: StoreStream.Call) {
    let left = Locked<Result<Int, RPCError>>(.success(count))
    self.left = left
    reader = BulkReader(count: count) {
      do throws(RPCError) {
        let missing = try left.withLock { $0 }.get()
        guard let piece = try await call.receivePiece(), piece.count <= missing else {
          throw RPCError(.invalidArgument, "a file does not have the \(count) announced bytes")
        }
        left.withLock { $0 = .success(missing - piece.count) }
        return piece
      } catch {
        left.withLock { $0 = .failure(error) }
        throw error
      }
    }
  }

  /// Throws if the stream is broken.
  func checkStream() throws { _ = try left.withLock { $0 }.get() }

  func discardRest() async throws {
    while try left.withLock({ $0 }).get() > 0 { _ = try await reader.next(1 << 20) }
  }
}
