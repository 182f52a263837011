import Messages
import RPC
import Raft
import SQLite
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// `make check WHAT=versions` runs two real versions together.
@Suite(.calls, .teardown) struct LevelTests {
  @Test func anOlderVersionStartsUntilTheLevelIsRaised() async throws {
    var harness = try await MasterHarness(slaves: 3, change: { $0.highestLevel = 2 })
    let object = try await harness.store(SampleObject(seed: 1, bytes: 100))
    #expect(try await harness.status().level == 1)
    harness = try await harness.restart()
    #expect(try await harness.returns(object))

    harness = try await harness.restart(change: { $0.highestLevel = 2 })
    let person = try harness.channel(.operator, "operator-1")
    for previous: UInt32 in [1, 2] {
      let reply = try await person.unary(
        MasterCloudMethods.upgradeCluster, Empty(), CallOptions(timeout: .seconds(60)))
      #expect(reply == UpgradeClusterReply(previousLevel: previous, level: 2))
    }
    let error = await #expect(throws: DatabaseError.self) { _ = try await harness.restart() }
    #expect(error?.description.hasPrefix("the cluster is at level 2") == true)
  }

  @Test func aMasterStopsAtALevelThatItDoesNotSupport() async throws {
    let directory = try TemporaryDirectory("level")
    let raise = LogCommand(command: .raiseLevel(RaiseLevel(level: 2)))
    let entries = [Entry(term: 1, payload: .command(raise.encoded()))]
    let follower = try ClusterState(path: directory.path("follower"))
    await #expect(throws: DatabaseError.self) { _ = try await follower.apply(entries, first: 1) }

    let leader = try ClusterState(path: directory.path("leader"), highestLevel: 2)
    _ = try await leader.apply(entries, first: 1)
    let base = try await leader.writeSnapshot(to: directory.path("snapshot"))
    let late = try ClusterState(path: directory.path("late"))
    await #expect(throws: DatabaseError.self) {
      try await late.install(directory.path("snapshot"), base: base)
    }
  }
}
