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
    let order = try rules.change { try $0.order(ErasureOrder(imageIDs: [id]), Decision(), at: $1) }
    var leader = LeaderReport(
      voters: ["mcs"], slaves: ["scs"], appliedIndex: 9,
      erasure: ErasureOutcome(number: order.number, awaitedSlaves: ["scs"]))
    _ = try rules.contents.followVoters(of: leader, at: rules.now)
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
    for part in [id.hex, "backups", "disk of lost, which", "disk of stolen, revoked", "a?forged"] {
      #expect(receipt.text.contains(part))
    }
    #expect(!receipt.text.contains("disk of scs"))
  }

  @Test func aSilentSlaveHoldsUpNoLaterOrderAndRestoredMastersEraseAgain() throws {
    let orders = try [1, 2].map { byte in
      try rules.change {
        try $0.order(
          ErasureOrder(imageIDs: [[UInt8](repeating: byte, count: 16)]), Decision(), at: $1)
      }
    }
    var reports = NodeReports()
    let leader = LeaderReport(
      appliedIndex: 9, erasure: ErasureOutcome(number: orders[0].number, awaitedSlaves: ["stolen"]))
    reports.record(leader)
    #expect(reports.nextErasure(rules.contents) == orders[1])
    try rules.revoke("stolen")
    rules.contents.follow(leader, at: rules.now)
    #expect(NodeReports().nextErasure(rules.contents) == orders[1])
    rules.contents.follow(LeaderReport(appliedIndex: 5), at: rules.now)
    #expect(NodeReports().nextErasure(rules.contents) == orders[0])
  }

  @Test func oneOfThreeVotersCannotReportTheOthersAway() throws {
    try rules.admit(.master, "second")
    try rules.admit(.witness, "witness")
    rules.contents.state.voters = ["mcs", "second", "witness"]
    let (leader, master) = (LeaderReport(voters: ["mcs", "witness"]), try rules.identity("mcs"))
    var reports = NodeReports()
    for node in ["mcs", "scs"] { reports.record(NodeReport(voters: leader.voters), from: node) }
    #expect(!reports.confirmVoters(of: leader, by: master, rules.contents))
    reports.record(NodeReport(voters: leader.voters), from: "witness")
    #expect(reports.confirmVoters(of: leader, by: master, rules.contents))
  }

  @Test func aNewMasterThatLeadsAtOnceIsBelievedIfTheKnownVotersNameIt() throws {
    for name in ["gone", "new", "standby"] { try rules.admit(.master, name) }
    try rules.admit(.witness, "witness")
    rules.contents.state.voters = ["gone", "mcs", "witness"]
    let leader = LeaderReport(voters: ["mcs", "new", "witness"])
    var reports = NodeReports()
    func believed() throws -> [String] {
      try ["new", "standby", "witness"].filter {
        reports.believes(leader, from: try rules.identity($0), rules.contents)
      }
    }
    for node in ["new", "witness"] { reports.record(NodeReport(voters: leader.voters), from: node) }
    #expect(try believed().isEmpty)
    reports.record(NodeReport(voters: leader.voters), from: "mcs")
    #expect(try believed() == ["new"])
  }

  @Test func erasingAnOwnerRevokesItAndDestroysOnlyItsKeys() throws {
    try rules.admit(.imageOwner, "mo-10")
    try rules.change { try $0.order(ErasureOrder(owner: "mo-1"), Decision(), at: $1) }
    #expect(rules.contents.secrets.keys.compactMap(\.name.owner) == ["mo-10", "mo-10"])
    #expect(errorOf { try rules.renew("mo-1") }?.reason == .revoked)
    #expect(errorOf { try rules.admit(.imageOwner, "mo-1") }?.reason == .nameTaken)
  }
}
