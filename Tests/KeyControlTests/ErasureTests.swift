import Base
import Enrollment
import Messages
import RPC
import TestSupport
import Testing

@testable import KeyControl

@Suite struct ErasureTests {
  private let rules: Rules

  init() throws {
    rules = try Rules([
      "mcs": .master, "scs": .slave, "lost": .slave, "stolen": .slave, "mu": .imageUser,
      "mo-1": .imageOwner,
    ])
  }

  @Test func aReceiptWaitsForAllNodesAndNamesUnreachedDisks() throws {
    try rules.revoke("stolen")
    let (id, master) = ([UInt8](repeating: 7, count: 16), try rules.identity("mcs"))
    let order = try rules.change { try $0.order(ErasureOrder(imageIDs: [id]), Decision(), at: $1) }
    var leader = LeaderReport(
      voters: ["mcs"], slaves: ["scs"], appliedIndex: 9,
      erasure: ErasureOutcome(number: order.number, awaitedSlaves: ["scs"]))
    try rules.contents.follow(leader, of: master, at: rules.now)
    #expect(rules.contents.openErasure == order)
    leader.erasure?.awaitedSlaves = []
    try rules.contents.follow(leader, of: master, at: rules.now)
    let round = try #require(rules.contents.state.purge)
    #expect(round.logIndex == 9)
    var reports = NodeReports()
    reports.take(leader)
    func finish() throws -> Receipt? {
      try rules.contents.finishErasures(reports, at: rules.now).first?.receipt
    }
    let done = NodeReport(purge: PurgeResult(round: round.number, remarks: ["a\nforged line"]))
    for node in ["mcs", "scs", "mu"] { reports.take(done, from: node) }
    for node in ["mcs", "scs", "mu"] {
      reports.take(NodeReport(purge: PurgeResult(round: round.number - 1)), from: node)
      #expect(try finish() == nil, "\(node)")
      reports.take(done, from: node)
    }
    reports.nowNanoseconds += 60_000_000_000
    #expect(try finish() == nil, "only a leader knows the slaves")
    reports.take(leader)
    let receipt = try #require(try finish())
    #expect(rules.contents.hasSigned(Array(receipt.text.utf8), signature: receipt.signature))
    for part in [id.hex, "backups", "disk of lost, which", "disk of stolen, revoked", "a?forged"] {
      #expect(receipt.text.contains(part))
    }
    #expect(!receipt.text.contains("disk of scs"))
  }

  @Test func erasingAnOwnerRevokesItAndDestroysOnlyItsKeys() throws {
    try rules.admit(.imageOwner, "mo-10")
    try rules.change { try $0.order(ErasureOrder(owner: "mo-1"), Decision(), at: $1) }
    #expect(rules.contents.secrets.keys.compactMap(\.name.owner) == ["mo-10", "mo-10"])
    #expect(reason { try rules.renew("mo-1") } == "Revoked")
    #expect(reason { try rules.admit(.imageOwner, "mo-1") } == "NameTaken")
  }
}
