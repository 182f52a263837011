import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct ErasureTests {
  private let rules: Rules

  init() throws {
    rules = try Rules([
      "mcs": .master, "scs": .slave, "lost": .slave, "stolen": .slave, "mu": .imageUser,
      "mo-1": .imageOwner,
    ])
  }

  @Test func aReceiptWaitsForAllNodesAndNamesUnreachedDisks() throws {
    try rules.revoke("stolen")
    let id = [UInt8](repeating: 7, count: 16)
    let order = try rules.change { try $0.order(ErasureOrder(fileIDs: [id]), Decision(), at: $1) }
    var leader = LeaderReport(
      voters: ["mcs"], slaves: ["scs"], appliedIndex: 9,
      erasure: ErasureOutcome(number: order.number, awaitedSlaves: ["scs"]))
    rules.contents.state.voters = leader.voters
    rules.contents.follow(leader, at: rules.now)
    #expect(NodeReports().nextErasure(rules.contents) == order)
    leader.erasure?.awaitedSlaves = []
    rules.contents.follow(leader, at: rules.now)
    let round = try #require(rules.contents.state.purge)
    #expect(round.logIndex == 9)
    var reports = NodeReports()
    reports.record(leader)
    func finish() throws -> Receipt? {
      try rules.contents.finishErasures(reports, at: rules.now).first?.receipt
    }
    let done = NodeReport(purge: PurgeResult(round: round.number, remarks: ["a\nforged line"]))
    for node in ["mcs", "scs", "mu", "mo-1"] { reports.record(done, from: node) }
    for node in ["mcs", "scs", "mu", "mo-1"] {
      reports.record(NodeReport(purge: PurgeResult(round: round.number - 1)), from: node)
      #expect(try finish() == nil, "\(node)")
      reports.record(done, from: node)
    }
    reports.nowNanoseconds += 60_000_000_000
    #expect(try finish() == nil, "only a leader knows the slaves")
    reports.record(leader)
    let receipt = try #require(try finish())
    #expect(rules.contents.hasSigned(Array(receipt.text.utf8), signature: receipt.signature))
    for part in [id.hex, "backups", "disk of lost, which", "disk of stolen, whose", "a?forged"] {
      #expect(receipt.text.contains(part))
    }
    #expect(!receipt.text.contains("disk of scs"))
  }

  @Test func aSilentSlaveHoldsUpNoLaterOrderAndRestoredMastersEraseAgain() throws {
    let orders = try [1, 2].map { byte in
      try rules.change {
        try $0.order(
          ErasureOrder(fileIDs: [[UInt8](repeating: byte, count: 16)]), Decision(), at: $1)
      }
    }
    var reports = NodeReports()
    let leader = LeaderReport(
      appliedIndex: 9, erasure: ErasureOutcome(number: orders[0].number, awaitedSlaves: ["stolen"]))
    reports.record(leader)
    #expect(reports.nextErasure(rules.contents) == orders[1])
    try rules.revoke("stolen")
    rules.contents.follow(leader, at: rules.now)
    var current = NodeReports()
    current.record(LeaderReport(completedOrders: [orders[0].number]))
    #expect(current.nextErasure(rules.contents) == orders[1])
    #expect(NodeReports().nextErasure(rules.contents) == orders[0])
  }

  @Test func votersLeaveOnlyByARelease() throws {
    for name in ["second", "third"] { try rules.admit(.master, name) }
    rules.contents.state.voters = ["mcs", "second", "third"]
    let alone = LeaderReport(voters: ["mcs"])
    #expect(try rules.contents.revokeFormerVoters(of: alone, at: rules.now) == [])
    // Both leave between two reports, and the next one comes days later.
    for name in ["second", "third", "scs"] { rules.contents.release(name, at: rules.now) }
    rules.contents.expireReleases(at: rules.now + 2 * TrustPolicy.day)
    #expect(try rules.contents.revokeFormerVoters(of: alone, at: rules.now) == ["second", "third"])
    #expect(rules.contents.state.voters == ["mcs"])
    #expect(!rules.contents.state.releases.contains { $0.node == "scs" })
  }

  @Test func onlyAVoterNamesNewVoters() throws {
    try rules.admit(.master, "new")
    try rules.admit(.witness, "witness")
    rules.contents.state.voters = ["mcs", "witness"]
    let report = NodeReport(leader: LeaderReport(), voters: ["mcs", "new", "mu", "absent"])
    for (name, added) in [("new", []), ("scs", []), ("witness", ["new"])] as [(String, Set<String>)]
    {
      #expect(try rules.contents.newVoters(in: report, of: rules.identity(name)) == added)
    }
  }

  @Test func erasingASiteRevokesAllItsOwnersAndDestroysOnlyItsKeys() throws {
    for name in ["mo-2", "main2/mo-1"] { try rules.admit(.imageOwner, name) }
    let order = ErasureOrder(site: "main", wholeSite: true)
    try rules.change { try $0.order(order, Decision(), at: $1) }
    #expect(rules.contents.secrets.keys.compactMap(\.name.site) == ["main2", "main2"])
    #expect(rules.contents.currentKey(.index) != nil)
    for name in ["mo-1", "mo-2"] { #expect(errorOf { try rules.renew(name) }?.reason == .revoked) }
    for role in [Role.imageOwner, .imageUser] {
      #expect(errorOf { try rules.admit(role, "new") }?.reason == .nameTaken)
    }
    try rules.admit(.imageOwner, "main2/mo-2")
    #expect(rules.refusal { try $0.order(order, Decision(), at: $1) }?.reason == .noSuchMember)
  }
}
