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

  @Test func aBlockThatNoSlaveHasLosesOnlyItsPieces() async throws {
    for number in UInt64(1)...3 { try await keep(piece(number)) }
    let key = try await harness.master.state.read { machine in
      let spans = try machine.auditTable.spans(after: Self.user, piece: 1, limit: 1)
      return try machine.auditTable.places(of: spans).compactMap(\.blockKey)
    }
    // An acknowledgement does not wait for the third slave.
    for slave in harness.master.journal.sender.holders { await slave.drain() }
    for slave in harness.slaves { try await slave.destroy(blocks: key) }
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
