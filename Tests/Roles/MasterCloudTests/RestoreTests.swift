import Foundation
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Masters that were restored from older copies of their directories.
@Suite(.calls, .teardown) struct RestoreTests {
  private static let options = CallOptions(timeout: .seconds(30))

  /// A stopped master with its slaves, and a copy of its directory that lacks the second object.
  private struct Restored {
    let first = SampleObject(seed: 1, bytes: 3000)
    let second = SampleObject(seed: 2, bytes: 3000)
    let harness: MasterHarness
    let copy: TemporaryDirectory

    init() async throws {
      let before = try await MasterHarness(background: false)
      _ = try await first.put(on: before.owner)
      await before.stop()
      copy = try TemporaryDirectory("copy")
      try FileManager.default.copyItem(atPath: before.directory.path, toPath: copy.path("master"))
      harness = try await before.restart(background: false)
      _ = try await second.put(on: harness.owner)
      try await harness.master.journal.compare()
      // This poll sends the slaves the new mark.
      try await harness.master.poller.poll()
      await harness.stop()
    }

    func restartWithTheCopy() async throws -> MasterHarness {
      try FileManager.default.removeItem(atPath: harness.directory.path)
      try FileManager.default.copyItem(
        atPath: copy.path("master"), toPath: harness.directory.path)
      return try await harness.restart(background: false)
    }
  }

  private static func alarm(_ harness: MasterHarness) async throws -> String {
    try await harness.channel(.operator, "alice").unary(
      ConsensusMethods.consensusStatus, Empty(), options
    ).alarm
  }

  @Test func anOlderCopyRefusesCallsAndLeavesTheJournalAlone() async throws {
    let restored = try await Restored()
    let old = try await restored.restartWithTheCopy()
    let slave = try old.channel(to: old.slaves[0])
    let blocks = try await slave.ask(SlaveCloudMethods.listBlocks, BlockRequest()).keys
    let id = restored.first.fileID
    #expect(await rpcError { try await fetch(id, on: old.user) }?.reason == .stateOutdated)
    let refused = await rpcError { try await restored.second.put(on: old.owner) }
    #expect(refused?.reason == .stateOutdated)
    #expect(try await Self.alarm(old).contains("restored from an older copy"))

    await #expect(throws: RPCError.self) { try await old.master.journal.compare() }
    #expect(try await slave.ask(SlaveCloudMethods.listBlocks, BlockRequest()).keys == blocks)
  }

  /// The master ends like after a power failure, before it has sent the slaves any mark.
  @Test func aRollbackOverTheLastUploadIsNoticed() async throws {
    let before = try await MasterHarness(background: false)
    await before.stop()
    let copy = try TemporaryDirectory("copy")
    try FileManager.default.removeItem(atPath: copy.path)
    try FileManager.default.copyItem(atPath: before.directory.path, toPath: copy.path)
    let later = try await before.restart(background: false)
    _ = try await later.store(SampleObject(1))
    let old = try await MasterHarness(
      authority: later.authority, directory: copy, reusing: later.slaves,
      background: false)
    #expect(try await Self.alarm(old).contains("restored from an older copy"))
  }

  /// Most slaves have marks that no master ever sent.
  @Test func absurdMarksAreIgnored() async throws {
    let authority = try TestAuthority()
    let marks = [(UInt64.max, 0), (0, UInt64.max), (UInt64.max, UInt64.max)].map {
      MasterMark(generation: $0, appliedIndex: $1)
    }
    let liars = try marks.enumerated().map { number, mark in
      try SlowSlave("liar-\(number)", authority, mark: mark)
    }
    let harness = try await MasterHarness(
      slaves: 1, extra: liars, authority: authority, background: false)
    #expect(harness.master.slaves.marks().marks.count == 4)
    #expect(try await Self.alarm(harness) == "")
  }

  /// A slave that was restored, is broken or lies must not stop the service.
  @Test func marksOfAMinorityOfSlavesAreIgnored() async throws {
    let harness = try await MasterHarness(background: false)
    _ = try await harness.store(SampleObject(seed: 1, bytes: 100))
    let slaves = harness.slaves.map { slave in
      TestServers.network.channel(
        to: slave.address.address, as: try! harness.authority.identity(.master, "mcs-9"),
        expecting: PeerExpectation(cluster: harness.authority.cluster, role: .slave),
        group: harness.group, logger: harness.logger)
    }
    func keep(_ mark: MasterMark, on slave: Channel) async throws {
      _ = try await slave.unary(SlaveCloudMethods.keepMark, mark, Self.options)
    }
    var mark = MasterMark(
      generation: .max, appliedIndex: .max, changeIndex: .max,
      changeHistory: [UInt8](repeating: 255, count: 8))
    for slave in slaves { try await keep(mark, on: slave) }
    try await harness.master.poller.poll()
    #expect(try await Self.alarm(harness) == "")
    mark.generation = 0
    mark.appliedIndex = 1 << 40
    mark.changeIndex = 1 << 40
    for (number, slave) in slaves.prefix(3).enumerated() {
      try await keep(mark, on: slave)
      try await harness.master.poller.poll()
      #expect(try await Self.alarm(harness).isEmpty == (number < 2), "\(number + 1) of 5 slaves")
    }
  }
}
