import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Several small objects in one `PutObject` call.
@Suite(.calls, .teardown) struct GroupUploadTests {
  private let objects = (1...6).map { SampleObject(seed: $0, bytes: 3000) }

  /// Returns whether the call has stored each object.
  private func put(_ objects: [SampleObject], at harness: MasterHarness) async throws -> [Bool] {
    let call = try await harness.owner.open(
      MasterCloudMethods.putObject, CallOptions(timeout: .seconds(300)))
    let group = objects.map { GroupedObject(record: $0.record, commit: $0.commit) }
    // A refusal may come before the bytes are sent.
    try? await call.send(PutObjectHeader(group: group))
    try? await call.send(bulk: objects.flatMap { $0.parts.joined() })
    try? await call.finishSending()
    return try await call.receiveOnly().group.map { $0.commit != nil }
  }

  @Test func aGroupTakesTwoLogEntriesAndOneFlushAtEachSlave() async throws {
    let harness = try await MasterHarness(
      slaves: 3, sharing: Sharing(threshold: 2, shadowCount: 3), background: false)
    _ = try await harness.store(SampleObject(99))
    let index = try await harness.master.state.appliedIndex()
    let flushes = harness.slaves.map(\.shadowFlushes)
    #expect(try await put(objects, at: harness).allSatisfy { $0 })
    #expect(try await harness.master.state.appliedIndex() == index + 2)
    #expect(harness.slaves.map(\.shadowFlushes) == flushes.map { $0 + 1 })
    #expect(try await harness.master.state.read { try $0.blockTable.lastUnsent() } == nil)
    for object in objects { #expect(try await harness.returns(object)) }
  }

  @Test func aBadObjectIsLeftOutAlone() async throws {
    let harness = try await MasterHarness(background: false)
    _ = try await harness.store(objects[0])
    var spoiled = objects[1]
    spoiled.record.lastMac[0] ^= 1
    var malformed = objects[2]
    malformed.record.fileCount = 2
    let group = [objects[0], spoiled, malformed, objects[3], objects[0].copy(50), objects[4]]
    #expect(try await put(group, at: harness) == [false, false, false, true, false, true])
    #expect(try await harness.status().files == 3)
  }

  /// Only the commit notices two copies of a file in one group.
  @Test func theShadowsOfARefusedCommitAreSwept() async throws {
    let harness = try await MasterHarness(
      sharing: Sharing(threshold: 2, shadowCount: 3), background: false)
    let stored = try await put([objects[0], objects[0].copy(50), objects[0]], at: harness)
    #expect(stored.count { $0 } == 1)
    #expect(try await harness.master.state.pendingUploads().isEmpty)
    try await harness.master.sweeper.sweep()
    #expect(try await harness.shadowsOnSlaves() == 3)
  }

  @Test(arguments: [2, 3]) func anObjectNeedsAsManyShadowsAsAlone(threshold: Int) async throws {
    let harness = try await MasterHarness(
      slaves: 4, sharing: Sharing(threshold: threshold, shadowCount: 4), background: false)
    await harness.slaves[0].kill()
    let isEnough = threshold == 2
    #expect(try await put(objects, at: harness).allSatisfy { $0 == isEnough })
    #expect(try await harness.status().files == (isEnough ? 6 : 0))
    #expect(harness.master.bad.count(on: "scs-1") == (isEnough ? 6 : 0))
    #expect(try await harness.master.state.pendingUploads().isEmpty)
  }

  @Test func aSlaveOfTheFormerVersionGetsNoGroup() async throws {
    let authority = try TestAuthority()
    let harness = try await MasterHarness(
      slaves: 2, extra: [SlowSlave("scs-old", authority)],
      sharing: Sharing(threshold: 2, shadowCount: 3), authority: authority, background: false)
    #expect(try await put(objects, at: harness).allSatisfy { !$0 })
    #expect(try await harness.shadowsOnSlaves() == 0)
    _ = try await harness.store(objects[0])
  }

  @Test func aGroupHasLimitsAndRemovesNoFile() async throws {
    let harness = try await MasterHarness(background: false)
    var removing = objects[1]
    removing.commit.rows.append(try await harness.store(objects[0]).removal)
    let many = (0...UploadGroup.count).map { SampleObject(UInt64(100 + $0)) }
    let large = SampleObject(seed: 7, bytes: Int(UploadGroup.objectBytes))
    for group in [[removing, objects[2]], many, [large, objects[2]]] {
      #expect(await rpcError { try await put(group, at: harness) }?.code == .invalidArgument)
    }
    #expect(try await harness.status().files == 1)
  }
}
