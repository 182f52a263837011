import Base
import Foundation
import Messages
import RPC
import Shadows
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

extension RepairTests {
  /// Slaves crash, return, return empty, are drained and activated at random, while objects come
  /// and go. No object is lost, and in the end no slave has missing or surplus shadows.
  @Test func noObjectIsLostInRandomFailures() async throws {
    let entropy = SeededEntropy.announced()
    let harness = try await Self.harness(slaves: 7, sharing: Sharing(threshold: 2, shadowCount: 4))
    var cluster = RandomCluster(harness, entropy)
    for step in 0..<40 {
      try await cluster.performRandomEvent(step: step)
      try await harness.master.poller.poll()
      try await harness.repairRound()
      if entropy.uniform(below: 2) == 0 { try await harness.master.sweeper.sweep() }
      try await cluster.expectReadableObjects(step: step)
    }
    try await cluster.restoreSlaves()
    try await harness.master.poller.poll()
    for _ in 0..<2 {
      try await harness.repairRound()
      try await harness.master.sweeper.sweep()
    }
    try await Self.expectWhole(cluster.objects, on: harness, shadows: 4)
    try await cluster.expectNoSurplus()
  }
}

/// A cluster of slaves to which random things happen, and the objects that it must have.
private struct RandomCluster {
  private(set) var objects: [SampleObject] = []
  private var down: Set<Int> = []
  private let harness: MasterHarness
  private let entropy: SeededEntropy

  init(_ harness: MasterHarness, _ entropy: SeededEntropy) {
    self.harness = harness
    self.entropy = entropy
  }

  mutating func performRandomEvent(step: Int) async throws {
    let index = Int(entropy.uniform(below: UInt64(harness.slaves.count)))
    let node = harness.slaves[index].node
    switch entropy.uniform(below: 7) {
    // (2, 4) must survive one loss at a time, because repair follows each loss.
    case 0 where down.isEmpty:
      await harness.slaves[index].kill()
      down.insert(index)
    case 1, 2: try await restartSlaves()
    case 3: try await RepairTests.set(node, .draining, on: harness)
    case 4: try await RepairTests.set(node, .active, on: harness)
    case 5: await storeObject(seed: UInt64(step) + 500)
    default: if objects.count > 3 { try await deleteOldestObject() }
    }
  }

  /// Restarts the slaves that are down, some of them with an empty disk.
  private mutating func restartSlaves() async throws {
    for index in down {
      if entropy.uniform(below: 3) == 0 {
        try FileManager.default.removeItem(
          atPath: harness.slaves[index].directory.path("segments"))
      }
      try await RepairTests.restart(harness.slaves[index], on: harness)
    }
    down = []
  }

  private mutating func storeObject(seed: UInt64) async {
    let object = SampleObject(seed: seed, bytes: 2000)
    // If most slaves are drained, there may be too few for an upload.
    if await rpcError({ try await object.put(on: harness.owner) }) == nil {
      objects.append(object)
    }
  }

  private mutating func deleteOldestObject() async throws {
    try await harness.owner.remove(objects.removeFirst())
  }

  func expectReadableObjects(step: Int) async throws {
    for object in objects {
      let stored = try #require(try await harness.master.state.object(object.objectID))
      #expect(Set(stored.placements.map(\.slave)).count == 4)
      #expect(try await harness.returns(object), "step \(step)")
    }
  }

  /// Starts and activates all slaves.
  mutating func restoreSlaves() async throws {
    for index in down { try await RepairTests.restart(harness.slaves[index], on: harness) }
    down = []
    for slave in harness.slaves { try await RepairTests.set(slave.node, .active, on: harness) }
  }

  func expectNoSurplus() async throws {
    let master = harness.master
    for slave in harness.slaves {
      let result = try await harness.reconciler().run(slave.node)
      #expect(result.missing == 0 && result.unknown == 0, "\(slave.node): \(result)")
      #expect(try await master.state.garbage(on: slave.node, limit: 9).isEmpty)
    }
    #expect(try await master.state.pendingMoves().isEmpty)
    #expect(try await master.state.pendingUploads().isEmpty)
    #expect(try await harness.shadowsOnSlaves() == UInt64(4 * objects.count))
    #expect(try await harness.status().shadows == UInt64(4 * objects.count))
  }
}
