import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls, .teardown) struct FarewellTests {
  @Test func anOfficerWhoRevokesTheOwnKeyMayOnlyWaitForTheDaemonsForAWhile() async throws {
    let fixture = try await Fixture(Rules(["eva": .officer, "mcs-1": .master]))
    let eva = try fixture.channel(of: "eva")
    try await eva.call(TrustMethods.revokeMember, MemberRequest(name: "eva"))
    #expect(try await eva.call(TrustMethods.progress).nodes.map(\.isCurrent) == [false])
    #expect(await eva.refusal(KeyControlMethods.listKeys)?.reason == .revoked)
    let report = try await fixture.channel(of: "mcs-1").call(TrustMethods.report)
    #expect(report.bulletin?.revocations.count == 1)

    fixture.clock.advance(by: Farewells.duration)
    #expect(await eva.refusal(TrustMethods.progress) != nil)
  }
}
