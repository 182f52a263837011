import Base
import Glibc
import Processes
import RPC
import Terminal

/// Runs programs of the operating system.
enum SystemTool {
  /// Runs a program and returns its output. Throws if it fails, or takes longer than the timeout.
  @discardableResult
  static func run(_ words: String..., timeout: Duration = .seconds(120)) async throws -> String {
    let folder = try Runtime.disk.makeTemporaryDirectory(prefix: "sfmedir")
    defer { try? Runtime.disk.removeTree(folder) }
    let child = try ChildProcess("/usr/bin/env", words, log: folder + "/log", ownSession: false)
    let deadline = Instant.now + timeout
    while !child.hasEnded, !Task.isCancelled, .now < deadline {
      try? await Runtime.clock.sleep(for: .milliseconds(20))
    }
    kill(child.pid, SIGKILL)
    let end = child.wait()
    try Task.checkCancellation()
    let bytes = try Runtime.disk.read(folder + "/log", maximumBytes: 1 << 20)
    let text = bytes.split(separator: 10).map { printable(String(decoding: $0, as: UTF8.self)) }
      .joined(separator: "\n    ")
    guard end == .exited(0) else {
      throw CommandFailure(
        .unavailable, "\(words[0]) has failed: \(text.isEmpty ? "\(end)" : text)")
    }
    return text
  }

  /// Gives a web server a self-signed certificate, unless it has one.
  static func makeCertificate(for node: PlannedNode, host: String) async throws {
    if Runtime.disk.exists(node.certificateFile) { return }
    let isNumeric = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
    // Apple's systems accept no certificate that is valid for more than 825 days.
    try await run(
      "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
      "-days", "825", "-subj", "/CN=\(host.prefix(64))",
      "-addext", "subjectAltName=\(isNumeric ? "IP" : "DNS"):\(host)",
      "-addext", "basicConstraints=critical,CA:FALSE",
      "-keyout", node.keyFile, "-out", node.certificateFile)
    try await run("sync", node.keyFile, node.certificateFile, node.stateDirectory)
  }
}
