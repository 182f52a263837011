import Foundation
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Runs a client in Python that was written only from docs/formats/wire.md (Tests/Interop).
@Suite(.calls) struct InteropTests {
  /// The names of all scenarios. The test fails if one is missing in the output.
  static let scenarios: Set = [
    "worked examples",
    "the client detects violations",
    "a frame is refused by its header",
    "unary",
    "refused headers",
    "refused requests",
    "deadline exceeded",
    "cancel",
    "client streaming",
    "server streaming to a slow reader",
    "bidirectional",
    "32 calls interleaved",
    "too many calls",
    "frames for a call that has ended",
    "smallest limits",
    "highest stream number",
    "ping",
    "pings of the server",
    "one byte in each TLS record",
    "client without a certificate",
    "certificate of another cluster",
    "server of another role",
    "violation: unknown frame type",
    "violation: unknown flag",
    "violation: reserved bytes",
    "violation: payload above the limit",
    "violation: first frame is not hello",
    "violation: control payload cannot be decoded",
    "violation: text is not UTF-8",
    "violation: ping of 7 bytes",
    "violation: window of 3 bytes",
    "violation: trailer from a client",
    "violation: connection account overflows",
    "violation: part for a call never opened",
    "violation: cancel of a call never opened",
    "violation: part on stream 0",
    "violation: cancel on stream 0",
    "violation: wrong hello version",
    "violation: frame limit out of range",
    "violation: window out of range",
    "violation: hello on a stream",
    "violation: second hello",
    "violation: stream 0 as a call",
    "violation: stream id reuse",
    "violation: stream id reuse after the call",
    "violation: lower stream number",
    "violation: data after the end",
    "violation: end after the end",
    "violation: window of a call overrun",
    "violation: window of a connection overrun",
    "violation: account of a call overflows",
    "violation: bad window for a call that has ended",
    "go-away of the client",
    "draining",
  ]

  @Test func aClientThatWasWrittenFromTheDocumentWorks() async throws {
    let servers = try InteropServers()
    let folder = try TemporaryDirectory("interop")
    try Self.writeCertificates(servers.authority, folder)
    let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
      .deletingLastPathComponent()
      .deletingLastPathComponent().deletingLastPathComponent().path
    // Debian's package python3-protobuf works only with this one. PATH may begin with another.
    let python = ProcessInfo.processInfo.environment["SFMEDIR_PYTHON"] ?? "/usr/bin/python3"
    let outcome = try await runProgram(
      python,
      [
        "\(root)/Tests/Interop/interop.py", "--address", "127.0.0.1:\(servers.ordinary.port)",
        "--draining-address", "127.0.0.1:\(servers.draining.port)", "--certs", folder.path,
      ], environment: ["PYTHONDONTWRITEBYTECODE": "1"])
    let errors = String(decoding: outcome.errors, as: UTF8.self)
    let results = try outcome.output.split(separator: UInt8(ascii: "\n")).map {
      try JSONDecoder().decode(Result.self, from: Data($0))
    }
    for result in results where !result.ok {
      Issue.record("\(result.scenario): \(result.problem ?? "")")
    }
    #expect(outcome.status == 0, "\(errors)")
    let missing = Self.scenarios.symmetricDifference(results.map(\.scenario))
    #expect(missing.isEmpty, "\(errors)")
    // Cancellation, deadlines and lost connections must have ended all handlers, which sleep for an
    // hour.
    #expect(servers.hungCalls.begun > 0)
    await eventually { servers.hungCalls.begun == servers.hungCalls.ended }
    await servers.stop()
  }

  private struct Result: Decodable {
    var scenario: String
    var ok: Bool
    var problem: String?
  }

  private static func writeCertificates(
    _ authority: TestAuthority, _ folder: TemporaryDirectory
  ) throws {
    try folder.write("authority.pem", text: authority.certificatePEM)
    let foreign = try #require(Identity(cluster: "other", role: .master, node: "node-1"))
    for (name, credentials) in [
      ("client", try authority.credentials(.master, "node-1")),
      ("foreign", try authority.credentials(for: foreign)),
    ] {
      try folder.write("\(name).pem", text: credentials.certificatePEM)
      try folder.write("\(name).key", text: credentials.privateKeyPEM)
    }
  }
}
