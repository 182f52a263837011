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

  private func order(_ byte: UInt8) throws -> ErasureOrder {
    try rules.change {
      try $0.order(
        ErasureOrder(subjectIDs: [[UInt8](repeating: byte, count: 16)]), Decision(), at: $1)
    }
  }

  private var stage: ErasureStage { rules.contents.state.erasures[0].stage }

  /// Lets the leader report on the present stage of the first erasure.
  @discardableResult
  private func report(_ change: (inout ErasureOutcome) -> Void = { _ in }) -> LeaderReport {
    var outcome = ErasureOutcome(
      number: rules.contents.state.erasures[0].order?.number ?? 0, stage: stage, undoDays: 14,
      deletions: stage == .hiding ? [] : [SlaveDeletion(slave: "scs")])
    change(&outcome)
    let leader = LeaderReport(
      voters: ["mcs"], slaves: ["scs"], appliedIndex: 9, erasure: outcome,
      completedOrders: [outcome.number])
    rules.contents.follow(leader, at: rules.now)
    return leader
  }

  /// Completes the leader's stage, and checks that the receipt needs exactly these nodes.
  private func receipt(purgedBy nodes: [String], lockDays: UInt32 = 0) throws -> String {
    var reports = NodeReports()
    let leader = report { $0.lockDays = lockDays }
    reports.record(leader)
    let round = try #require(rules.contents.state.purge)
    #expect(round.logIndex == 9)
    #expect((round.destroyingRound == round.number) == (stage == .destroying))
    func sign() throws -> Receipt? {
      try rules.contents.signReceipts(reports, at: rules.now).first?.receipt
    }
    let done = NodeReport(purge: PurgeResult(round: round.number, remarks: ["a\nforged line"]))
    for node in nodes { reports.record(done, from: node) }
    for node in nodes {
      reports.record(NodeReport(purge: PurgeResult(round: round.number - 1)), from: node)
      #expect(try sign() == nil, "\(node)")
      reports.record(done, from: node)
    }
    reports.now = reports.now + .seconds(60)
    #expect(try sign() == nil, "only a leader knows the slaves")
    reports.record(leader)
    let receipt = try #require(try sign())
    #expect(rules.contents.hasSigned(Array(receipt.text.utf8), signature: receipt.signature))
    return receipt.text
  }

  @Test func gatewaysLearnOfTheirSitesErasuresAndTheReceiptNamesTheLearners() throws {
    let order = try order(0xCC)
    #expect(rules.contents.pendingErasures(of: order.site).isEmpty, "masters have no tombstone yet")
    report { $0.learners = ["the models of the campaign t", "a\nforged campaign"] }
    let pending = PendingErasure(
      number: order.number, orderedAtMilliseconds: order.orderedAtMilliseconds, isOfPatients: true,
      subjectIDs: order.subjectIDs)
    #expect(rules.contents.pendingErasures(of: order.site) == [pending])
    #expect(rules.contents.pendingErasures(of: "north").isEmpty)
    let text = ReceiptText(
      erasure: rules.contents.state.erasures[0], parts: [], contents: rules.contents,
      reports: NodeReports()
    ).text(at: rules.now)
    #expect(text.contains("forget them:\n  the models of the campaign t\n\n"))
  }

  @Test func anErasureNamesTheAlarmThatHoldsIt() {
    var reports = NodeReports()
    func awaited(at stage: ErasureStage, own: [String] = []) -> [String] {
      reports.awaitedAcknowledgement(for: Erasure(stage: stage), rules.contents, own: own)
    }
    #expect(awaited(at: .waiting) == [])
    let verdict = NodeVerdict(alarms: ["files lost"], hasLoss: true)
    reports.record(NodeReport(verdict: verdict), from: "mcs")
    #expect(
      awaited(at: .waiting, own: ["kce"])
        == ["'sfmedir admin acknowledge' of the alarm about loss at kce and 'files lost' at mcs"])
    #expect(awaited(at: .finished) == [])
  }

  @Test func aPurgeRoundNamesTheErasingSitesAndTheLastWholeRound() throws {
    rules.contents.startPurge(through: 3, at: rules.now)
    let whole = try #require(rules.contents.state.purge)
    let site = try order(0xCC).site
    report()
    let first = try #require(rules.contents.state.purge)
    #expect(whole.sites.isEmpty && first.sites == [SitePurge(site: site, round: first.number)])
    rules.contents.startPurge(through: 10, for: "north", at: rules.now)
    let second = try #require(rules.contents.state.purge)
    #expect(second.sites.map(\.site) == [site, "north"] && second.wholeRound == whole.number)
  }

  @Test func aReceiptNamesTheDayAndIsCompletedAfterTheSlavesHavePurged() throws {
    try rules.revoke("stolen")
    let id = try order(0xCC).subjectIDs[0]
    let first = try receipt(purgedBy: ["mcs", "mu", "mo-1"])
    #expect(
      first.contains(
        "by \(timeText(milliseconds: (rules.now + .days(15)).milliseconds).prefix(10))"))
    report { $0.awaitedObjects = [id] }
    report { $0.stage = .waiting }
    #expect(stage == .deleting)
    report { $0.awaitedSlaves = ["stolen"] }
    report { $0.awaitedSlaves = ["scs"] }
    #expect(stage == .waiting)
    let last = try receipt(purgedBy: ["mcs", "scs", "mu", "mo-1"])
    #expect(stage == .finished && last.contains("Finished") && !first.contains("Finished"))
    for text in [first, last] {
      for part in ["patient \(id.hex)", "disk of lost, which", "disk of stolen, whose", "a?forged"]
      { #expect(text.contains(part)) }
      #expect(!text.contains("disk of scs") && !text.contains("backup"))
    }
  }

  @Test func theDaysOfALockFollowTheUndoDays() throws {
    _ = try order(1)
    let first = try receipt(purgedBy: ["mcs", "mu", "mo-1"], lockDays: 14)
    #expect(first.contains("by \(timeText(rules.now + .days(30)).prefix(10))"))
    #expect(first.contains("Object Lock keeps deleted bytes in the buckets for 14 of these days"))
    report { $0.lockDays = 30 }
    report { $0.lockDays = 0 }
    let due = rules.contents.state.erasures[0].dueAtMilliseconds
    #expect(due == (rules.now + .days(46)).milliseconds)
  }

  @Test func slavesMustDeleteAgainAfterARestoreOfTheMasters() throws {
    _ = try order(1)
    _ = try receipt(purgedBy: ["mcs", "mu", "mo-1"])
    report()
    for expected in [ErasureStage.deleting, .waiting, .destroying] {
      report { $0.generation = 1 }
      #expect(stage == expected)
    }
  }

  @Test func aSilentSlaveHoldsUpNoLaterOrder() throws {
    let orders = try [1, 2].map(order)
    var reports = NodeReports()
    #expect(reports.nextErasure(rules.contents)?.order == orders[0])
    reports.record(report { $0.awaitedSlaves = ["scs"] })
    #expect(reports.nextErasure(rules.contents)?.order == orders[1])
  }

  @Test func restoredMastersEraseAndPurgeAgain() throws {
    let order = try order(1)
    _ = try receipt(purgedBy: ["mcs", "mu", "mo-1"])
    let round = rules.contents.state.purge?.number
    rules.contents.follow(LeaderReport(appliedIndex: 2), at: rules.now)
    #expect(stage == .hiding && NodeReports().nextErasure(rules.contents)?.order == order)
    report()
    #expect(stage == .purging && rules.contents.state.purge?.number != round)
  }

  @Test func votersLeaveOnlyByARelease() throws {
    for name in ["second", "third"] { try rules.admit(.master, name) }
    rules.contents.state.voters = ["mcs", "second", "third"]
    let alone = LeaderReport(voters: ["mcs"])
    #expect(try rules.contents.revokeFormerVoters(of: alone, at: rules.now) == [])
    // Both leave between two reports, and the next one comes days later.
    for name in ["second", "third", "scs"] { rules.contents.release(name, at: rules.now) }
    rules.contents.expireReleases(at: rules.now + .days(2))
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
    rules.contents.follow(LeaderReport(heldSites: ["main"]), at: rules.now)
    #expect(rules.refusal { try $0.order(order, Decision(), at: $1) }?.reason == .underHold)
    rules.contents.follow(LeaderReport(heldSites: ["main2"]), at: rules.now)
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

  @Test func dueListsTakeABoundedPartOfTheStore() throws {
    let study = [UInt8](repeating: 0xDD, count: 16)
    let list = ErasureOrder(site: "main", subjectIDs: [study], dueDigest: study)
    for _ in 0..<100 { try rules.change { try $0.order(list, Decision(), at: $1) } }
    #expect(rules.refusal { try $0.order(list, Decision(), at: $1) }?.code == .resourceExhausted)
    for at in 0..<100 { rules.contents.state.erasures[at].stage = .finished }
    try rules.change { try $0.order(list, Decision(), at: $1) }
    #expect(rules.contents.state.erasures.count == 21)
  }
}
