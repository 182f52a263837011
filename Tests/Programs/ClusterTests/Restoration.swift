import Base
import DevCluster
import Foundation
import ImageTestSupport
import Logging
import TestSupport
import Testing

/// The loss of machines, and the steps of the runbook `restore`.
extension TestCluster {
  static let voters = ["mcs-1", "mcs-2", "witness-1"]

  var sheet: String { directory.path("dev/secrets/recovery-sheet.txt") }

  /// The nodes that have a state folder.
  func nodes(_ prefix: String = "") throws -> [String] {
    try Runtime.disk.names(in: directory.path("dev/state")).filter { $0.hasPrefix(prefix) }.sorted()
  }

  /// Kills those of the nodes that run.
  func halt(_ nodes: [String]) async throws {
    let cluster = try DevCluster.load(
      DevFolder(directory.path("dev")), logger: Logger(label: "halt"))
    try await blocking {
      for node in nodes.compactMap({ try? cluster.node($0) }) {
        _ = try cluster.processes.kill(node)
      }
    }
  }

  /// Destroys the machines of these nodes.
  func lose(_ nodes: [String]) async throws {
    try await halt(nodes)
    for node in nodes { try Runtime.disk.removeTree(state(node)) }
    if nodes.contains("kce-1") { try Runtime.disk.remove(directory.path("dev/secrets/kce-1.seal")) }
  }

  /// Copies the data of a running slave, as a snapshot of its disk would.
  func copy(_ slave: String, to name: String) throws {
    try signal(slave, SIGSTOP)
    defer { try? signal(slave, SIGCONT) }
    try FileManager.default.copyItem(
      atPath: state(slave) + "/segments", toPath: directory.path(name))
  }

  /// Runs a cluster whose three slaves do not delay deletions.
  static func destroyingAtOnce(
    options: [String] = [], _ body: (TestCluster) async throws -> Void
  ) async throws {
    try await run(
      slaves: 3, options: options, preparing: { try $0.add("undo_days = 0", to: "scs") }, body)
  }

  /// Runs `restore` or `check`, by default with all slaves and the cluster's own sheet.
  func readArchive(
    _ command: String, _ options: [String] = [], from sources: [String]? = nil, key: String? = nil
  ) async throws -> Outcome {
    let folders = try sources ?? nodes("scs").map(state)
    return try await run([command] + folders + ["--key", key ?? sheet] + options)
  }

  /// Runs a section of a runbook beside the slaves' folders and the sheet.
  ///
  /// - Parameter time: Replaces the runbook's example for `--before`.
  @discardableResult
  func require(
    _ runbook: String, _ heading: String, before time: UInt64 = 0, master: String = "mcs-1"
  ) async throws -> String {
    let links = [
      "rm -rf slaves", "mkdir slaves", "ln -s \"$PWD\"/dev/state/scs-* slaves/",
      "cp '\(sheet)' recovery-sheet.txt",
    ]
    let commands = try Runbook(runbook).commands(heading).map {
      $0.replacing("2026-03-01T09:30:00Z", with: "\(time)")
    }
    return try await require(links + commands, master: master)
  }

  /// Restores the key store, the masters or both, and starts all daemons.
  func restore(keyStore: Bool, masters: Bool) async throws {
    try await halt((keyStore ? ["kce-1"] : []) + (masters ? Self.voters : []))
    if keyStore { try await require("restore", "Restore the key store") }
    if masters {
      try await require("restore", "Restore the masters")
      try await prepareOtherVoters()
    }
    try await up()
  }

  /// Gives the other voters empty logs, so that they join the restored master.
  func prepareOtherVoters(than master: String = "mcs-1") async throws {
    guard Runtime.disk.exists(directory.path("dev/config/mcs-2.toml")) else { return }
    for voter in try nodes().filter(Self.voters.contains) where voter != master {
      try clear(voter, except: ["identity", "audit"])
    }
    try await require("restore", "The other voters", master: master == "mcs-1" ? "mcs-2" : "mcs-1")
  }

  /// Repair and the daemons' own checks may raise further alarms after the first acknowledgement.
  func acknowledgeUntilHealthy(at caller: SourceLocation = #_sourceLocation) async throws {
    try await eventually(at: caller) {
      try await follow(["sfmedir admin acknowledge", "sfmedir status"]).status == 0
    }
  }

  /// The alarms that `sfmedir status` shows, as "node: action".
  func alarms() async throws -> [String] {
    try await run(["status", "--timeout", "3"]).lines.filter { $0["type"]?.text == "alarm" }.map {
      "\($0["node"]?.text ?? ""): \($0["action"]?.text ?? "")"
    }
  }

  /// Uploads a series of the patient ID-`number` from the folder `number`.
  @discardableResult
  func uploadSeries(_ number: Int, slices: Int = 2) async throws -> [String: String] {
    for (slice, file) in TestFiles.series(slices, number: number).enumerated() {
      try directory.write("\(number)/\(slice).dcm", file)
    }
    return try await upload(directory.path("\(number)"))
  }

  /// The digests of all files in an export. The order of a table's rows does not count.
  func digests(ofExport name: String) throws -> [String: String] {
    var digests: [String: String] = [:]
    for file in try FileManager.default.subpathsOfDirectory(atPath: directory.path(name)) {
      let path = directory.path("\(name)/\(file)")
      if Runtime.disk.isDirectory(path) { continue }
      let bytes = try contents(of: path)
      let rows = bytes.split(separator: 10).map { String(decoding: $0, as: UTF8.self) }
      digests[file] = file.hasSuffix(".csv") ? rows.sorted().joined() : sha256(bytes).hex
    }
    return digests
  }
}

extension TestCluster.Outcome {
  var summary: [String: JSONScalar] { lines.last { $0["type"]?.text == "summary" } ?? [:] }
  var problems: [[String: JSONScalar]] { lines.filter { $0["type"]?.text == "problem" } }
  var comment: Comment { "exit \(status): \(errors) \(lines)" }
}
