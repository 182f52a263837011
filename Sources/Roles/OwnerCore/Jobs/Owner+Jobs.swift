import Base
import Jobs
import Logging
import Messages
import RPC

/// What the jobs of all features ask of the masters.
extension Owner {
  /// The size of the objects in one `SetCodes` call, which is below the masters' limit.
  private static let codeBatchBytes = 192 << 10
  /// How long after the site's last commit its rows count as changing. It covers the longest pause
  /// between two searches, and a difference between the clocks of owner and masters.
  private static let changingFor = Duration.hours(2)
  /// The refusals that concern the masters as a whole.
  private static let outages: [Reason?] = [
    .levelTooLow, .mastersUnreachable, .notLeader, .leadershipChanges, .superseded, .outcomeUnknown,
    .logFull, .logFailed, .journalBehind,
  ]

  /// Returns an empty queue whose jobs wait while the masters are unreachable, and while the
  /// cluster is below the level of this version.
  package func makeQueue() -> JobQueue {
    JobQueue(
      logger: logger, requirement: { [rows] in try await rows.requireLevel(.background()) },
      isOutage: { [self] in await isOutage($0) })
  }

  /// Whether an error says nothing about the work that has met it, because no job can succeed now.
  package func isOutage(_ error: any Error) async -> Bool {
    guard let error = error as? RPCError else { return false }
    if Self.outages.contains(error.reason) { return true }
    guard [.unavailable, .deadlineExceeded].contains(error.code) else { return false }
    // Such an error can concern one object. The link declares an outage only after seconds.
    if link.outage != nil { return true }
    let options = CallOptions(timeout: .seconds(5))
    return (try? await master.unary(MasterCloudMethods.listMasters, Empty(), options)) == nil
  }

  /// Waits up to 5 s for a pause between uploads. So uploads without pauses slow the background
  /// work, but do not stop it.
  package func yieldToUploads() async throws {
    try await uploads.waitUntilQuiet(for: .milliseconds(200), atMost: .seconds(5))
    try Task.checkCancellation()
  }

  /// Returns a value that stays the same only while no daemon of the site commits. Its cost does
  /// not grow with the archive.
  package func versionOfRows() async throws -> [UInt8] {
    func latestCommand(since time: Timestamp) async throws -> ReadRowsReply? {
      let request = ReadRowsRequest(
        selection: .sinceMilliseconds(max(1, time.milliseconds)), latestCommands: 1)
      return try await rows.collect(MasterCloudMethods.readRows, request, .background()).last
    }
    let now = Runtime.clock.wallTime()
    // One command can make many commits, and without a history the masters list none.
    guard let recent = try await latestCommand(since: now - Self.changingFor),
      recent.commands.isEmpty, recent.undoDays > 0
    else { return Array("at \(now.milliseconds)".utf8) }
    return try await latestCommand(since: .earliest)?.commands.first ?? []
  }

  /// Returns a page of the patients or series to which no row with this token is attached.
  package func subjects(of level: SubjectLevel, lacking mark: [UInt8], after position: [UInt8])
    async throws -> (subjects: [Subject], next: [UInt8]?)
  {
    let request = ReadRowsRequest(
      selection: .unmarked(.init(level: level, token: mark)), id: position)
    let replies = try await rows.collect(MasterCloudMethods.readRows, request, .background())
    let next = replies.last?.next ?? []
    return (
      replies.flatMap(\.subjectIDs).compactMap { Subject($0) },
      position.lexicographicallyPrecedes(next) ? next : nil
    )
  }

  /// Returns how many files have the codes and embeddings of each pair of models.
  package func codingCounts() async throws -> [CodingCount] {
    try await ask(MasterCloudMethods.countCodes, Empty(), .background()).counts
  }

  /// Lists records for background work, as long as `take` returns true.
  package func forEachPage(
    _ first: ListRecordsRequest, _ take: ([ObjectRecord]) async throws -> Bool
  ) async throws {
    var request = first
    while true {
      let page = try await ask(MasterCloudMethods.listRecords, request, .background())
      guard try await take(page.records), page.more, let last = page.records.last,
        request.after.lexicographicallyPrecedes(last.objectID)
      else { return }
      request.after = last.objectID
    }
  }

  /// Sends the objects' new codes in batches, and returns how many objects the masters have
  /// accepted.
  package func setCodes(_ objects: [RecodedObject]) async throws -> Int {
    var done = 0
    for batch in objects.parts(
      ofBytes: Self.codeBatchBytes, sizeBytes: { max(200, $0.encodedByteCount) })
    {
      done += try await send(batch)
    }
    return done
  }

  /// Sends one batch, and returns how many objects the masters have accepted. They refuse a whole
  /// call for one bad object, so a refused batch is halved until that object is alone.
  private func send(_ objects: [RecodedObject]) async throws -> Int {
    do {
      let reply = try await ask(
        MasterCloudMethods.setCodes, SetCodesRequest(objects: objects), .background())
      return max(0, objects.count - Int(reply.skipped))
    } catch let error as RPCError where error.code == .invalidArgument {
      guard objects.count > 1 else {
        logger.warning(
          "the masters refuse the new codes of an object",
          metadata: ["object": "\(objects[0].objectID.hex.prefix(32))", "reason": "\(error)"])
        return 0
      }
      let half = objects.count / 2
      return try await send(Array(objects[..<half])) + send(Array(objects[half...]))
    }
  }
}
