import Base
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
  @Test func aNewClusterBeginsAtTheHighestLevel() async throws {
    let harness = try await MasterHarness(slaves: 3)
    _ = try await harness.store(SampleObject(seed: 1, bytes: 100))
    #expect(try await harness.status().level == ClusterLevel.highest)
  }

  @Test func anOlderVersionStartsUntilTheLevelIsRaised() async throws {
    var harness = try await MasterHarness(slaves: 3, change: { $0.highestLevel = 1 })
    let object = try await harness.store(SampleObject(seed: 1, bytes: 100))
    harness = try await harness.restart(change: { $0.highestLevel = 2 })
    _ = try await harness.store(SampleObject(seed: 2, bytes: 100))
    #expect(try await harness.status().level == 1)
    harness = try await harness.restart(change: { $0.highestLevel = 1 })
    #expect(try await harness.returns(object))

    harness = try await harness.restart(change: { $0.highestLevel = 2 })
    let person = try harness.channel(.operator, "operator-1")
    for previous: UInt32 in [1, 2] {
      let reply = try await person.unary(
        MasterCloudMethods.upgradeCluster, Empty(), CallOptions(timeout: .seconds(60)))
      #expect(reply == UpgradeClusterReply(previousLevel: previous, level: 2))
    }
    let error = await #expect(throws: DatabaseError.self) {
      _ = try await harness.restart(change: { $0.highestLevel = 1 })
    }
    #expect(error?.description.hasPrefix("the cluster is at level 2") == true)
  }

  @Test func aMasterStopsAtALevelThatItDoesNotSupport() async throws {
    let directory = try TemporaryDirectory("level")
    let raise = LogCommand(command: .raiseLevel(RaiseLevel(level: 2)))
    let entries = [Entry(term: 1, payload: .command(raise.encoded()))]
    let follower = try ClusterState(path: directory.path("follower"), highestLevel: 1)
    await #expect(throws: DatabaseError.self) { _ = try await follower.apply(entries, first: 1) }

    let leader = try ClusterState(path: directory.path("leader"), highestLevel: 2)
    _ = try await leader.apply(entries, first: 1)
    let base = try await leader.writeSnapshot(to: directory.path("snapshot"))
    let late = try ClusterState(path: directory.path("late"), highestLevel: 1)
    await #expect(throws: DatabaseError.self) {
      try await late.install(directory.path("snapshot"), base: base)
    }
  }

  @Test func theMissingAdditionsAreTakenOnceAndAllOrNone() async throws {
    let directory = try TemporaryDirectory("level")
    let taken = try await blocking {
      let database = try Database(path: directory.path("state"))
      let schema = StateSchema(database)
      let steps = ["CREATE TABLE one (a)", "CREATE TABLE two (a)", "CREATE TABLE three (a)"]
      // The last list is that of an older program.
      return try [[steps[0]], [steps[0], steps[1], "BROKEN"], steps, steps, []].map { list in
        let isOpen = (try? schema.prepare(adding: list) {}) != nil
        let tables = try ["one", "two", "three"].filter {
          try database.hasRow("sqlite_schema WHERE name = ?", [.text($0)])
        }
        return "\(isOpen) \(tables.count)"
      }
    }
    #expect(taken == ["true 1", "false 1", "true 3", "true 3", "true 3"])
  }

  @Test func theLevelWaitsForEachOlderOrSilentDaemonExceptSlaves() {
    var progress = ProgressReply(
      nodes: [
        NodeProgress(node: "mo-1", role: "mo", reports: true, highestLevel: 2),
        NodeProgress(node: "north/mu-2", role: "mu", reports: true),
        NodeProgress(node: "kce-2", role: "kce", highestLevel: 2),
        NodeProgress(node: "scs-1", role: "scs"),
      ])
    #expect(progress.daemons(below: 2) == ["the key control entity"])
    progress.highestLevel = 2
    #expect(progress.daemons(below: 2) == ["kce-2 (silent)", "north/mu-2"])
  }
}
