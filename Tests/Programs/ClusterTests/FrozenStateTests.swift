import Base
import Foundation
import SQLite
import TestScheduling
import TestSupport
import Testing

/// Every version must open the state folders of each earlier format (Tests/Golden/README.md).
///
/// The daemons' addresses are part of the state, so only one such cluster can run at a time.
@Suite(.calls, .serialized) struct FrozenStateTests {
  /// If this test fails, restore the folder from git. Never change the digest.
  @Test(arguments: [
    (1, "c259ceba4bbe15767ddfe656a7e3afbd997bd3825b3bfe029dc0c3848834d29b"),
    (2, "426978839d60d05b9a9fad12125397e55b1be73470007c6dc7d9562dc4a5fdc8"),
  ])
  func noByteOfTheFrozenStateHasChanged(format: Int, digest: String) throws {
    let path = try FrozenState(format: format).folder + "/state.tar.gz"
    #expect(try Runtime.disk.digest(of: path).digest.hex == digest)
  }

  @Test func aClusterOfFormat1OpensWholeAndIsUpgradedThroughKills() async throws {
    let frozen = try FrozenState(format: 1)
    try await TestCluster.run(slaves: 4, preparing: frozen.unpack) { cluster in
      var others = try frozen.startMembers(["kce-2", "north-mo-9"], in: cluster)
      defer { for process in others { process.killIfRunning() } }
      try await frozen.expectAnswers(in: cluster, except: [])
      try await frozen.expectExport(from: cluster)
      let refused = try await cluster.run(["admin", "upgrade"])
      #expect(refused.status == 69, refused.comment)
      #expect(refused.errors.contains("gateway-1 (silent), north/mu-9 (silent)"), refused.comment)

      others += try frozen.startMembers(["north-mu-9", "gateway-1"], in: cluster)
      try await cluster.eventually {
        try await cluster.follow(["sfmedir status"]).text.contains("finished: run 'sfmedir admin")
      }
      try await frozen.expectNorthAndToken(in: cluster)
      let early = try await cluster.run(["admin", "study", "withhold", "--patient", "GOLD-3"])
      #expect(early.status != 0 && early.comment.rawValue.contains("admin upgrade"), early.comment)

      try await cluster.killAllAndRestart()
      #expect(try await cluster.level() == 1)
      try await cluster.eventually {
        try await cluster.run(["admin", "upgrade"]).status == 0
      }
      try await cluster.killAllAndRestart()
      #expect(try await cluster.level() == 3)
      try await frozen.expectSpooledObject(in: cluster)
      try await cluster.uploadSeries(1)
      // The owner is writing the objects with outdated pseudonymised forms anew.
      try await frozen.expectAnswers(
        in: cluster, except: ["quotas", "sealed_bytes", "collection", "collections"])
      try await cluster.eventually {
        try await cluster.lines(of: ["ls", "--collection", "research"])
          .contains { $0["patient"]?.text == "GOLD-3" }
      }
      try await cluster.eventually { try await cluster.differingTables() == [] }

      // Blocks of both formats rebuild the masters, at the level that they had.
      try await cluster.restore(keyStore: false, masters: true)
      #expect(try await cluster.level() == 3)
      try await frozen.expectExport(from: cluster)
    }
  }

  @Test func aClusterOfFormat2OpensWhole() async throws {
    let frozen = try FrozenState(format: 2)
    try await TestCluster.run(slaves: 4, preparing: frozen.unpack) { cluster in
      var others = try frozen.startMembers(["kce-2", "north-mo-9", "north-mu-9"], in: cluster)
      defer { for process in others { process.killIfRunning() } }
      try await frozen.expectAnswers(in: cluster, except: [])
      try await frozen.expectExport(from: cluster)
      others += try frozen.startMembers(["gateway-1"], in: cluster)
      try await frozen.expectSpooledObject(in: cluster)
      try await frozen.expectNorthAndToken(in: cluster)
      #expect(try await cluster.level() == 2)
      try await cluster.eventually {
        try await cluster.run(["admin", "upgrade"]).status == 0
      }
      #expect(try await cluster.level() == 3)
      try await cluster.eventually { try await cluster.differingTables() == [] }
    }
  }
}

/// The folders that the programs of one format left, and what these programs answered last.
private struct FrozenState {
  static let repository = (0..<4).reduce(#filePath) { path, _ in path.parentFolder }

  let folder: String
  private let token: String
  private let seconds: Double

  init(format: Int) throws {
    folder = Self.repository + "/Tests/Golden/state-\(format)"
    let facts = JSONScalar.object(
      try String(contentsOfFile: folder + "/expected/facts.json", encoding: .utf8))
    token = try #require(facts?["token"]?.text)
    seconds = try #require(facts?["seconds"]?.number)
  }

  /// The names of the recorded files with this ending.
  private func names(in part: String, ending: String) throws -> [String] {
    let names = try Runtime.disk.names(in: "\(folder)/\(part)").filter { $0.hasSuffix(ending) }
    try #require(names.count >= 4)
    return names.sorted().map { String($0.dropLast(ending.count)) }
  }

  /// Unpacks the folders, and sets the programs' clocks to the time at which the certificates in
  /// them were valid.
  func unpack(into cluster: TestCluster) async throws {
    let dev = cluster.directory.path("dev")
    try await cluster.require([
      "tar --no-same-owner -xzf '\(folder)/state.tar.gz'", "rm dev/config/mu.add.toml",
      "sed -i 's|@FOLDER@|\(dev)|; s|@MODEL@|\(TestCluster.modelPath)|' dev/*/*.toml dev/*.json",
      "cc -shared -fPIC -o clock.so '\(Self.repository)/cluster/lab/alerts/past_clock.c'",
    ])
    let shift = Int(seconds + 60 - Date().timeIntervalSince1970)
    let file = try cluster.directory.write("clock", withUnsafeBytes(of: shift) { Array($0) })
    let library = cluster.directory.path("clock.so")
    cluster.environment.withLock {
      $0.merge(["LD_PRELOAD": library, "CLOCK_SHIFT_FILE": file]) { $1 }
    }
  }

  /// Starts daemons that `dev up` does not manage.
  func startMembers(_ names: [String], in cluster: TestCluster) throws -> [Process] {
    try names.map { name in
      let role = name.split(separator: "-").dropLast().last.map(String.init) ?? ""
      return try cluster.start(
        program: "sfmedir-" + (role == "gateway" ? "pacs" : role),
        ["--config", cluster.directory.path("dev/members/\(name).toml")])
    }
  }

  /// Expects each recorded line again. A later version may add lines and keys.
  ///
  /// - Parameter changed: the names of answers, and keys of files, that may differ.
  func expectAnswers(in cluster: TestCluster, except changed: [String]) async throws {
    for name in try names(in: "expected", ending: ".jsonl") where !changed.contains(name) {
      let recorded = try String(contentsOfFile: "\(folder)/expected/\(name).jsonl", encoding: .utf8)
        .split(separator: "\n")
      let found = try await cluster.follow(["\(recorded[0]) --json 2>/dev/null"]).text
      let lines = try Self.objects(found.split(separator: "\n"))
      let missing = try Self.objects(recorded.dropFirst()).filter { old in
        // The daemons that `dev up` does not manage need not run.
        let node = old["node"] ?? ""
        guard !["summary", "problem"].contains(old["type"]),
          !["/north/", "gateway"].contains(where: node.contains)
        else { return false }
        // The first release had no words for some methods, and repeated their names.
        let same = old.filter { $0.key != "action" || old["method"] != "sfmedir.v1." + $0.value }
          .filter { name != "files" || !changed.contains($0.key) }
        return !lines.contains { new in same.allSatisfy { new[$0.key] == $0.value } }
      }
      // The first line is the command, and only these answers have no summary.
      let least = ["patients", "holds"].contains(name) ? 2 : 3
      #expect(recorded.count >= least && missing.isEmpty, "\(name) lacks \(missing.prefix(2))")
    }
  }

  func expectSpooledObject(in cluster: TestCluster) async throws {
    try await cluster.eventually {
      try await cluster.lines(of: ["ls"]).contains { $0["patient"]?.text == "GOLD-7" }
    }
  }

  /// Expects the other site's file, and a valid token.
  func expectNorthAndToken(in cluster: TestCluster) async throws {
    let north = cluster.directory.path("dev/members/north-nora.toml")
    #expect(try await cluster.run(["ls", "--config", north]).summary["files"]?.number == 1)
    try await cluster.require([
      "curl -sSf --noproxy '*' -H 'Authorization: Bearer \(token)' http://127.0.0.1:17398/api/cases"
    ])
  }

  /// Reads lines of JSON, with each value as text.
  private static func objects(_ lines: some Sequence<Substring>) throws -> [[String: String]] {
    try lines.map { line in
      let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return try #require(object).mapValues { value in
        try value as? String
          ?? String(
            decoding: JSONSerialization.data(withJSONObject: [value], options: .sortedKeys),
            as: UTF8.self)
      }
    }
  }

  /// Expects all originals, and all rows of the tables.
  func expectExport(from cluster: TestCluster) async throws {
    try await cluster.require([
      "rm -rf main", "sfmedir export main --all",
      "sha256sum --quiet --check '\(folder)/expected/SHA256SUMS'",
    ])
    for table in try names(in: "expected/main", ending: ".csv").map({ $0 + ".csv" }) {
      let expected = try CSVReader(contents(of: "\(folder)/expected/main/\(table)"))
        .map(\.fields)
      let found = try CSVReader(contents(of: cluster.directory.path("main/\(table)")))
        .map { Array($0.fields.prefix(expected[0].count)) }
      #expect(Set(expected).subtracting(found) == [], "\(table)")
    }
  }
}

extension TestCluster {
  fileprivate func level() async throws -> Double? {
    try await run(["status"]).lines.last?["level"]?.number
  }

  fileprivate func killAllAndRestart() async throws {
    try await halt(nodes().filter { $0 != "operator-1" })
    try await up()
  }

  /// The replicated tables in which the two masters differ. Their hashes cover only the log.
  fileprivate func differingTables() async throws -> [String] {
    try await blocking { [self] in
      let database = try Database(path: state("mcs-1") + "/state.sqlite")
      try database.query("ATTACH ? AS other", [.text(state("mcs-2") + "/state.sqlite")])
      let tables = try database.all("SELECT name FROM sqlite_schema WHERE type = 'table'", []) {
        $0.text(0)
      }
      return try tables.filter { table in
        let local = ["outbox", "block_checksums", "replaced_files", "replaced_count"]
        guard !local.contains(table) else { return false }
        let both = [("main", "other"), ("other", "main")].map {
          "SELECT * FROM (SELECT * FROM \($0).\(table) EXCEPT SELECT * FROM \($1).\(table))"
        }
        return try database.first(both.joined(separator: " UNION ALL "), []) { _ in true } ?? false
      }
    }
  }
}
