import Foundation
import TestScheduling
import TestSupport
import Testing

/// Backups and recovery with real daemons. The commands are those of the runbooks.
@Suite(.calls, .serialized) struct RecoveryTests {
  /// What is left after the loss of a quorum. The text is the heading in the runbook.
  enum Remains: String, CaseIterable {
    case master = "A master is left"
    case witness = "Only the witness is left"
    case backup = "Only a backup is left"
  }

  @Test(arguments: Remains.allCases.map { ($0, true) } + [(.master, false)])
  func aClusterContinuesWithWhatIsLeft(
    _ remains: Remains, onFormerLeader: Bool
  ) async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let runbook = try Runbook("quorum-lost")
      var ids = try await cluster.upload(try await cluster.phantoms(3))
      try await cluster.require(try Runbook("backup").commands("Steps"))
      let folder = try await cluster.phantoms(2, seed: 2)
      let later = try await cluster.upload(folder)
      // All voters have the whole log afterwards.
      try await cluster.lines(of: ["status", "--wait", "60"])
      let isFirst = try await (cluster.leader() == "mcs-1") == onFormerLeader
      let (recovering, joining) = isFirst ? ("mcs-1", "mcs-2") : ("mcs-2", "mcs-1")
      try await cluster.kill(joining)
      try await cluster.kill(recovering)
      let recovery = try runbook.commands(remains.rawValue)
      if remains == .master {
        // This master and the witness are still a majority.
        let refused = try await cluster.follow(recovery, master: recovering)
        #expect(refused.status != 0)
        #expect(refused.text.contains("witness-1 can still vote"), "\(refused.text)")
      }
      try await cluster.kill("witness-1")
      if remains != .master { try cluster.clear(recovering) }
      let recovered = try await cluster.require(recovery, master: recovering)
      #expect(recovered.contains("has \(remains == .backup ? 3 : 5) files"), "\(recovered)")
      for node in [joining, "witness-1"] { try cluster.clear(node) }
      try await cluster.require(try runbook.commands("The other voters"), master: joining)
      try await cluster.up()
      #expect(try await files(cluster) == (remains == .backup ? 3 : 5))
      if remains == .backup {
        ids.merge(try await cluster.upload(folder)) { $1 }
      } else {
        ids.merge(later) { $1 }
      }
      #expect(ids.count == 5)
      for (path, id) in ids { #expect(try await cluster.get(id, like: path).isIdentical) }
    }
  }

  @Test func theRunbookTakesBackTheChangesOfOnePerson() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let ids = try await cluster.upload(cluster.phantoms(2))
      let sorted = ids.values.sorted()
      try await cluster.person("alice", "uploader").lines("rm", sorted[0])
      try await cluster.admin.lines("rm", sorted[1])
      let runbook = try Runbook("wrong-change")
      #expect(try await cluster.require(runbook.commands("Find the changes")).contains("alice"))
      try await cluster.require(runbook.commands("Take them back").map { $0 + " --yes" })
      #expect(try await cluster.admin.ids("ls") == [sorted[0]])
      #expect(try await cluster.identical(ids) == 1)
    }
  }

  /// The copy is from before a rotation, and no daemon has the newer key any more.
  @Test func anOlderKeyStoreIsRefusedUntilTheNewestOneIsRestored() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let store = URL(fileURLWithPath: cluster.state("kce-1") + "/key-store")
      let older = try Data(contentsOf: store)
      var ids = try await cluster.upload(try await cluster.phantoms(2))
      // A master must confirm the key store first.
      try await cluster.eventually {
        try await cluster.run(["keys", "rotate", "image"]).status == 0
      }
      ids.merge(try await cluster.upload(try await cluster.phantoms(2, seed: 2))) { $1 }
      try await cluster.require(try Runbook("backup").commands("Steps"))

      for node in ["mo-1", "mu-1", "kce-1"] { try await cluster.kill(node) }
      try older.write(to: store)
      try await cluster.restart("kce-1")
      var refusal = ""
      try await cluster.eventually {
        let outcome = try await cluster.run(["keys", "rotate", "image"])
        #expect(outcome.status != 0)
        refusal = outcome.errors
        return refusal.contains("older copy")
      }
      #expect(refusal.contains("lacks image/2"), "\(refusal)")
      #expect(refusal.contains("restore the newest copy"), "\(refusal)")
      try await cluster.eventually {
        try await cluster.follow(["sfmedir status --workers"]).text.contains("lacks image/2")
      }

      try await cluster.kill("kce-1")
      try await cluster.require(try Runbook("key-store-old").commands("Restore a backup"))
      try await cluster.up()
      for (path, id) in ids { #expect(try await cluster.get(id, like: path).isIdentical) }
    }
  }

  private func files(_ cluster: TestCluster) async throws -> Int {
    try await cluster.run(["ls", "--all"]).lines.count { $0["type"]?.text == "image" }
  }

}
