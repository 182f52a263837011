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

  @Test func aSeriesIsFoundListedSharedAndReturned() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let admin = cluster.admin
      let files = try await upload(to: cluster, series: 3)
      let status = try #require(try await cluster.lines(of: ["status"]).last)
      #expect(status["files"]?.number == 90 && status["shadows"]?.number == 9)
      let ids = files.map(\.id)
      #expect(try await admin.ids("query", files[0].path, "--by-code").count == 3)
      // Most of these are no key slices.
      for slice in [0, 13, 14, 15, 29] {
        let originals = slice % 2 == 0 ? [] : ["--out", cluster.directory.path("found-\(slice)")]
        let first = try await cluster.lines(of: ["query", files[slice].path] + originals).first {
          $0["rank"] != nil
        }
        #expect(first?["file_id"]?.text == ids[slice])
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
      try await cluster.eventually { try await cluster.run(["why", "--lost"]).status == 1 }
      let lost = try await cluster.run(["admin", "why", "--lost"]).lines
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
        ("rm --erase --wait \(series)", "(30 files)"), ("admin erasure", "30 files"),
      ]
      for (command, expected) in steps {
        let text = try await cluster.require(["sfmedir \(command)"])
        #expect(expected.isEmpty || text.contains(expected), "\(command): \(text)")
      }
    }
  }

  @Test func mastersThatAreRestoredToBeforeAnErasureRepeatItWithItsPurge() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let files = try await upload(to: cluster, series: 1)
      let salt = try await Thief(of: cluster.state("mo-1"), in: cluster).records()[0].files[13].salt
      func isKnown() throws -> Bool { try Haystack(folder: cluster.state("mcs-1")).contains(salt) }
      let before = Runtime.clock.wallMilliseconds()
      try await cluster.admin.lines("rm", "--erase", "--wait", files[13].id)
      #expect(try !isKnown())
      try await cluster.waitForErasures("waiting")

      try await cluster.halt(["mcs-1"])
      try cluster.clear("mcs-1")
      try await cluster.require("voter-stolen", "Restore the masters", before: before)
      try await cluster.restart("mcs-1")
      try await cluster.eventually { try !isKnown() }
      try await cluster.waitForErasures("waiting")
      #expect(try await cluster.get(files[13].id, like: files[13].path).status == 66)
      #expect(try await cluster.get(files[12].id, like: files[12].path).isIdentical)
      let why = try await cluster.require(["sfmedir admin why \(files[12].id) --verify"])
      #expect(why.contains("29 files"))
    }
  }
}

extension TestCluster {
  func waitForErasures(_ state: String) async throws {
    try await eventually {
      try await Set(admin.lines("erasure").compactMap { $0["state"]?.text }) == [state]
    }
  }
}
