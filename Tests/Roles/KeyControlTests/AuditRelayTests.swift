import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Audit
@testable import KeyControl

@Suite(.calls, .teardown) struct AuditRelayTests {
  private let options = CallOptions(timeout: .seconds(60))

  private func records(_ purpose: String) -> [UInt8] {
    var tip = ChainTip.empty
    return AuditSegment.encode(AuditEntry(purpose: purpose, action: "opened"), after: &tip)
  }

  private func search(_ piece: AuditPiece, on channel: Channel) async throws -> [AuditMatches] {
    let call = try await channel.open(AuditJournalMethods.searchAudit, options)
    try await call.sendLast(AuditFilter(pieces: [piece]))
    var replies: [AuditMatches] = []
    while let reply = try await call.receiveMessage() { replies.append(reply) }
    return replies
  }

  @Test func theLeaderGetsASealedPieceThatOnlyItsSitesAuditorsRead() async throws {
    let fixture = try await Fixture(Rules(["north/mu": .imageUser, "mcs-1": .master]))
    let user = try fixture.channel(of: "north/mu")
    let node = try Fixture.identity(.imageUser, "north/mu").uri
    func relay(_ request: RelayAuditRequest, _ channel: Channel) async throws -> RelayAuditReply {
      try await channel.unary(TrustMethods.relayAudit, request, options)
    }
    _ = try await relay(RelayAuditRequest(after: AuditEnd(), records: records("curiosity")), user)
    #expect(try await relay(RelayAuditRequest(collects: true), user) == RelayAuditReply())
    let master = try fixture.channel(of: "mcs-1")
    let waiting = try await relay(RelayAuditRequest(collects: true), master).pieces
    var piece = try #require(waiting.first { $0.statedSpan?.node == node })
    #expect(!piece.encoded().contains(Array("curiosity".utf8)))
    #expect(try await relay(RelayAuditRequest(), user).end == nil)
    let end = piece.statedSpan?.end
    _ = try await relay(
      RelayAuditRequest(collects: true, answers: [AuditSpan(node: node, end: end)]), master)
    #expect(try await relay(RelayAuditRequest(), user).end == end)

    let found = try await search(piece, on: fixture.channel(.auditor, "north/ida"))
    #expect(found.flatMap(\.entries).map(\.purpose) == ["curiosity"])
    let stranger = try fixture.channel(.auditor, "eva")
    let original = piece
    let refusal = await rpcError { try await search(original, on: stranger) }
    #expect(refusal?.reason == .otherSite)
    piece.span = AuditSpan(node: try Fixture.identity(.imageUser, "mu").uri, end: end).encoded()
    #expect(try await search(piece, on: stranger) == [AuditMatches(damaged: true)])
  }

  @Test func aRestoreToAnEarlierTimeAndARekeyKeepEveryAuditKey() throws {
    let rules = try Rules()
    func restored() throws -> RestoredKeyStore {
      try #require(RestoredKeyStore(rules.contents.root(), key: rules.recoveryKey))
    }
    var store = try restored()
    let first = try #require(rules.contents.seal([1], as: AuditSpan()))
    try rules.change { $0.addAuditKey(at: $1) }
    let second = try #require(rules.contents.seal([2], as: AuditSpan()))
    #expect(!store.opens(second))
    store.merge(try restored(), isLater: true)
    let folder = try TemporaryDirectory()
    try store.rekey(sheet: folder.path("sheet"))
    #expect(store.opens(first) && store.opens(second))
    let third = try #require(store.contents.seal([3], as: AuditSpan()))
    #expect(rules.contents.open(third) == nil)
  }

  @Test func aKeyStoreOfFormatOneGetsNoAuditKey() {
    var contents = KeyStoreContents(state: KeyStoreState())
    contents.addAuditKey(at: .earliest)
    #expect(contents.secrets.isEmpty)
  }
}
