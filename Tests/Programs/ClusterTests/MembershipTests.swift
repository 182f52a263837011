import Foundation
import TestScheduling
import TestSupport
import Testing

/// Nodes join and leave a running cluster. The commands are those of the runbooks, and no file of
/// another node changes.
extension InspectionTests {
  @Test func aSingleMasterBecomesOneOfTwoAndLeaves() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      var ids = try await cluster.upload(try await cluster.phantoms(2))
      let witness = try await NewNode("witness-1", knowing: "mcs-1", in: cluster)
      let master = try await NewNode("mcs-2", knowing: "mcs-1", in: cluster)
      defer { for node in [witness, master] { node.kill() } }
      let runbook = try Runbook("add-or-remove")
      try await cluster.require(try runbook.commands("Prepare the voters"), master: "mcs-2")
      // A second voter that does not run would stop the cluster.
      let early = try await cluster.run([
        "node", "add", "mcs-2", "--role", "mcs", "--address", master.address, "--timeout", "4",
      ])
      #expect(early.status == 69 && early.errors.contains("cannot join"), "\(early.errors)")
      for node in [witness, master] { try node.start() }
      let adding = try runbook.commands("Add the voters").map {
        $0.replacing("witness-1.example:7410", with: witness.address)
          .replacing("mcs-2.example:7410", with: master.address)
      }
      try await cluster.require(adding + adding)
      // The first master starts again with a file that names no other voter.
      let restart = ["dev", "up", "--dir", cluster.directory.path("dev"), "--restart", "mcs-1"]
      try await cluster.lines(of: restart)
      try await waitUntilClientsKnowMasters(cluster)

      try await cluster.kill("mcs-1")
      ids.merge(try await cluster.upload(try await cluster.phantoms(1, seed: 2))) { $1 }

      // The leader counts a voter as present for the longest election timeout.
      try await cluster.eventually {
        let voter = try await cluster.run(["node", "list"]).lines.first {
          $0["type"]?.text == "voter" && $0["node"]?.text == "mcs-1"
        }
        return voter?["silent_milliseconds"]?.number ?? 0 > 2000
      }
      let refused = try await cluster.run(["node", "remove", "witness-1"])
      #expect(refused.errors.contains("too few of the remaining voters"), "\(refused.errors)")
      #expect(try await cluster.run(["upgrade"]).status == 69)
      for node in ["mcs-1", "witness-1"] { try await cluster.lines(of: ["node", "remove", node]) }
      witness.kill()
      try await cluster.lines(of: ["status", "--wait", "60"])
      #expect(try await cluster.lines(of: ["upgrade"]).last?["level"]?.number == 3)
      #expect(ids.count == 3)
      #expect(try await cluster.identical(ids) == ids.count)
    }
  }

  /// In the end none of the first three voters runs.
  @Test func lostVotersAreReplaced() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let ids = try await cluster.upload(try await cluster.phantoms(4))
      let master = try await NewNode("mcs-3", knowing: "mcs-1", in: cluster)
      let witness = try await NewNode("witness-2", knowing: "mcs-1", "mcs-3", in: cluster)
      defer { for node in [witness, master] { node.kill() } }
      for (lost, new, name, page) in [
        ("mcs-2", master, "mcs-3", "master-disk-lost"),
        ("witness-1", witness, "witness-2", "witness-lost"),
      ] {
        try await cluster.lines(of: ["node", "transfer", lost == "mcs-2" ? lost : "mcs-1"])
        try await cluster.kill(lost)
        try FileManager.default.removeItem(atPath: cluster.state(lost) + "/raft")
        let runbook = try Runbook(page)
        try await cluster.require(try runbook.commands("Prepare"), master: name, witness: name)
        try new.start()
        try await cluster.require(
          try runbook.commands("Replace").map {
            $0.replacing("\(name).example:7410", with: new.address)
          })
      }
      // The old name must not start with an empty log, because the node has forgotten its votes.
      let old = cluster.directory.path("dev/config/mcs-2.toml")
      #expect(try await cluster.run(program: "sfmedir-mcs", ["--config", old]) == 74)
      try await waitUntilClientsKnowMasters(cluster)
      try await cluster.kill("mcs-1")
      #expect(try await cluster.leader() == "mcs-3")

      // The user's daemon finds the new master after its restart.
      try await cluster.kill("mu-1")
      let user = try cluster.start(
        program: "sfmedir-mu", ["--config", cluster.directory.path("dev/config/mu-1.toml")])
      defer { user.killIfRunning() }
      try await cluster.eventually {
        try await cluster.run(["ls", "--all"]).lines.count { $0["type"]?.text == "file" } == 4
      }
      #expect(try await cluster.identical(ids) == ids.count)
    }
  }

  @Test func aNewSlaveTakesOverFromAnOldOne() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let ids = try await cluster.upload(try await cluster.phantoms(3))
      let slave = try await NewNode("scs-6", in: cluster)
      defer { slave.kill() }
      try slave.start()
      let runbook = try Runbook("add-or-remove")
      try await cluster.require(
        try runbook.commands("Add a slave").map {
          $0.replacing("scs-6.example:7431", with: slave.address)
        } + runbook.commands("Remove a slave"))
      // The other master has scs-3 in its file, and not scs-6.
      for node in ["scs-3", "scs-2", try await cluster.leader()] { try await cluster.kill(node) }
      let listed = try await cluster.lines(of: ["node", "list"])
        .filter { $0["type"]?.text == "slave" }.map { $0["node"]?.text }
      #expect(listed == ["scs-1", "scs-2", "scs-6"])
      #expect(try await cluster.identical(ids) == ids.count)
      #expect(try await cluster.run(["node", "remove", "scs-9"]).status == 66)
      // The removed slave is neither started nor awaited.
      try await cluster.up()
      #expect(!FileManager.default.fileExists(atPath: cluster.directory.path("dev/run/scs-3.json")))
    }
  }

  private func waitUntilClientsKnowMasters(_ cluster: TestCluster) async throws {
    try await cluster.eventually {
      ["mo-1", "mu-1"].allSatisfy {
        FileManager.default.fileExists(atPath: cluster.state($0) + "/masters")
      }
    }
  }
}
