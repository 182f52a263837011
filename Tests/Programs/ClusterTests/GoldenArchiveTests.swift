import Base
import Foundation
import SQLite
import TestScheduling
import TestSupport
import Testing

/// Every version must read the archives of all formats (docs/reference/compatibility.md).
@Suite(.calls) struct GoldenArchiveTests {
  struct Golden: CustomTestStringConvertible {
    let format: Int
    let fileCount: Double
    let digest: String

    var testDescription: String { "format \(format)" }
    var path: String {
      (0..<3).reduce(#filePath) { path, _ in path.parentFolder } + "/Golden/format-\(format)"
    }
  }

  private static let archives = [
    Golden(
      format: 1, fileCount: 18,
      digest: "1278ba1c16658774e1863eef0faf84bec5b6683382af97a4561f8091cd9abea4"),
    Golden(
      format: 2, fileCount: 20,
      digest: "b408562ffa7c57b8880d2ba065e812b609a73da26cd905cc626a7ffbb3d9a95c"),
  ]
  private static let slaves = ["scs-1", "scs-2", "scs-3", "scs-4"]

  private let folder: TemporaryDirectory

  init() throws { folder = try TemporaryDirectory("golden") }

  /// If this test fails, restore the archive from git. Never change the digest.
  @Test(arguments: archives) func noByteHasChanged(of golden: Golden) throws {
    let lines = try digests(below: golden.path).map { "\($0.digest)  \($0.path)\n" }
    #expect(sha256(Array(lines.joined().utf8)).hex == golden.digest)
  }

  @Test(arguments: archives, ["no slave"] + slaves)
  func aRestoreWritesTheOriginalsAndTheTables(of golden: Golden, without lost: String) async throws
  {
    let outcome = try await run("restore", golden, ["--files", folder.path("out")], without: lost)
    #expect(outcome.status == 0, outcome.comment)
    let written = try digests(below: folder.path("out")).filter { !$0.path.hasSuffix(".csv") }
    let originals = try String(
      contentsOfFile: golden.path + "/expected/SHA256SUMS", encoding: .utf8)
    #expect(
      written.map { "\($0.digest)  \($0.path)" }.sorted()
        == originals.split(separator: "\n").map(String.init))

    let tables = try digests(below: golden.path + "/expected").filter { $0.path.hasSuffix(".csv") }
    #expect(tables.count >= 8)
    for (table, _) in tables {
      let expected = try rows(of: "\(golden.path)/expected/\(table)")
      // A later version may append columns.
      let found = try rows(of: folder.path("out/\(table)"))
        .map { Array($0.prefix(expected[0].count)) }
      #expect(found.first == expected.first, "the columns of \(table)")
      #expect(found.count == expected.count && Set(found) == Set(expected), "\(table)")
      if table.hasSuffix("/lists.csv") { #expect(found == expected, "the order of a list counts") }
    }
  }

  @Test(arguments: archives, ["no slave", "scs-2"])
  func aCheckOpensAllFilesAndFindsNoDamage(in golden: Golden, without lost: String) async throws {
    let outcome = try await run("check", golden, [], without: lost)
    #expect(outcome.status == 0 && outcome.problems.isEmpty, outcome.comment)
    #expect(outcome.summary["files"]?.number == golden.fileCount)
  }

  @Test(arguments: archives)
  func aRestoreWritesAKeyStoreAndTheStateOfAMaster(from golden: Golden) async throws {
    let keyControl = try configuration(of: "kce-1", "seal_key_file = \"\(folder.path("seal"))\"")
    let master = try configuration(of: "mcs-1", "key_control = \"127.0.0.1:1\"")
    let outcome = try await run("restore", golden, ["--kce", keyControl, "--master", master])
    #expect(outcome.status == 0 && outcome.problems.isEmpty, outcome.comment)
    #expect(outcome.summary["files"]?.number == golden.fileCount)
    #expect(Runtime.disk.exists(folder.path("mcs-1/state.sqlite")))
    let checked = try await runProgram(
      TestCluster.program("sfmedir-kce"), ["--config", keyControl, "--check"])
    #expect(checked.status == 0, "\(String(decoding: checked.errors, as: UTF8.self))")
  }

  @Test func malformedInputGetsTheDocumentedExitCode() async throws {
    let golden = Self.archives[0]
    let malformed = try folder.write("malformed.toml", text: "cluster = ")
    for options in [["--kce", malformed], ["--master", malformed]] {
      let outcome = try await run("restore", golden, options)
      #expect(outcome.status == 78, outcome.comment)
    }
    let ofSlave = try await run("check", golden, [malformed])
    #expect(ofSlave.status == 78, ofSlave.comment)
    let scan = try folder.write("sheet.pdf", text: String(repeating: "x", count: 20_000))
    let ofSheet = try await run("check", golden, ["--key", scan])
    #expect(ofSheet.status == 65, ofSheet.comment)
  }

  @Test func aRestoreRebuildsAStateThatTheMasterRefuses() async throws {
    try await TestCluster.run(slaves: 3, options: TestCluster.oneMaster) { cluster in
      let ids = try await cluster.uploadSeries(1)
      try await cluster.require(["sfmedir label 1 diagnosis=benign", "sfmedir export before --all"])
      try await cluster.kill("mcs-1")
      let state = try Database(path: cluster.state("mcs-1") + "/state.sqlite")
      try state.execute("UPDATE meta SET value = value + 1 WHERE key = 'format_version'")
      state.close()
      let refusal = try await cluster.follow(["sfmedir-mcs --config /etc/sfmedir/mcs.toml"])
      #expect(refusal.status == 74, "\(refusal.text)")
      #expect(refusal.text.contains("install that version again"), "\(refusal.text)")

      try await cluster.restore(keyStore: false, masters: true)
      try await cluster.require(["sfmedir export after --all"])
      let after = try cluster.digests(ofExport: "after")
      #expect(try after == cluster.digests(ofExport: "before") && after.count == ids.count + 5)
      // The rebuilt state accepts changes.
      try await cluster.require(["sfmedir label 1 diagnosis=glioma"])
    }
  }

  private func run(
    _ command: String, _ golden: Golden, _ options: [String], without lost: String = ""
  ) async throws -> TestCluster.Outcome {
    let sources = Self.slaves.filter { $0 != lost }.map { "\(golden.path)/slaves/\($0)" }
    let arguments = [command] + sources + ["--key", golden.path + "/sheet.txt", "--json"]
    return TestCluster.Outcome(
      try await runProgram(
        TestCluster.program("sfmedir"), arguments + options,
        environment: ["XDG_CACHE_HOME": folder.path("cache")]))
  }

  /// Writes the configuration of a daemon with one further setting, and returns its path.
  private func configuration(of node: String, _ setting: String) throws -> String {
    try folder.write(
      "\(node).toml",
      text: """
        cluster = "dev"
        node = "\(node)"
        listen = "127.0.0.1:1"
        state_directory = "\(folder.path(node))"
        \(setting)
        """)
  }

  /// The SHA-256 of each file below a folder, in the order of the paths.
  private func digests(below root: String) throws -> [(path: String, digest: String)] {
    try FileManager.default.subpathsOfDirectory(atPath: root).sorted()
      .filter { !Runtime.disk.isDirectory("\(root)/\($0)") }
      .map { (path: $0, digest: try Runtime.disk.digest(of: "\(root)/\($0)").digest.hex) }
  }

  private func rows(of path: String) throws -> [[String]] {
    try CSVReader(contents(of: path)).map(\.fields)
  }
}
