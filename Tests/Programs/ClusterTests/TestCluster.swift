import Base
import DevCluster
import Foundation
import Imaging
import TestSupport
import Testing

/// A complete cluster of real daemons on this machine, controlled through `sfmedir` like by a user.
final class TestCluster: Sendable {
  struct Outcome: Sendable {
    var status: Int32
    var lines: [[String: JSONScalar]]
    var errors: String

    init(_ ended: ProgramOutcome) {
      status = ended.status
      lines = String(decoding: ended.output, as: UTF8.self).split(separator: "\n").compactMap {
        JSONScalar.object(String($0))
      }
      errors = String(decoding: ended.errors, as: UTF8.self)
    }
  }

  /// An option that keeps the web server, which most tests do not need.
  static let withWeb = "--web"
  /// Options for tests that do not depend on replication. Such a cluster starts much faster.
  static let oneMaster = ["--masters", "1"]
  /// With the default of 200 ms, heartbeats take a sixth of a core in a debug build, and a busy
  /// machine causes elections. The chaos tests keep the default.
  static let electionTimeout = "election_milliseconds = 800\n"

  let directory: TemporaryDirectory
  /// Further environment variables for all programs of this cluster.
  let environment = Locked<[String: String]>(["SFMEDIR_SYNTHETIC": "1"])
  private let sfmedir: String
  private let arguments: [String]

  private init(slaves: Int, threshold: Int?, shadows: Int?, options: [String]) throws {
    directory = try TemporaryDirectory("cluster")
    sfmedir = try Self.program("sfmedir")
    var arguments = ["dev", "up", "--dir", directory.path("dev"), "--slaves", "\(slaves)"]
    if let threshold, let shadows {
      arguments += ["--threshold", "\(threshold)", "--shadows", "\(shadows)"]
    }
    arguments += ["--model", Self.modelPath] + options.filter { $0 != Self.withWeb }
    if !options.contains(Self.withWeb) { arguments.append("--no-web") }
    self.arguments = arguments
    try Runtime.disk.createDirectories(directory.path("dev/config"), mode: 0o755)
    // A fetch must prove that the slaves have the file.
    try add("cache_bytes = 0", to: "mu")
    try add(Self.electionTimeout, to: "mcs", "witness")
  }

  /// Gives all daemons of these roles a setting at the next ``up()``.
  func add(_ setting: String, to roles: String...) throws {
    for file in roles.map({ "dev/config/\($0).add.toml" }) {
      try directory.write(file, text: ((try? directory.text(file)) ?? "") + setting + "\n")
    }
  }

  /// Programs are next to the test bundle, unless SFMEDIR_BIN names another folder.
  static func program(_ name: String) throws -> String {
    try #require(
      ProcessInfo.processInfo.environment["SFMEDIR_BIN"] ?? productsFolder(),
      "the programs are not built: run 'swift build --build-tests' first")
      + "/" + name
  }

  /// Starts a cluster, runs the body, and always stops the cluster.
  static func run(
    slaves: Int, threshold: Int? = nil, shadows: Int? = nil, options: [String] = [],
    preparing prepare: (TestCluster) async throws -> Void = { _ in },
    _ body: (TestCluster) async throws -> Void
  ) async throws {
    let cluster = try TestCluster(
      slaves: slaves, threshold: threshold, shadows: shadows, options: options)
    let watchdog = try cluster.startWatchdog()
    defer { try? watchdog.write(contentsOf: Data("stopped\n".utf8)) }
    do {
      try await prepare(cluster)
      try await cluster.up()
      try await body(cluster)
    } catch {
      try? await cluster.down()
      throw error
    }
    try await cluster.down()
  }

  /// Daemons have sessions of their own, so they would outlive tests that are interrupted or crash.
  /// A shell stops them if the returned socket is closed without a line.
  private func startWatchdog() throws -> FileHandle {
    var ends: [Int32] = [0, 0]
    let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
    try #require(socketpair(AF_UNIX, type, 0, &ends) == 0)
    defer { close(ends[1]) }
    let shell = Process()
    shell.executableURL = URL(filePath: "/bin/sh")
    shell.arguments = [
      "-c", #"trap '' INT HUP TERM; read -r line || "$0" dev down --dir "$1""#, sfmedir,
      directory.path("dev"),
    ]
    shell.standardInput = FileHandle(fileDescriptor: ends[1])
    shell.standardOutput = FileHandle.nullDevice
    shell.standardError = FileHandle.nullDevice
    try shell.run()
    return FileHandle(fileDescriptor: ends[0], closeOnDealloc: true)
  }

  static var modelPath: String {
    URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().path + "/Models/default.safetensors"
  }

  func up() async throws {
    // Another cluster must not take the port of a daemon that a test has killed.
    for line in try await lines(of: arguments) {
      let port = line["address"]?.text?.split(separator: ":").last.flatMap { UInt16($0) }
      if let port { DevPorts.claim(port) }
    }
  }

  /// Stops all daemons; fails if one keeps running.
  func down() async throws { try await lines(of: ["dev", "down", "--dir", directory.path("dev")]) }

  func state(_ node: String) -> String { directory.path("dev/state/\(node)") }
  func log(_ node: String) throws -> String {
    try directory.text("dev/logs/\(node).log")
  }

  /// Runs `sfmedir`, or `sfmedir-learn` for its commands, with `--json` until it exits.
  @discardableResult
  func run(
    _ arguments: [String], environment: [String: String] = [:]
  ) async throws -> Outcome {
    var variables = self.environment.withLock { $0 }.merging(environment) { $1 }
    variables["SFMEDIR_CONFIG"] = directory.path("dev/cli.toml")
    variables["SFMEDIR_ENCODER"] = "none"
    if arguments.first == "check" { variables["XDG_CACHE_HOME"] = directory.path("cache") }
    let isLearning = ["campaign", "federation"].contains(arguments.first)
    let program = isLearning ? sfmedir + "-learn" : sfmedir
    return Outcome(
      try await runProgram(program, arguments + ["--json"], environment: variables))
  }

  /// Runs `sfmedir`, which must succeed.
  @discardableResult
  func lines(
    of arguments: [String], environment: [String: String] = [:]
  ) async throws -> [[String: JSONScalar]] {
    let outcome = try await run(arguments, environment: environment)
    let problems = outcome.lines.compactMap { ($0["problem"] ?? $0["error"])?.text }
    #expect(outcome.status == 0, "\(arguments): \(outcome.errors) \(problems)")
    return outcome.lines
  }

  /// Runs another program until it exits.
  func run(program: String, _ arguments: [String]) async throws -> Int32 {
    try await runProgram(Self.program(program), arguments).status
  }

  /// Runs commands of a runbook in the cluster's folder until one fails. Returns the exit status
  /// and all output.
  ///
  /// - Parameter master: the node that `mcs.toml` in the commands means; `witness` likewise.
  func follow(
    _ commands: [String], master: String = "mcs-1", witness: String = "witness-1"
  ) async throws -> (status: Int32, text: String) {
    var script = "set -e; cd '\(directory.path)'\n" + commands.joined(separator: "\n")
    for (file, node) in [("mcs", master), ("witness", witness), ("kce", "kce-1")] {
      script = script.replacingOccurrences(
        of: "/etc/sfmedir/\(file).toml", with: "dev/config/\(node).toml"
      ).replacingOccurrences(of: "/var/lib/sfmedir/\(file)/", with: "dev/state/\(node)/")
    }
    let programs = URL(fileURLWithPath: sfmedir).deletingLastPathComponent().path
    let ended = try await runProgram(
      "/bin/sh", ["-c", script],
      environment: [
        "PATH": "\(programs):/usr/bin:/bin", "SFMEDIR_CONFIG": directory.path("dev/cli.toml"),
        "SFMEDIR_ENCODER": "none", "XDG_CACHE_HOME": directory.path("cache"),
      ].merging(environment.withLock { $0 }) { $1 })
    return (ended.status, String(decoding: ended.output + ended.errors, as: UTF8.self))
  }

  /// Runs commands of a runbook, which must succeed. Returns all output.
  @discardableResult
  func require(
    _ commands: [String], master: String = "mcs-1", witness: String = "witness-1"
  ) async throws -> String {
    let (status, text) = try await follow(commands, master: master, witness: witness)
    try #require(status == 0, "\(commands): \(text)")
    return text
  }

  /// The address at which a node listens.
  func address(_ node: String) throws -> String {
    let lines = try directory.text("dev/config/\(node).toml").split(separator: "\n")
    let line = lines.first { $0.hasPrefix("listen") }
    return String(try #require(line?.split(separator: "\"").last))
  }

  /// Starts an additional daemon. The caller must end the process.
  func start(program: String, _ arguments: [String]) throws -> Process {
    let process = Process()
    process.executableURL = URL(fileURLWithPath: try Self.program(program))
    process.arguments = arguments
    process.environment = ProcessInfo.processInfo.environment
      .merging(environment.withLock { $0 }) { $1 }
    process.standardOutput = FileHandle.nullDevice
    process.standardError = FileHandle.nullDevice
    try process.run()
    return process
  }

  /// The master that leads.
  func leader() async throws -> String {
    let lines = try await run(["node", "list"]).lines
    return try #require(lines.last { $0["type"]?.text == "consensus" }?["leader"]?.text)
  }

  func kill(_ node: String) async throws {
    try await lines(of: ["dev", "down", "--dir", directory.path("dev"), "--kill", node])
  }

  func restart(_ node: String) async throws {
    try await lines(of: ["dev", "up", "--dir", directory.path("dev"), "--restart", node])
  }

  func signal(_ node: String, _ number: Int32) throws {
    let text = try directory.text("dev/run/\(node).json")
    let process = try #require(JSONScalar.object(text)?["pid"]?.number)
    #expect(Foundation.kill(pid_t(process), number) == 0)
  }

  /// Writes the files of `sfmedir dev phantom`, and returns their folder. In a debug build, one of
  /// the default size takes a tenth of a second.
  func phantoms(
    _ count: Int, seed: UInt64 = 1, side: Int = SafetyCheck.isFull ? Phantom.defaultSide : 64
  ) async throws -> String {
    for index in 0..<count {
      let (name, bytes) = Phantom.file(seed: seed, index: index, side: side)
      try directory.write("images-\(seed)/\(name)", bytes)
    }
    return directory.path("images-\(seed)")
  }

  func files(in folder: String) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: folder).sorted().map { "\(folder)/\($0)" }
  }

  /// Uploads the files and returns the id of each.
  func upload(_ folder: String) async throws -> [String: String] {
    var ids: [String: String] = [:]
    for line in try await lines(of: ["upload", folder]) {
      if let path = line["path"]?.text, let id = line["file_id"]?.text { ids[path] = id }
    }
    return ids
  }

  /// Returns the exit status, and whether the original is identical to the file.
  func get(_ id: String, like path: String) async throws -> (status: Int32, isIdentical: Bool) {
    let target = directory.path("got-\(UUID().uuidString)")
    let outcome = try await run(["get", id, "-o", target])
    guard outcome.status == 0 else { return (outcome.status, false) }
    let same =
      try Data(contentsOf: URL(fileURLWithPath: target))
      == Data(contentsOf: URL(fileURLWithPath: path))
    return (0, same)
  }
}

extension Process {
  /// The number of an ended process may already belong to a process of another test.
  func killIfRunning() {
    if isRunning { kill(processIdentifier, SIGKILL) }
  }
}

/// A value in a line of `--json`, as far as these tests need it.
enum JSONScalar: Sendable {
  case text(String)
  case number(Double)
  case texts([String])
  case other

  var text: String? { if case .text(let text) = self { text } else { nil } }
  var number: Double? { if case .number(let number) = self { number } else { nil } }
  var texts: [String]? { if case .texts(let texts) = self { texts } else { nil } }

  static func object(_ line: String) -> [String: JSONScalar]? {
    guard let any = try? JSONSerialization.jsonObject(with: Data(line.utf8)),
      let object = any as? [String: Any]
    else { return nil }
    return object.mapValues { value in
      if let text = value as? String { return .text(text) }
      if let number = value as? NSNumber { return .number(number.doubleValue) }
      if let texts = value as? [String] { return .texts(texts) }
      return .other
    }
  }
}
