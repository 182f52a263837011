import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@Suite(.calls, .teardown) struct AlarmTests {
  private let fixture: Fixture

  init() async throws {
    fixture = try await Fixture(
      Rules(["scs-1": .slave, "north/mu": .imageUser, "eva": .officer, "otto": .operator]))
  }

  private func report(of node: String, hasLoss: Bool = false) async throws -> Bulletin? {
    try await fixture.channel(of: node).call(
      TrustMethods.report, NodeReport(verdict: NodeVerdict(hasLoss: hasLoss))
    ).bulletin
  }

  private func alarms() async throws -> [RaisedAlarm] {
    try await fixture.channel(of: "otto").call(DaemonMethods.daemonStatus).alarms
  }

  @Test func aLossAtOneDaemonHoldsExpiryAtAllAlsoAfterARestart() async throws {
    #expect(try await report(of: "scs-1")?.holdsExpiry == false)
    _ = try await report(of: "north/mu", hasLoss: true)
    try await fixture.restart()
    #expect(try await report(of: "scs-1")?.holdsExpiry == true)
    let progress = try await fixture.channel(.admin, "north/ada").call(TrustMethods.progress)
    #expect(progress.holding == ["north/mu"] && progress.nodes.map(\.node) == ["north/mu"])
    #expect(try await report(of: "north/mu")?.holdsExpiry == false)
  }

  @Test func theSealKeyAppointsOnlyTheFirstOfficersWithoutAnAlarm() async throws {
    for (role, name) in [(Role.officer, "max"), (.reader, "rita"), (.officer, "thief")] {
      #expect(try await alarms() == [])
      _ = try await fixture.anonymous().join(
        Requests.join(fixture.token(role, name), Fixture.identity(role, name)))
    }
    try await fixture.restart()
    let open = RaisedAlarms(alarms: try await alarms())
    #expect(open.alarms.map(\.action) == ["officer appointed"])
    #expect(try await report(of: "scs-1")?.alarms.map(\.isAppointment) == [true])

    let method = DaemonMethods.acknowledgeAlarms
    for role in [Role.officer, .admin] {
      #expect(try await fixture.channel(role, "ada").refusal(method, open) != nil)
    }
    try await fixture.channel(of: "otto").call(method, open)
    #expect(try await alarms().map(\.acknowledgedBy) == ["otto"])
    #expect(try fixture.audited("acknowledged", "thief") == 1)
  }
}
