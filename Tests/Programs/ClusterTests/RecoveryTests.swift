import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

/// Restores of real daemons from their slaves. The commands are those of the runbooks.
@Suite(.calls, .serialized) struct RecoveryTests {
  @Test func allButOneOfTheSlavesAndTheSheetReturnEverything() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let admin = cluster.admin
      var ids = try await cluster.upload(cluster.phantoms(3))
      for number in 1...2 { ids.merge(try await cluster.uploadSeries(number, slices: 3)) { $1 } }
      let removed = try await cluster.uploadSeries(3)
      var erased = try await cluster.uploadSeries(4)
      let slice = cluster.directory.path("1/1.dcm")
      erased[slice] = ids.removeValue(forKey: slice)
      let listed = try #require(ids[cluster.directory.path("1/0.dcm")])
      try await cluster.require(
        [
          "label 1 2 diagnosis=benign", "label \(listed) finding=nodule --frame 1 --box 1,2,3,4",
          "lists teaching --add \(listed) --note ring", "rm --patient ID-3",
          "rm --erase \(erased.values.joined(separator: " "))", "keys rotate image",
          "keys rotate threshold", "admin study withhold --patient ID-2",
        ].map { "sfmedir \($0)" })
      try await cluster.eventually { try await admin.ids("ls", "--files").count == ids.count }
      ids.merge(try await cluster.uploadSeries(5)) { $1 }
      let wrong = try await admin.lines("label", cluster.directory.path("2"), "diagnosis=wrong")
      try await cluster.require(["sfmedir export before --all"])
      let before = try cluster.digests(ofExport: "before")

      try await cluster.lose(TestCluster.voters + ["kce-1", "mo-1", "mu-1", "scs-2"])
      try await cluster.require("restore", "Restore plain files")
      #expect(try cluster.digests(ofExport: "restored/main") == before)
      try await cluster.restore(keyStore: true, masters: true)
      try await cluster.require(["sfmedir export after --all"])
      #expect(try cluster.digests(ofExport: "after") == before && before.count == ids.count + 6)
      #expect(try await cluster.identical(erased) == 0)

      try await admin.lines("undo", #require(wrong.last?["command_id"]?.text), "--yes")
      #expect(try await cluster.require(["sfmedir ls --patient ID-2"]).contains("=benign"))
      try await cluster.lines(of: ["rm", "--undo"] + removed.values)
      #expect(try await cluster.identical(removed) == 2)
      #expect(try await admin.ids("query", cluster.directory.path("1/0.dcm")).first == listed)
      try await cluster.uploadSeries(6)

      // The empty slave is filled again, so that another one may be lost.
      try await cluster.acknowledgeUntilHealthy()
      let again = try await cluster.readArchive(
        "restore", ["--files", cluster.directory.path("again")],
        from: ["scs-1", "scs-2"].map(cluster.state))
      #expect(again.status == 0, again.comment)
      #expect(again.summary["files"]?.number == Double(ids.count + 4))
    }
  }

  @Test func olderCopiesOfMasterAndKeyStoreAreRefusedUntilARestore() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      var ids = try await cluster.uploadSeries(1)
      let options = ["--master", cluster.directory.path("dev/config/mcs-1.toml")]
      let whileRunning = try await cluster.readArchive("restore", options + ["--force"])
      #expect(whileRunning.status > 1, whileRunning.comment)
      try await cluster.kill("mcs-1")
      #expect(try await cluster.readArchive("restore", options).status == 74)
      try await cluster.require(["cp -a dev/state/mcs-1 former", "cp dev/state/kce-1/key-store ."])
      try await cluster.restore(keyStore: false, masters: true)
      try await cluster.admin.lines("keys", "rotate", "image")
      ids.merge(try await cluster.uploadSeries(2)) { $1 }

      // The master that was thought to be lost returns.
      try await cluster.lose(["mcs-1"])
      try await cluster.require(["mv former dev/state/mcs-1"])
      let former = try cluster.start(program: "sfmedir-mcs", ["--config", options[1]])
      defer { former.killIfRunning() }
      try await expectRefusal(of: "upload \(cluster.phantoms(1))", in: cluster)
      former.killIfRunning()
      try await cluster.eventually { !former.isRunning }
      try await cluster.restore(keyStore: false, masters: true)

      try await cluster.halt(["mo-1", "mu-1", "kce-1"])
      try await cluster.require(["cp key-store dev/state/kce-1/"])
      try await cluster.restart("kce-1")
      try await expectRefusal(of: "keys rotate image", in: cluster)
      try await cluster.restore(keyStore: true, masters: false)
      #expect(try await cluster.identical(ids) == 4)
      try await cluster.acknowledgeUntilHealthy()
    }
  }

  private func expectRefusal(of command: String, in cluster: TestCluster) async throws {
    try await cluster.eventually {
      let outcome = try await cluster.follow(["sfmedir \(command) --timeout 5"])
      try #require(outcome.status != 0, "\(outcome.text)")
      return outcome.text.contains("older copy")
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
}
