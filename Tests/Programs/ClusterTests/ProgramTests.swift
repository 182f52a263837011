import Enrollment
import Foundation
import KeyControl
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

/// Runs single programs, as a service manager or a user does.
@Suite(.calls) struct ProgramTests {
  private let folder: TemporaryDirectory
  private let products: String

  init() throws {
    folder = try TemporaryDirectory("program")
    products = try #require(
      productsFolder(), "the programs are not built: run 'swift build --build-tests' first")
  }

  private static func example(_ name: String) -> String {
    URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().path + "/cluster/config/\(name).toml"
  }

  @Test func exampleConfigurationsAreValid() async throws {
    _ = try KeyControlConfiguration(path: Self.example("kce"))
    // The key control entity's `--check` needs its key store.
    for role in Role.daemons where role != .keyControl {
      let name = role == .gateway ? "pacs" : role.rawValue
      let profile = role.profile
      // The check also loads the model, which is in another folder after an installation.
      let text = try String(contentsOfFile: Self.example(name), encoding: .utf8)
        .replacingOccurrences(
          of: "/usr/share/sfmedir/models/default.safetensors", with: TestCluster.modelPath)
      let path = try folder.write("\(name).toml", text: text)
      let checked = try await runProgram(
        "\(products)/\(profile.program)", profile.arguments + ["--config", path, "--check"])
      let errors = String(decoding: checked.errors, as: UTF8.self)
      #expect(checked.status == 0, "\(name): \(errors)")
    }
  }

  /// Administrators run commands as root, and the daemon must be able to use what these create.
  @Test(.enabled(if: geteuid() == 0, "only root can act as another user"))
  func filesThatRootCreatesBelongToTheDaemonsUser() async throws {
    let nobody: uid_t = 65534
    let state = folder.path("state")
    try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true)
    #expect(chmod(folder.path, 0o711) == 0 && chown(state, nobody, nobody) == 0)
    let configuration = try folder.write(
      "kce.toml",
      text: """
        cluster = "hospital"
        node = "kce-1"
        listen = "127.0.0.1:1"
        state_directory = "\(state)"
        seal_key_file = "\(folder.path("seal-key"))"
        """)
    let token = ["token", "--role", "scs", "--node", "scs-1", "--out", folder.path("scs-1.join")]
    for arguments in [["init"], token] {
      let ended = try await runProgram(
        products + "/sfmedir-kce", arguments + ["--config", configuration])
      let errors = String(decoding: ended.errors, as: UTF8.self)
      #expect(ended.status == 0, "\(errors)")
    }
    for path in ["state/key-store", "state/tokens"] {
      var status = stat()
      #expect(stat(folder.path(path), &status) == 0)
      #expect(status.st_uid == nobody, "\(path)")
    }
  }

  /// The runbook for damaged write-ahead logs depends on this exit code.
  @Test func mastersWithADamagedStateExitWith74() async throws {
    let credentials = try TestAuthority(cluster: "hospital").credentials(.master, "mcs-1")
    try FileManager.default.createDirectory(
      atPath: folder.path("state/identity"), withIntermediateDirectories: true,
      attributes: [.posixPermissions: 0o700])
    try folder.write("state/identity/authority.pem", text: credentials.authorityPEM)
    try folder.write("state/identity/key.pem", text: credentials.privateKeyPEM)
    try folder.write("state/identity/certificate.pem", text: credentials.certificatePEM)
    try folder.write("state/state.sqlite", text: String(repeating: "no database ", count: 1000))
    let configuration = try folder.write(
      "mcs.toml",
      text: """
        cluster = "hospital"
        node = "mcs-1"
        listen = "127.0.0.1:1"
        state_directory = "\(folder.path("state"))"
        key_control = "127.0.0.1:1"
        """)
    let ended = try await runProgram(products + "/sfmedir-mcs", ["--config", configuration])
    let errors = String(decoding: ended.errors, as: UTF8.self)
    #expect(ended.status == 74, "\(errors)")
    #expect(errors.contains("SQLite"), "\(errors)")
  }

  /// The command line holds originals and an operator's key, so it has the same protection as the
  /// daemons.
  @Test func theCommandLineWritesNoCoreFile() async throws {
    // A full pipe blocks the command while the test inspects it.
    let output = Pipe()
    let end = output.fileHandleForWriting.fileDescriptor
    #expect(fcntl(end, F_SETFL, O_NONBLOCK) == 0)
    let page = [UInt8](repeating: 0, count: 4096)
    while write(end, page, page.count) > 0 {}
    #expect(fcntl(end, F_SETFL, 0) == 0)
    let process = Process()
    process.executableURL = URL(filePath: products + "/sfmedir")
    process.arguments = ["--version"]
    process.standardOutput = output
    try process.run()
    defer { process.killIfRunning() }
    // Poll, because the process sends no notification.
    try await eventually("the command to forbid core files") {
      try #require(process.isRunning, "the command has ended without printing")
      return processFacts("Max core file size", in: "limits", of: process.processIdentifier).prefix(
        2) == ["0", "0"]
    }
  }
}
