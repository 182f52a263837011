import Base
import Messages
import RPC
import Shadows
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Objects of several windows, whose shadows have several parts.
@Suite(.calls, .teardown) struct LargeObjectTests {
  private static let window = StripeLayout.windowBytes

  private func object(_ count: Int = 9 << 20 + 5) -> SampleObject {
    SampleObject(seed: 1, contents: [SystemEntropy().bytes(count)])
  }

  private func harness() async throws -> MasterHarness {
    try await MasterHarness(
      slaves: 5, sharing: Sharing(threshold: 2, shadowCount: 4), background: false,
      change: RepairTests.repairAtOnce)
  }

  @Test func anyRangeComesBack() async throws {
    let harness = try await harness()
    let object = try await harness.store(object())
    let id = object.fileID
    let count = object.sealed.count
    for range in [0..<count, 0..<1, Self.window - 3..<2 * Self.window + 9, count - 7..<count] {
      let isEqual =
        try await fetch(id, on: harness.user, range: range).bytes == Array(object.sealed[range])
      #expect(isEqual, "\(range)")
    }
    for range in [0..<0, 0..<count + 1, Int.max - 1..<Int.max] {
      let error = await #expect(throws: RPCError.self) {
        try await fetch(id, on: harness.user, range: range)
      }
      #expect(error?.code == .invalidArgument)
    }
    #expect(try await harness.shadowsOnSlaves() == 4)
  }

  @Test func anUploadThatEndsWronglyStoresNothingAndBlamesNoSlave() async throws {
    let harness = try await harness()
    var short = object()
    var forged = object()
    short.contents[0].removeLast(1 << 20)
    forged.contents[0][forged.sealed.count - 16] ^= 1
    for wrong in [short, forged] {
      let error = await #expect(throws: RPCError.self) { try await wrong.put(on: harness.owner) }
      #expect(error?.code != .unavailable)
    }
    #expect(try await harness.status().files == 0)
    #expect(harness.slaves.allSatisfy { harness.accepts($0.node, for: .upload) })
    #expect(try await harness.returns(harness.store(object())))
  }

  @Test func repairRebuildsAllWindows() async throws {
    let harness = try await harness()
    let object = try await harness.store(object())
    let before = try #require(try await harness.master.state.object(object.objectID))
    let holders = before.placements.map { place in harness.slaves.first { $0.node == place.slave }!
    }
    await holders[0].kill()
    try await harness.master.poller.poll()
    try await harness.repairRound()
    // The rebuilt shadow is one of the two that are left.
    for holder in holders[1...2] { await holder.kill() }
    #expect(try await harness.returns(object))
  }

  /// No two shadows are whole, but each window has two good ones.
  @Test func shadowsThatAreDamagedAtDifferentPlacesRepairEachOther() async throws {
    let harness = try await harness()
    let object = try await harness.store(object())
    let stored = try #require(try await harness.master.state.object(object.objectID))
    for (place, offset) in zip(stored.placements, [100_000, 2_500_000, 4_400_000]) {
      let folder = try #require(harness.slaves.first { $0.node == place.slave }).directory
      let name = try #require(
        SystemDisk().listDirectory(folder.path("segments")).first { $0.hasSuffix(".segment") })
      let file = try SystemDisk().open(folder.path("segments/\(name)"), mode: .readWrite)
      try file.write([UInt8](repeating: 0, count: 32), at: UInt64(offset))
    }
    #expect(try await harness.returns(object))
    func verified() async throws -> UInt32 {
      try await harness.channel(.operator, "ada").ask(
        MasterCloudMethods.explainObject,
        ExplainObjectRequest(id: object.record.objectID, verify: true)
      ).good
    }
    #expect(try await verified() == 1)
    for _ in 0..<3 { try await harness.repairRound() }
    #expect(try await verified() == 4)
  }
}
