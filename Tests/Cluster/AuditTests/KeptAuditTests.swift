import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Audit

/// What the key control entity and the leader do with the pieces of one daemon, without the seal.
private final class Keeper: Sendable {
  let pieces = Locked<[(span: AuditSpan, records: [UInt8])]>([])
  let calls = Locked(0)

  var spans: [AuditSpan] { pieces.withLock { $0.map(\.span) } }
  var entries: [AuditEntry] {
    let bytes = pieces.withLock { $0.flatMap(\.records) }
    return AuditSegment(number: 0, bytes: bytes).records().compactMap(\.entry)
  }

  func relay(_ request: RelayAuditRequest) throws -> RelayAuditReply {
    calls.withLock { $0 += 1 }
    let end = spans.last?.end ?? AuditEnd()
    guard request.after != nil else { return RelayAuditReply(end: end) }
    let span = try #require(AuditSpan(of: request, from: "n"))
    if span.after == end { pieces.withLock { $0.append((span, request.records)) } }
    return RelayAuditReply()
  }

  /// Replaces the last pieces by a mark, as the masters do if no slave has them.
  func lose(last count: Int) throws {
    let lost = Array(spans.suffix(count))
    let last = try #require(lost.last?.end)
    var mark = lost[0]
    mark.end = lost[0].after
    mark.end?.piece = last.piece
    mark.end?.expiresAtMilliseconds = last.expiresAtMilliseconds
    mark.lostThrough = last.sequence
    pieces.withLock { [mark] in $0 = $0.dropLast(count) + [(mark, [])] }
  }

  func gaps(skipping lost: UInt64 = 0, at now: Timestamp = .earliest, isGone: Bool = false)
    -> [KeptChain.Gap]
  {
    var chain = KeptChain(at: now)
    for span in spans where span.lastPiece != lost { chain.add(span) }
    if isGone { chain.endWithoutJournal() }
    return chain.gaps
  }
}

@Suite(.calls, .teardown) struct KeptAuditTests {
  private let keeper = Keeper()

  private func sender(of server: AuditedServer) -> AuditSender {
    AuditSender(server.log) { [keeper] in try keeper.relay($0) }
  }

  private func run(_ sender: AuditSender) async throws {
    for _ in 0..<8 { _ = try await sender.step() }
  }

  private func record(_ action: String, files: Int = 0, at server: AuditedServer) async throws {
    try await server.log.record(
      AuditEvent(action: action, files: Array(repeating: someFile, count: files)))
  }

  @Test func oldEntriesGoOnceAndAnIdleDaemonIsSilent() async throws {
    let server = try await AuditedServer()
    for _ in 0..<4 { try await record("old", files: 10_000, at: server) }
    try await run(sender(of: server))
    let restarted = sender(of: server)
    try await record("new", at: server)
    try await run(restarted)
    #expect(try keeper.entries == server.log.journal.folder.entries())
    #expect(keeper.spans.count == 5 && keeper.gaps() == [])

    let calls = keeper.calls.withLock { $0 }
    try await record(MasterCloudMethods.sampleObjects.name, at: server)
    try await run(restarted)
    #expect(keeper.calls.withLock { $0 } == calls)
    try await record("a reading", at: server)
    try await run(restarted)
    #expect(try keeper.entries == server.log.journal.folder.entries())
  }

  @Test func whatARestoreHasMissedIsSentAgain() async throws {
    let server = try await AuditedServer()
    let sender = sender(of: server)
    for action in ["a", "b", "c"] {
      try await record(action, at: server)
      try await run(sender)
    }
    let last = try #require(keeper.spans.last?.end)
    let lost = try #require(keeper.gaps(skipping: 2).first)
    #expect(lost.cause == .lostOnSlaves && lost.after.sequence == 2 && lost.lastMissing == 3)
    #expect(keeper.gaps(skipping: 2, at: Timestamp(milliseconds: last.expiresAtMilliseconds)) == [])
    keeper.pieces.withLock { $0.removeLast(2) }
    try await record("d", at: server)
    try await run(sender)
    #expect(keeper.entries.map(\.action) == ["audit started", "a", "b", "c", "d"])
  }

  @Test(arguments: [true, false])
  func aNewJournalIsAGapEvenIfTheOldOneHasStopped(stops: Bool) async throws {
    let old = try await AuditedServer()
    let first = sender(of: old)
    try await record("a", at: old)
    try await run(first)
    if stops {
      await old.log.stop()
      await first.finish(patience: .zero)
    }
    let cause: KeptChain.Cause = stops ? .goneAfterStop : .journalLost
    #expect(keeper.gaps() == [] && keeper.gaps(isGone: true).map(\.cause) == [cause])
    let kept = keeper.spans.count
    let new = try await AuditedServer { $0.isEnabled = false }
    try await run(sender(of: new))
    #expect(keeper.entries.last?.sequence == 1)
    #expect(keeper.gaps().map(\.cause) == [cause])
    let held = AuditSpan(end: new.log.keptEnd.withLock { $0 }, firstSequence: 1)
    #expect(KeptChain.lastPiece(of: keeper.spans, missingIn: held) == kept)
    #expect(KeptChain.lastPiece(of: keeper.spans, missingIn: nil) == kept + 1)
  }

  @Test(arguments: [2, 3], [true, false])
  func aLostEndIsAGapUntilTheSameJournalIsSentAgain(lost: Int, isSame: Bool) async throws {
    let old = try await AuditedServer()
    let first = sender(of: old)
    for action in ["a", "b", "c"] {
      try await record(action, at: old)
      try await run(first)
    }
    try keeper.lose(last: lost)
    #expect(keeper.gaps().map(\.cause) == [.lostOnSlaves] && keeper.gaps().first?.lastMissing == 4)
    // Another journal begins at another time.
    let began = keeper.spans[0].sinceMilliseconds
    if !isSame { keeper.pieces.withLock { $0[0].span.sinceMilliseconds = began - 1 } }
    let server = isSame ? old : try await AuditedServer()
    for _ in 0..<4 { try await record("later", at: server) }
    try await run(sender(of: server))
    #expect(keeper.gaps().first?.cause == (isSame ? nil : .lostOnSlaves))
    if isSame { #expect(try keeper.entries == old.log.journal.folder.entries()) }
  }

  @Test func aForgedMarkHidesNoPiece() async throws {
    let server = try await AuditedServer()
    let sender = sender(of: server)
    for action in ["a", "b", "c"] {
      try await record(action, at: server)
      try await run(sender)
    }
    keeper.pieces.withLock {
      $0[1].span.lostThrough = 1
      $0[1].span.end?.expiresAtMilliseconds = 0
    }
    #expect(keeper.gaps().map(\.cause) == [.lostOnSlaves] && keeper.gaps().first?.lastMissing == 3)
  }

  @Test(arguments: [
    (MasterCloudMethods.setQuota.name, "set a quota"),
    (SlaveCloudMethods.putShadow.name, "put shadow"),
    (MasterCloudMethods.completeID.name, "complete id"), ("mass change", "mass change"),
  ])
  func auditorsSeeWordsInsteadOfMethods(action: String, verb: String) {
    #expect(AuditEntry(action: action).verb(in: AuditSettings().actions) == verb)
  }

  @Test func aDamagedEntryIsSkippedAndNamed() async throws {
    let server = try await AuditedServer()
    for action in ["a", "b", "c"] { try await record(action, at: server) }
    let folder = server.log.journal.folder
    let offset = try folder.read(1).records()[2].range.upperBound - 40
    try folder.disk.open(folder.path(of: 1), mode: .readWrite).write([0xff], at: UInt64(offset))
    try await run(sender(of: server))
    #expect(keeper.entries.map(\.action) == ["audit started", "a", "c"])
    #expect(keeper.gaps().map(\.cause) == [.neverSent] && keeper.gaps().first?.lastMissing == 3)
    let bytes = try folder.read(1).bytes
    #expect(AuditSpan(of: RelayAuditRequest(after: AuditEnd(), records: bytes), from: "n") == nil)
  }

  @Test func entriesContinueInTheReserveAlsoAfterARestart() async throws {
    let directory = try TemporaryDirectory()
    let disk = FillableDisk()
    let folder = AuditFolder(directory.path, disk: disk)
    try folder.makeReserve(bytes: AuditSegment.reserveStep)
    for action in ["before", "full", "restarted"] {
      let journal = AuditJournal(folder, node: "n", clock: ManualClock())
      #expect(await journal.append(AuditEntry(action: action), .flushed))
      journal.close()
      try await eventually { try disk.lock(directory.path("lock")) != nil }
      disk.stopsGrowth = true
    }
    #expect(try folder.entries().map(\.action) == ["before", "full", "restarted"])
    #expect(try folder.verified().findings == [] && !disk.exists(folder.reservePath))
  }

  @Test func aJournalOfALaterFormatIsRefused() throws {
    let directory = try TemporaryDirectory()
    let folder = AuditFolder(directory.path)
    try folder.checkFormat()
    try folder.disk.write(Array("2\n".utf8), to: directory.path("format"))
    #expect(throws: LaterAuditFormat.self) { try folder.checkFormat() }
  }
}
