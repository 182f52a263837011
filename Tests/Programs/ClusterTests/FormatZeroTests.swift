import Base
import Foundation
import TestScheduling
import TestSupport
import Testing

/// Data of archive format 0 move by an export (docs/operate/upgrade-from-format-0.md).
@Suite(.calls) struct FormatZeroTests {
  private static let golden =
    URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent().path + "/Golden"
  private static let export = golden + "/format-0/export"
  private static let guide = "upgrade-from-format-0.md"

  /// What must be equal in the listings of both versions.
  private struct Listed: Hashable {
    let name: String?
    let digest: String?
    let patient: String?
    let isWithheld: Bool?
    let labels: [String]

    init(_ line: JSONObject) {
      name = line.string("file_name")
      digest = line.string("file_sha256")
      patient = line.string("patient")
      isWithheld = line.bool("withheld")
      var members: [JSONObject.Member] = []
      if case .object(let object)? = line["labels"] { members = object.members }
      labels = members.filter { $0.key != "report" }.map { "\($0.key) \($0.value.text)" }.sorted()
    }
  }

  private func lines(_ text: String, of type: String) -> [JSONObject] {
    text.split(separator: "\n").compactMap { JSONObject(parsing: Array($0.utf8)) }
      .filter { $0.string("type") == type }
  }

  @Test func anImportHasTheSameFilesLabelsAndObjections() async throws {
    let listing = try String(contentsOfFile: Self.export + "/files.jsonl", encoding: .utf8)
    let old = lines(listing, of: "image").filter { $0.string("owner") == "mo-1" }.map(Listed.init)
    #expect(old.count == 9 && old.count { $0.isWithheld == true } == 3)
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      // The second run is that after an interruption.
      for _ in 1...2 {
        try await cluster.require(["sfmedir import '\(Self.export)'"])
        let new = lines(try await cluster.require(["sfmedir ls --files --json"]), of: "file")
        #expect(new.count == old.count && Set(new.map(Listed.init)) == Set(old))
        #expect(new.allSatisfy { $0.string("collection") == "default" })
      }
      try await cluster.require(["sfmedir export new --all"])
      let objections = try CSVReader(Array(cluster.directory.text("new/objections.csv").utf8))
      #expect(objections.dropFirst().map { $0.fields[0] } == ["GOLD-2", "GOLD-3", "GOLD-5"])
      let labels = try cluster.directory.text("new/labels.csv")
      #expect(labels.contains(",series,report,\"A lesion of 5 mm.\nNo effusion.\","))
      #expect(labels.contains(",file,finding,cyst,"))
      try await daemonsStartWithoutTheirAlarms(cluster)
    }
  }

  @Test func daemonsAndRestoresChangeNothingAndNameTheWay() async throws {
    let folder = try TemporaryDirectory("format-0")
    let archive = Self.golden + "/format-0/state.tar.gz"
    try #require(try await runProgram("/bin/tar", ["xzf", archive, "-C", folder.path]).status == 0)
    let before = try digests(below: folder.path("state"))
    func refuses(_ program: String, _ arguments: [String], with status: Int32) async throws {
      let ended = try await runProgram(TestCluster.program(program), arguments)
      let text = String(decoding: ended.errors, as: UTF8.self)
      #expect(ended.status == status && text.contains(Self.guide), "\(arguments): \(text)")
    }
    let programs = ["witness": "mcs", "gateway": "pacs"]
    for role in ["kce", "mcs", "witness", "scs", "mo", "mu", "web", "gateway"] {
      let name = "config/\(role)-1.toml"
      let config = try folder.write(
        name, text: folder.text(name).replacing("/format-0", with: folder.path))
      let options = ["--config", config] + (role == "witness" ? ["--witness"] : [])
      try await refuses("sfmedir-\(programs[role] ?? role)", options, with: 74)
    }
    for source in ["state/scs-1", "state/scs-1/segments", "config/scs-1.toml"] {
      let options = [folder.path(source), "--key", Self.golden + "/format-1/sheet.txt"]
      try await refuses("sfmedir", ["check"] + options, with: 65)
      try await refuses("sfmedir", ["restore", "--files", folder.path("out")] + options, with: 65)
    }
    #expect(try digests(below: folder.path("state")) == before)
  }

  /// Else a daemon that has lost this file would take its folder for one of format 0.
  private func daemonsStartWithoutTheirAlarms(_ cluster: TestCluster) async throws {
    try await cluster.require(["sfmedir status --wait 60"])
    for node in ["kce-1", "scs-1"] {
      try await cluster.kill(node)
      try Runtime.disk.remove(cluster.state(node) + "/audit/alarms")
      try await cluster.restart(node)
      #expect(try !cluster.log(node).contains("format 0"))
    }
  }

  private func digests(below root: String) throws -> [String: [UInt8]] {
    var digests: [String: [UInt8]] = [:]
    for path in try FileManager.default.subpathsOfDirectory(atPath: root) {
      let isFolder = Runtime.disk.isDirectory("\(root)/\(path)")
      digests[path] = isFolder ? [] : try Runtime.disk.digest(of: "\(root)/\(path)").digest
    }
    return digests
  }
}
