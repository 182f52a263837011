import Base
import DaemonSupport
import Enrollment
import Foundation
import Logging
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct ConfigurationTests {
  private let text = """
    cluster = "hospital"     # a comment
    node = "mcs-1"
    listen = "127.0.0.1:7401"
    state_directory = "/var/lib/sfmedir"
    key_control = "kce.example:7400"
    log_level = "debug"

    [[slaves]]
    node = "scs-1"
    address = "10.0.0.1:7402"
    [[slaves]]
    node = "scs-2"
    address = "10.0.0.2:7402"
    """

  private func failure(_ body: () throws -> Void) -> String {
    do {
      try body()
      return "no error"
    } catch {
      return "\(error)"
    }
  }

  private func load(_ text: String) throws -> CommonConfiguration {
    let file = try ConfigurationFile(path: "/etc/c.toml", text: text)
    let common = try CommonConfiguration(file)
    for slave in try file.tables("slaves") {
      _ = try slave.name("node")
      _ = try slave.address("address")
    }
    try file.finish()
    return common
  }

  @Test func allSettingsAreRead() throws {
    let common = try load(text)
    #expect(
      common
        == CommonConfiguration(
          cluster: "hospital", node: "mcs-1", listen: Address(host: "127.0.0.1", port: 7401),
          stateDirectory: "/var/lib/sfmedir", keyControl: Address(host: "kce.example", port: 7400),
          logLevel: .debug, shutdownGraceSeconds: 20))
    let slaves = try ConfigurationFile(path: "c", text: text).tables("slaves")
    #expect(try slaves.map { try $0.string("node") } == ["scs-1", "scs-2"])
  }

  @Test func aCredentialReplacesTheConfiguredJoinFile() throws {
    let folder = try TemporaryDirectory()
    let named = text.replacing("log_level", with: "join_file = \"/f\"\nlog_level")
    func joinFile() throws -> String? {
      let file = try ConfigurationFile(path: "/etc/c.toml", text: named)
      return try CommonConfiguration(file, credentials: ServiceCredentials(folder: folder.path))
        .joinFile
    }
    #expect(try joinFile() == "/f")
    let credential = try folder.write("join-file", [1])
    #expect(try joinFile() == credential)
  }

  @Test func unknownKeysAreNamed() throws {
    #expect(
      failure { _ = try load("clusters = \"x\"\n" + text) }
        == "/etc/c.toml:1: there is no setting 'clusters'")
    #expect(
      failure { _ = try load(text + "\nadress = \"x:1\"") }
        == "/etc/c.toml:14: there is no setting 'slaves[1].adress'")
    #expect(
      failure { _ = try load(text + "\n[extra]\na = 1") }
        == "/etc/c.toml:14: there is no setting 'extra'")
  }

  @Test func missingKeysAreNamed() throws {
    #expect(
      failure { _ = try load(text.replacing("node = \"mcs-1\"", with: "")) }
        == "/etc/c.toml: the key 'node' is missing")
    #expect(
      failure { _ = try load(text.replacing("address = \"10.0.0.2:7402\"", with: "")) }
        == "/etc/c.toml: the key 'slaves[1].address' is missing")
  }

  @Test func wrongTypesAndValuesAreNamed() throws {
    let cases: [(String, String, String)] = [
      ("\"hospital\"", "7", "/etc/c.toml:1: 'cluster' must be a text in quotes, not an integer"),
      (
        "\"hospital\"", "\"Big Hospital\"",
        "/etc/c.toml:1: 'cluster' is 'Big Hospital'; a name is 1 to 63 of a-z, 0-9 and hyphens, "
          + "no hyphen at its ends"
      ),
      (
        "127.0.0.1:7401", "127.0.0.1",
        "/etc/c.toml:3: 'listen' is '127.0.0.1', which is not \"host:port\""
      ),
      (
        "127.0.0.1:7401", "127.0.0.1:74010",
        "/etc/c.toml:3: 'listen' is '127.0.0.1:74010', which is not \"host:port\""
      ),
      (
        "/var/lib", "var/lib",
        "/etc/c.toml:4: 'state_directory' is 'var/lib/sfmedir'; the path must begin with /"
      ),
      (
        "\"debug\"", "\"loud\"",
        "/etc/c.toml:6: 'log_level' is 'loud'; allowed is one of trace, debug, info, notice, "
          + "warning, error, critical"
      ),
      (
        "log_level = \"debug\"", "shutdown_grace_seconds = 900",
        "/etc/c.toml:6: 'shutdown_grace_seconds' is 900; allowed is 0 to 80"
      ),
      (
        "log_level = \"debug\"", "shutdown_grace_seconds = 1.5",
        "/etc/c.toml:6: 'shutdown_grace_seconds' must be an integer, not a number with a point"
      ),
    ]
    for (old, new, expected) in cases {
      #expect(failure { _ = try load(text.replacing(old, with: new)) } == expected)
    }
    let file = try ConfigurationFile(path: "c", text: "slaves = 3\nflag = \"yes\"")
    #expect(
      failure { _ = try file.tables("slaves") }
        == "c:1: 'slaves' must be a list of tables, [[slaves]], not an integer")
    #expect(
      failure { _ = try file.boolean("flag") } == "c:2: 'flag' must be true or false, not a text")
  }

  private static func name(_ role: Role) -> String { role == .gateway ? "pacs" : role.rawValue }

  private static func example(_ role: Role) -> String {
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent()
    return root.appendingPathComponent("cluster/config/\(name(role)).toml").path
  }

  /// The daemon must be able to remove its join file. A systemd unit with
  /// StateDirectory=sfmedir/ROLE and ProtectSystem=strict allows that in this folder only.
  @Test(arguments: Role.daemons.filter { $0 != .keyControl })
  func examplesHaveJoinFilesInTheStateFolder(_ role: Role) throws {
    let common = try CommonConfiguration(ConfigurationFile(path: Self.example(role)))
    #expect(common.stateDirectory == "/var/lib/sfmedir/\(Self.name(role))")
    #expect(common.joinFile?.parentFolder == common.stateDirectory)
  }

  /// Examples have defaults as comments. Three short ones refer to others.
  @Test(arguments: Role.daemons.filter { ![.witness, .coordinator, .participant].contains($0) })
  func theExamplesShowTheDefaults(
    _ role: Role
  ) throws {
    let example = try String(contentsOfFile: Self.example(role), encoding: .utf8)
    let lines = example.split(separator: "\n").map(String.init)
    let start = try #require(lines.firstIndex(of: "#[metrics]"))
    // "#key = value" is a default, "# Text" is an explanation.
    let shown = lines[start...].filter { $0.hasPrefix("#") && !$0.hasPrefix("# ") }
    let uncommented = shown.map { String($0.dropFirst()) }.joined(separator: "\n")
    let common = try load(text + "\n" + uncommented)
    #expect(common.metrics == Address(host: "127.0.0.1", port: 9464))
    #expect(shown.count == 7)
    var audit = common.audit
    #expect(audit.syslogSocket.take() == "/var/spool/sfmedir-audit/socket")
    #expect(try audit == load(text).audit)
  }

  @Test func mistakesInTheTablesAreNamed() throws {
    let cases: [(String, String)] = [
      (
        "[metrics]\ncertificate = \"/x\"",
        "/etc/c.toml:15: there is no setting 'metrics.certificate'"
      ),
      (
        "[audit]\nretention_days = 0",
        "/etc/c.toml:15: 'audit.retention_days' is 0; allowed is 1 to 36525"
      ),
      (
        "[audit]\nretention_days = \"two\"",
        "/etc/c.toml:15: 'audit.retention_days' must be an integer, not a text"
      ),
    ]
    for (added, expected) in cases {
      #expect(failure { _ = try load(text + "\n" + added) } == expected)
    }
    #expect(
      failure { _ = try load("audit = 3\n" + text) }
        == "/etc/c.toml:1: 'audit' must be a table, [audit], not an integer")
  }

  @Test func syntaxErrorsNameTheLine() throws {
    let found = failure { _ = try load("cluster = \"a\"\nnode = = 3\n") }
    #expect(found.hasPrefix("/etc/c.toml:2:"), "\(found)")
    #expect(failure { _ = try load("a = 1\na = 2") }.hasPrefix("/etc/c.toml:2:"))
    for header in [
      "[[", "[[[a]]]", "[[=", "[[ ]]", "[", "[]", "[[.a]]", "[[\r\na]]", "[[\u{301}a]]",
    ] {
      #expect(
        failure { _ = try load("a = 1\n  \(header)\n") }.hasPrefix("/etc/c.toml:2:"), "\(header)")
    }
  }

  @Test func aFolderMayBeginWithACombiningMark() throws {
    let path = "/\u{301}var"
    #expect(try load(text.replacing("/var/lib/sfmedir", with: path)).stateDirectory == path)
  }

  @Test func unreadableFilesAreNamed() throws {
    let folder = try TemporaryDirectory()
    let missing = folder.path("none.toml")
    #expect(
      failure { _ = try ConfigurationFile(path: missing) }
        == "cannot read the configuration \(missing): it does not exist")
    #expect(
      failure { _ = try ConfigurationFile(path: folder.path) }
        == "cannot read the configuration \(folder.path): it is not a regular file")
    // The parser would ignore everything after the zero byte.
    let zero = try folder.write("zero.toml", text: "a = 1\n\0b = 2")
    #expect(
      failure { _ = try ConfigurationFile(path: zero) }
        == "cannot read the configuration \(zero): it is not UTF-8 text")
    let large = try folder.write("large.toml", [UInt8](repeating: 10, count: 2 << 20))
    #expect(
      failure { _ = try ConfigurationFile(path: large) }
        == "cannot read the configuration \(large): it has more than 1048576 bytes")
  }

  @Test func hostileBytesAreErrors() throws {
    let entropy = SeededEntropy.announced()
    let valid = Array(text.utf8)
    for _ in 0..<20_000 {
      var bytes = valid
      for _ in 0...entropy.uniform(below: 4) {
        bytes[Int(entropy.uniform(below: UInt64(bytes.count)))] = entropy.bytes(1)[0] | 1
      }
      guard let changed = String(validating: bytes, as: UTF8.self) else { continue }
      // The result may be valid. The parser must not crash.
      _ = try? load(changed)
    }
    let deep = String(repeating: "[", count: 100_000)
    #expect(throws: ConfigurationError.self) {
      try ConfigurationFile(path: "c", text: "a = \(deep)")
    }
  }
}
