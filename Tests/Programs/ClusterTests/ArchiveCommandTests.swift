import ImageTestSupport
import Imaging
import TestScheduling
import TestSupport
import Testing

/// The four levels, history, undo, and a site that leaves, as people use them.
@Suite(.calls, .serialized) struct ArchiveCommandTests {
  /// Starts a cluster beside the folders 1 and 2, with four slices of the patients ID-1 and ID-2.
  private func run(_ body: (TestCluster) async throws -> Void) async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      for number in 1...2 {
        for (slice, file) in TestFiles.series(4, number: number).enumerated() {
          try cluster.directory.write("\(number)/slice \(slice).dcm", file)
        }
      }
      try await body(cluster)
    }
  }

  @Test func commandsWorkAtTheFourLevels() async throws {
    try await run { cluster in
      try await anIdMeansExactlyItsLevel(cluster)
      try await labelNamesTheLevelThatHasChanged(cluster)
    }
  }

  private func anIdMeansExactlyItsLevel(_ cluster: TestCluster) async throws {
    try await cluster.require(["tar czf 2.tgz 2"])
    try await cluster.expect("upload 1 2.tgz", "2 patients, 2 studies, 2 series, 8 files")
    let row = try #require(try await cluster.lines(of: ["ls", "--patient", "ID-1"]).first)
    let ids = try ["patient_id", "study_id", "series_id", "file_id"].map {
      String(try #require(row[$0]?.text).prefix(12))
    }
    for (id, level) in zip(ids, ["patient", "study", "series", "file"]) {
      let files = level == "file" ? "1 file" : "4 files"
      try await cluster.expect("label \(id) at=\(level)", "labels of 1 \(level) changed")
      try await cluster.expect("ls \(id)", "at=\(level)", files)
      try await cluster.expect("get \(id) -o got-\(id)/", files)
      try await cluster.expect("export out-\(id) \(id)", files)
      try await cluster.expect("query \(id)", "ID-2")
      try await cluster.expect("lists \(level) --add \(id)", ids[3], "ID-1")
      try await cluster.expect("rm \(id)", "\(files) removed")
      try await cluster.expect("ls --removed \(id)", files)
      try await cluster.expect("rm --undo \(id)", "\(files) restored")
    }
    try await cluster.expect("upload 1 --label cohort=a", "4 already stored")
    try await cluster.expect("label \(ids[2]) cohort=a", "nothing has changed")
    try await cluster.expect("rm e00000000000", status: 66)
    let deletion = try await cluster.lines(of: ["lists", "file", "--delete"])
    try await cluster.expect("undo \(try #require(deletion.last?["command_id"]?.text)) --yes")
    try await cluster.expect("lists file", ids[3], "  title  note")
    try await cluster.expect("rm \(ids[3])")
    try await cluster.expect(
      "export out-\(ids[2]) \(ids[2])", "1 file besides this export", status: 74)
  }

  private func labelNamesTheLevelThatHasChanged(_ cluster: TestCluster) async throws {
    for number in 1...2 {
      let picture = Phantom.pngFile(seed: 1, index: number, side: 64)
      try cluster.directory.write("\(number).png", picture)
    }
    try await cluster.expect("upload 1.png 2.png")
    try await cluster.expect("label 1.png grade=4", "labels of 1 series changed")
    let table = try cluster.directory.write("grades.csv", text: "path,grade\n1.png,4\n2.png,3")
    try await cluster.expect("label --import \(table)", "1 series changed; 1 series unchanged")
    try await cluster.expect("label 1.png finding=cyst --box 1,1,4,4", "labels of 1 file changed")
  }

  @Test func oneUndoTakesBackAWrongTable() async throws {
    try await run { cluster in
      try await cluster.expect("upload 1 2 --label diagnosis=glioma")
      let table = try cluster.directory.write(
        "wrong.csv", text: "path,diagnosis\n1,normal\n2,normal")
      let lines = try await cluster.lines(of: ["label", "--import", table])
      let command = try #require(lines.last?["command_id"]?.text).prefix(12)
      try await cluster.expect("history \(command)", "glioma -> normal", "2 changes of 1 command")
      try await cluster.expect("undo \(command)", "glioma -> normal", "--yes", status: 64)
      try await cluster.expect("ls --label diagnosis=normal", "2 series")
      try await cluster.expect("label 2 diagnosis=cyst")
      try await cluster.expect(
        "undo \(command) --yes", "changed again", "1 change taken back", status: 1)
      try await cluster.expect("ls", "diagnosis=glioma", "diagnosis=cyst")

      try await cluster.expect("export out --label diagnosis")
      try await cluster.expect("admin study withhold --patient ID-2")
      try await cluster.expect("export out --label diagnosis", "earlier export", status: 1)
      try await cluster.expect("rm --patient ID-1")
      try await cluster.expect("undo --since 1h --yes", "never ends an objection")
      try await cluster.expect("ls --label diagnosis=glioma", "8 files", "(withheld)")
    }
  }

  @Test func aSiteLeavesAndAnotherClusterTakesItsExport() async throws {
    try await run { old in
      let pictures = try old.files(in: await old.phantoms(6)).filter { $0.hasSuffix(".png") }
      let first = try #require(try await old.upload(old.directory.path("1")).values.first)
      let unnamed = try #require(try await old.upload(pictures[2]).values.first)
      for command in [
        "upload 2 \(pictures[1]) --label grade=4",
        "upload \(pictures[0]) --label patient=P --label study=S",
        "label \(pictures[1]) --level study patient=P",
        "label \(pictures[1]) --level patient smoker=no",
        "label 1 diagnosis=C71 diagnosis=C70 diagnosis_source=pathology 'note= =a,\"b\" '",
        "label \(first) --level study diagnosis=overridden report=text",
        "label \(first) finding=nodule finding=mass --frame 1 --box 1,2,3,4",
        "lists teaching --add \(first) --add \(unnamed) --note ring",
        "findings ring --text enhancement", "findings sternotomy --delete",
        "admin study withhold \(unnamed) --patient ID-2", "label --export sheet.csv",
      ] { try await old.expect(command) }
      try await old.expect("admin study withhold --patient LATER", status: 66)
      try await old.expect("label --import sheet.csv", "nothing has changed")
      let counts = "4 patients, 5 studies, 5 series, 11 files"
      try await old.expect("export out --all", counts, "5 files of withheld")
      try await old.require([
        "grep overridden out/labels.csv", "grep LATER out/objections.csv",
        "grep ring out/lists.csv",
      ])
      let out = old.directory.path("out")
      try await run { new in
        try await new.expect("import \(out)", "11 stored")
        try await new.expect("import \(out)", "11 already stored")
        try await new.expect("export out --all", counts, "5 files of withheld")
        try await new.require(
          ["labels", "objections", "lists", "findings"].map {
            "diff out/\($0).csv \(out)/\($0).csv"
          })
        try await new.expect("ls --files", "slice 3.dcm")
        try await new.expect("findings ring --text halo")
        try await new.expect("import \(out)", status: 1)
        try await new.expect("findings ring", "halo")
        try await new.expect("label 2 grade=1")
        try await new.expect("label --import \(out)/manifest.csv", "labels of 1 series changed")
      }
    }
  }
}

extension TestCluster {
  /// Runs `sfmedir` without a terminal, and expects its exit status and parts of its text.
  fileprivate func expect(
    _ command: String, _ parts: String..., status: Int32 = 0,
    sourceLocation: SourceLocation = #_sourceLocation
  ) async throws {
    let ended = try await follow(["sfmedir \(command) </dev/null"])
    let missing = parts.filter { !ended.text.contains($0) }
    #expect(
      ended.status == status && missing.isEmpty, "\(command): \(ended.text)",
      sourceLocation: sourceLocation)
  }
}
