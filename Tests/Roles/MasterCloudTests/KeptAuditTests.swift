import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct KeptAuditTests {
  private static let user = "sfmedir://test/main/mu/mu-1"
  private static let stranger = "sfmedir://test/north/mu/mu-1"
  private let harness: MasterHarness

  init() async throws {
    harness = try await MasterHarness(slaves: 3, background: false)
    try await harness.master.restores.compare()
  }

  /// Piece n has the entry n, and expires at the time n.
  private func piece(_ number: UInt64, of node: String = user, bytes: Int = 300) -> AuditPiece {
    func end(_ number: UInt64) -> AuditEnd {
      AuditEnd(piece: number, sequence: number, expiresAtMilliseconds: number)
    }
    let span = AuditSpan(
      node: node, after: end(number - 1), end: end(number), firstSequence: number,
      continues: number > 1)
    return AuditPiece(span: span.encoded(), sealed: SeededEntropy(seed: number).bytes(bytes))
  }

  private func keep(_ pieces: AuditPiece...) async throws {
    try await harness.master.log.propose(.keepAudit(KeepAudit(pieces: pieces))).check()
  }

  private func checkpoint() async throws {
    let journal = harness.master.journal
    let position = try await journal.position()
    // The checkpoint of an erasure would leave the blocks of the audit in place.
    try await harness.master.log.propose(.continueCheckpoint(ContinueCheckpoint())).check()
    _ = try await journal.slaves(havingForgotten: position)
  }

  private func read(_ node: String = "") async throws -> ReadAuditReply {
    let call = try await harness.channel(.auditor, "ida").open(
      MasterCloudMethods.readAudit, CallOptions(timeout: .seconds(60)))
    try await call.sendLast(ReadAuditRequest(node: node, throughPiece: .max))
    var all = ReadAuditReply()
    while let reply = try await call.receiveMessage() {
      all.spans += reply.spans
      all.pieces += reply.pieces
      if reply.hasLost { all.hasLost = true }
    }
    return all
  }

  @Test func aCheckpointJoinsPiecesAndNoneCanBeReplaced() async throws {
    for number in UInt64(1)...20 { try await keep(piece(number), piece(number, of: Self.stranger)) }
    try await keep(piece(20, bytes: 5), piece(22))
    let expected = (1...20).map { piece($0) }
    #expect(try await read().spans.count == 20)
    #expect(try await read(Self.user).pieces == expected)
    try await checkpoint()
    #expect(try await read().spans.map(\.lastPiece) == [20])
    #expect(try await read(Self.user).pieces == expected)
    #expect(await rpcError { try await read(Self.stranger) }?.reason == .otherSite)
  }

  @Test func largePiecesStayInTheirBlocksAndOutOfTheState() async throws {
    let pieces = (1...8).map { piece($0, bytes: 250_000) }
    for piece in pieces { try await keep(piece) }
    let state = harness.master.state
    func blocks() async throws -> [BlockName] {
      try await state.read { machine in
        let spans = try machine.auditTable.spans(after: "", piece: 0, limit: 100)
        return try spans.flatMap { try machine.auditTable.places(of: [$0]) }.map(\.block)
      }
    }
    let before = try await blocks()
    try await checkpoint()
    #expect(try await blocks() == before && before.count == 8)
    #expect(try await state.read { try $0.blockTable.lastUnsent() } == nil)
    #expect(try await read(Self.user).pieces == pieces)
  }

  /// Destroys the blocks of some pieces on all slaves.
  private func lose(_ numbers: ClosedRange<UInt64>) async throws {
    let keys = try await harness.master.state.read { machine in
      let spans = try machine.auditTable.spans(
        after: Self.user, piece: numbers.lowerBound - 1, limit: numbers.count)
      return try machine.auditTable.places(of: spans).compactMap(\.blockKey)
    }
    // An acknowledgement does not wait for the third slave.
    for slave in harness.master.journal.sender.holders { await slave.drain() }
    for slave in harness.slaves { try await slave.destroy(blocks: keys) }
  }

  @Test(arguments: [UInt64(1), 2])
  func aLostEndLeavesAMarkAfterWhichTheDaemonContinues(first: UInt64) async throws {
    for number in UInt64(1)...3 { try await keep(piece(number)) }
    try await lose(first...3)
    for _ in 0..<2 { try await checkpoint() }
    let reply = try await read(Self.user)
    let mark = try #require(reply.pieces.last?.statedSpan)
    #expect(!reply.hasLost && reply.pieces.dropLast() == (1..<first).map { piece($0) })
    #expect(mark.lostThrough == 3 && mark.lastPiece == 3 && mark.end?.sequence == first - 1)
    let span = AuditSpan(
      node: Self.user, after: mark.end, end: AuditEnd(piece: 4, sequence: 3), continues: true)
    let again = AuditPiece(span: span.encoded(), sealed: [1])
    try await keep(again)
    try await checkpoint()
    #expect(try await read(Self.user).pieces == reply.pieces + [again])
  }

  @Test func whileAMasterIsAwayTheLeaderTakesOneLargePieceAMinute() async throws {
    let waiting = Locked([piece(1, bytes: 200_000)])
    var router = Router()
    router.unary(TrustMethods.relayAudit) { _, _ in
      RelayAuditReply(pieces: waiting.withLock { $0 })
    }
    let authority = harness.authority
    let server = try TestServers.serve(
      router, as: authority.identity(.keyControl, "kce-1"), harness.group, harness.logger)
    let channel = TestServers.network.channel(
      to: server.address, as: try authority.identity(.master, "mcs-1"),
      expecting: PeerExpectation(cluster: authority.cluster, role: .keyControl),
      group: harness.group, logger: harness.logger)
    let collector = AuditCollector(
      keyControl: channel, bulletin: Locked(Bulletin(keepsAudit: true)),
      state: harness.master.state, log: harness.master.log,
      rootSender: harness.master.journal.rootSender, mastersFollow: { false })
    #expect(try await collector.collect())
    let next = [piece(2, bytes: 200_000), piece(1, of: "sfmedir://test/main/mo/mo-1")]
    waiting.withLock { $0 = next }
    #expect(try await !collector.collect())
    #expect(try await read().spans.map(\.lastPiece) == [1, 1])
    collector.nextBacklog.withLock { $0 = .now }
    #expect(try await collector.collect())
    #expect(try await read().spans.map(\.lastPiece) == [1, 1, 2])
    channel.close()
    await server.shutdown(graceMilliseconds: 0)
  }

  @Test func aBlockThatNoSlaveHasLosesOnlyItsPieces() async throws {
    for number in UInt64(1)...3 { try await keep(piece(number)) }
    try await lose(2...2)
    #expect(try await read(Self.user).hasLost)
    try await checkpoint()
    #expect(try await read(Self.user) == ReadAuditReply(pieces: [piece(1), piece(3)]))
  }

  @Test func expiredPiecesGoExceptTheLast() async throws {
    for number in UInt64(1)...4 { try await keep(piece(number)) }
    for (time, left) in [(UInt64(3), [UInt64(3), 4]), (100, [4])] {
      let expire = KeepAudit(expiredBeforeMilliseconds: time)
      try await harness.master.log.propose(.keepAudit(expire)).check()
      #expect(try await read().spans.map(\.lastPiece) == left)
    }
  }
}
