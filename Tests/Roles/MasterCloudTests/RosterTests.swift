import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

@Suite(.calls, .teardown) struct RosterTests {
  private func add(_ entry: SlaveEntry, to harness: MasterHarness) async -> RPCError? {
    await rpcError {
      try await harness.channel(.operator, "operator-1").unary(
        MasterCloudMethods.changeSlave, ChangeSlaveRequest(change: .add(entry)),
        CallOptions(timeout: .seconds(8)))
    }
  }

  @Test func aRequestWithoutAChangeIsRefused() async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    let channel = try harness.channel(.operator, "operator-1")
    let error = await rpcError {
      try await channel.unary(
        MasterCloudMethods.changeSlave, ChangeSlaveRequest(), CallOptions(timeout: .seconds(60)))
    }
    #expect(error?.code == .invalidArgument)
  }

  @Test func theAuditNamesTheChangeAndTheSlave() {
    let entry = SlaveEntry(node: "scs-4", address: "host:1")
    #expect(RosterCalls.auditDetail(of: .add(entry)) == "add scs-4 at host:1")
    let decision = SetSlaveConditionRequest(slave: "scs-4", condition: .lost)
    #expect(RosterCalls.auditDetail(of: .setCondition(decision)) == "set condition lost for scs-4")
    #expect(RosterCalls.auditDetail(of: .remove("scs-4")) == "remove scs-4")
  }

  @Test func aMasterNeedsNoListOfSlavesAfterItHasLed() async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    try await harness.master.duties.recordConfiguredSlaves()
    let object = try await harness.store(SampleObject(seed: 1, bytes: 100))
    let new = try TestSlave("scs-4", harness.authority, harness.group, harness.logger)
    var entry = new.address.entry
    entry.rack = "b"
    #expect(await add(entry, to: harness) == nil)
    let again = try await harness.restart(change: { $0.slaves = [] })
    #expect(try await again.status().slaves.map(\.rack) == ["scs-1", "scs-2", "scs-3", "b"])
    #expect(try await again.returns(object))
  }

  @Test func theLatestOfACommandAndAnEditedFileCounts() async throws {
    var harness = try await MasterHarness(slaves: 3, background: false)
    try await harness.master.duties.recordConfiguredSlaves()
    let address = harness.slaves[0].address.entry.address
    #expect(await add(.init(node: "scs-1", address: address, rack: "b"), to: harness) == nil)
    #expect(await add(.init(node: "scs-1", address: address), to: harness) == nil)
    harness = try await harness.restart()
    #expect(try await harness.status().slaves[0].rack == "b")
    harness = try await harness.restart(change: { $0.slaves[0].location.rack = "c" })
    #expect(try await harness.status().slaves[0].rack == "c")
  }

  @Test func aSlaveIsAddedOnlyIfItAnswersUnderItsName() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let taken = harness.slaves[0].address.entry.address
    #expect(await add(.init(node: "scs-4", address: taken), to: harness)?.reason == .cannotJoin)
    #expect(await add(.init(node: "scs-4", address: "x"), to: harness)?.code == .invalidArgument)
    #expect(try await harness.status().slaves.count == 3)
  }

  @Test func onlyAnOperatorAddsARemovedSlaveAgain() async throws {
    let harness = try await MasterHarness(slaves: 3)
    let entry = harness.slaves[0].address.entry
    let log = harness.master.log
    let before = try await harness.master.state.roster()
    try await log.propose(.removeSlave(RemoveSlave(slave: entry.node))).check()
    try await log.propose(.addSlave(AddSlave(slave: entry, configured: true))).check()
    #expect(try await harness.status().slaves.count == 2)
    harness.master.slaves.set(before)
    #expect(harness.master.slaves.slaves.count == 2)
    #expect(await add(entry, to: harness) == nil)
    #expect(try await harness.status().slaves.count == 3)
  }
}
