import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

@Suite(.calls) struct DeletionGateTests {
  private let clock = ManualClock()
  private let gate: DeletionGate

  init() { gate = DeletionGate(node: "scs-1", perSecond: 10, clock: clock) }

  private func allows(_ master: String, _ method: String) -> Bool {
    let caller = Identity(cluster: "test", role: .master, node: master)
    return (try? gate.begins(CallContext(method: method, caller: caller, deadlineNanoseconds: 0)))
      != nil
  }

  @Test func onlyCurrentVotersDeleteShadowsAndSendMarks() {
    let (delete, mark) = (SlaveCloudMethods.deleteShadows.name, SlaveCloudMethods.keepMark.name)
    #expect(!allows("mcs-1", delete) && allows("mcs-1", mark))
    for (voter, other) in [("mcs-1", "mcs-2"), ("mcs-2", "mcs-1")] {
      gate.follow(voters: [voter])
      for method in [delete, mark] { #expect(allows(voter, method) && !allows(other, method)) }
    }
  }

  @Test func deletionsHaveABoundedRateAndARefusalCostsNothing() throws {
    // An idle day saves up one burst only.
    clock.advance(seconds: 86_400)
    try gate.admit(DeletionGate.burst)
    #expect(throws: RPCError.self) { try gate.admit(1) }
    clock.advance(seconds: 2)
    let error = #expect(throws: RPCError.self) { try gate.admit(21) }
    #expect(error?.reason == .tooManyDeletions)
    try gate.admit(20)
  }
}
