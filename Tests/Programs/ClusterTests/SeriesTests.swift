import Base
import ImageTestSupport
import Messages
import TestScheduling
import TestSupport
import Testing

/// Series of many files, with real daemons.
@Suite(.calls) struct SeriesTests {
  /// Returns the paths and ids of the first series, in the order of its slices.
  private func upload(to cluster: TestCluster, series count: Int) async throws -> [(
    path: String, id: String
  )] {
    try await cluster.require(["mkdir series"])
    var paths: [String] = []
    for number in 1...count {
      for (slice, file) in TestFiles.series(30, number: number).enumerated() {
        paths.append(try cluster.directory.write("series/\(slice)-\(number).dcm", file))
      }
    }
    let ids = try await cluster.upload(cluster.directory.path("series"))
    return try paths.prefix(30).map { ($0, try #require(ids[$0])) }
  }

  /// Afterwards only the slaves know what has happened since today.backup.
  private func loseMastersAndKeyStore(of cluster: TestCluster) async throws {
    try await cluster.require(["sfmedir admin restore today.backup --key safe.key --out restored"])
    for node in ["mcs-1", "mcs-2", "witness-1", "kce-1"] { try await cluster.kill(node) }
    for voter in ["mcs-1", "mcs-2", "witness-1"] { try cluster.clear(voter) }
    try cluster.clear("kce-1", except: [])
    try await cluster.require(["cp restored/key-store /var/lib/sfmedir/kce/key-store"])
    try await cluster.restart("kce-1")
    try await cluster.require([
      "sfmedir-mcs --config /etc/sfmedir/mcs.toml --recover --yes --from restored/state.sqlite"
    ])
    try await cluster.require(
      try Runbook("quorum-lost").commands("The other voters"), master: "mcs-2")
    for voter in ["witness-1", "mcs-2", "mcs-1"] { try await cluster.restart(voter) }
    try await cluster.require(["sfmedir status --wait 120"])
  }

  @Test func aSeriesIsFoundListedSharedAndReturned() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let (admin, files) = (cluster.admin, try await upload(to: cluster, series: 3))
      let status = try #require(try await cluster.lines(of: ["status"]).last)
      #expect(status["images"]?.number == 90 && status["shadows"]?.number == 9)
      let ids = files.map(\.id)
      #expect(try await admin.ids("query", files[0].path, "--by-code").count == 3)
      // Most of these are no key slices.
      for slice in [0, 13, 14, 15, 29] {
        let originals = slice % 2 == 0 ? [] : ["--out", cluster.directory.path("found-\(slice)")]
        let first = try await cluster.lines(of: ["query", files[slice].path] + originals).first {
          $0["rank"] != nil
        }
        #expect(first?["image_id"]?.text == ids[slice])
        #expect(first?["slice"]?.number == Double(slice + 1))
        #expect(first?["file_name"]?.text == "\(slice)-1.dcm")
      }
      #expect(try await admin.ids("ls", "--files", "--patient", "ID-1") == ids)

      try await cluster.require(["sfmedir admin collection add research"])
      #expect(
        try await cluster.run(["admin", "collection", "move", "research", ids[0]]).status != 0)
      try await cluster.lines(of: ["admin", "collection", "move", "research"] + ids)
      try await admin.lines("rm", ids[7])
      #expect(try await cluster.get(ids[7], like: files[7].path).status == 66)
      try await cluster.require(["sfmedir get 1.2.1 --out study"])
      #expect(try SystemDisk().listDirectory(cluster.directory.path("study")).count == 29)
      for (path, id) in files where id != ids[7] {
        #expect(try contents(of: cluster.directory.path("study/\(id).dcm")) == contents(of: path))
      }
      #expect(try !cluster.log("mu-1").contains("does not match"))
    }
  }

  @Test func commandsCountEachFileOfASeries() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let files = try await upload(to: cluster, series: 1)
      for slave in ["scs-1", "scs-2"] { try await cluster.kill(slave) }
      try await cluster.waitForRun(["admin", "endangered", "--lost"], status: 1)
      let lost = try await cluster.run(["admin", "endangered", "--lost"]).lines
      #expect(lost.count == 2 && lost.last?["lost"]?.number == 30)
      let series = try #require(lost.first?["series_id"]?.text)
      #expect(try await cluster.require(["sfmedir ls \(series)"]).contains("ID-1"))
      #expect(
        try await cluster.run(["ls", "e" + String(series.dropFirst().reversed())]).status == 66)
      let listed = try await cluster.follow(["sfmedir ls --files"])
      #expect(listed.text.contains("the details of 30 files are missing"), "\(listed.text)")
      for slave in ["scs-1", "scs-2"] { try await cluster.restart(slave) }
      let steps = [
        ("rm \(files[3].id)", "1 file removed"), ("rm \(series)", "1 series, 29 files removed"),
        ("rm --undo \(series)", "1 series, 29 files restored"),
        ("admin collection add research", ""),
        ("admin collection move research \(series)", "1 series, 29 files moved"),
        ("rm --erase --wait \(series)", files[3].id), ("admin erasure list", "30 files"),
      ]
      for (command, expected) in steps {
        let text = try await cluster.require(["sfmedir \(command)"])
        #expect(expected.isEmpty || text.contains(expected), "\(command): \(text)")
      }
    }
  }

  @Test func anErasedSliceLeavesNoByteAndAnEarlierBackupKeepsTheOthers() async throws {
    try await TestCluster.run(slaves: 3) { cluster in
      let files = try await upload(to: cluster, series: 1)
      let (master, owner) = try (
        Thief(of: cluster.state("mcs-1"), in: cluster),
        Thief(of: cluster.state("mo-1"), in: cluster)
      )
      let id = try #require(FileID(hex: files[13].id))
      let salt = try await owner.records()[0].files[13].salt
      let before = try await master.shadows()
      try await cluster.require([
        "sfmedir admin backup --make-key safe.key",
        "sfmedir admin backup --out today.backup --to safe.key.pub",
        "sfmedir rm --erase --wait \(id)",
      ])
      var needles = [salt]
      for new in try await master.shadows() {
        let old = try #require(before.first { $0.prefix(32) == new.prefix(32) })
        let changed = old.indices.filter { old[$0] != new[$0] }
        try #require(changed.count > 1000 && changed.count < old.count / 20)
        needles += [changed[0], changed[changed.count - 64]].map { Array(old[$0...].prefix(32)) }
      }
      #expect(
        try needles.count(where: Haystack(folder: cluster.directory.path("dev")).contains) == 0)
      #expect(try await cluster.get(files[13].id, like: files[13].path).status == 66)
      #expect(try await cluster.get(files[12].id, like: files[12].path).isIdentical)
      let trial = try await cluster.follow([
        "sfmedir admin test-backup today.backup --key safe.key --kce-config dev/config/kce-1.toml"
      ])
      #expect(trial.status == 0 && trial.text.contains("29 of 29"), "\(trial.text)")
      try await loseMastersAndKeyStore(of: cluster)
      #expect(try await cluster.admin.ids("ls", "--files").count == 29)
      let why = try await cluster.require(["sfmedir admin why \(files[12].id) --verify"])
      #expect(why.contains(files[12].id) && why.contains("29 files"))
      try await cluster.require(["sfmedir status"])
    }
  }
}
