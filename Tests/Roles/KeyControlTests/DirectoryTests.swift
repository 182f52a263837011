import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import Testing

@testable import KeyControl

/// Addresses, promotions, and the owner that runs the jobs.
@Suite(.computes) struct DirectoryTests {
  private let rules: Rules

  init() throws {
    rules = try Rules([
      "kce-2": .keyControl, "mcs-1": .master, "scs-1": .slave, "mo-1": .imageOwner,
      "north/mo-1": .imageOwner, "mo-2": .imageOwner, "web-1": .web, "north/anna": .reader,
    ])
  }

  @Test func aMemberLearnsOnlyTheDaemonsThatItCalls() throws {
    func seen(by name: String) throws -> [String] {
      Bulletin(directory: rules.contents.directory).narrowed(for: try rules.identity(name))
        .directory.map(\.node)
    }
    #expect(try seen(by: "scs-1") == ["kce-2"])
    #expect(try seen(by: "mcs-1") == ["kce-2", "mcs-1", "scs-1"])
    #expect(try seen(by: "north/anna") == ["kce-2", "mcs-1", "north/mo-1"])
    try rules.revoke("mo-1")
    #expect(try seen(by: "web-1") == ["kce-2", "mcs-1", "mo-2", "web-1"])
  }

  @Test func theConfiguredAddressMayHaveARestoredEntityWithAnotherName() {
    let old = Bulletin(directory: [NodeAddress(node: "kce-b", role: "kce", address: "b:1")])
    #expect(old.keyControls(or: Address(host: "b", port: 1)).map(\.node) == ["kce-b", nil])
  }

  @Test func anAddressCannotSmuggleSettingsOrHeaderFields() throws {
    func isTaken(_ address: String, _ url: String) throws -> Bool {
      try rules.contents.newAddress(
        in: NodeReport(address: address, url: url), of: rules.identity("web-1")) != nil
    }
    #expect(try isTaken("[::1]:1", "https://a.example:7480"))
    #expect(try !isTaken("a\"\nb:1", ""))
    #expect(try !isTaken("a:1", "https://a; script-src *"))
  }

  @Test func onlyASignedLaterPromotionReplacesThePrimary() throws {
    var standby = rules.contents
    try standby.promote("kce-2", at: rules.now)
    var promotion = try #require(standby.state.promotion)
    #expect(rules.contents.isReplaced(by: promotion))
    #expect(!standby.isReplaced(by: promotion))
    promotion.term += 1
    #expect(!rules.contents.isReplaced(by: promotion))
  }

  @Test func aStandbyTakesNoCopyThatLacksOneOfItsKeys() throws {
    var older = rules.contents
    try rules.admit(.imageOwner, "south/mo-1")
    #expect(rules.contents.changesAccess(after: older))
    #expect(rules.refusal { contents, _ in try contents.replace(by: older) }?.reason == .otherKey)
    try older.replace(by: rules.contents)
  }

  @Test func aMemberKeepsItsBulletinAgainstAFormerPrimaryAndALaggingStandby() {
    let known = Bulletin(voters: ["new"], rootSerial: 8, promotion: Promotion(term: 5))
    let lagging = Bulletin(rootSerial: 7, promotion: known.promotion, isOfStandby: true)
    for old in [Bulletin(rootSerial: 9), lagging] {
      #expect(known.followed(by: old, at: .earliest) == known)
    }
  }

  @Test func theSecondOwnerRunsTheJobsOnlyWhileTheFirstCannot() throws {
    var reports = NodeReports()
    let owners = ["mo-1", "north/mo-1", "mo-2"]
    func yielding() throws -> [String] {
      try owners.filter { try reports.yieldsJobs(rules.identity($0), rules.contents) }
    }
    for name in owners { reports.record(NodeReport(), from: name) }
    #expect(try yielding() == ["mo-2"])
    reports.now = reports.now + .seconds(11)
    #expect(try yielding() == [])
    reports.record(NodeReport(verdict: NodeVerdict(problem: "its disk")), from: "mo-1")
    #expect(try yielding() == [])
  }
}
