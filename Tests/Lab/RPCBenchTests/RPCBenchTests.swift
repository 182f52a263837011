import Base
import Foundation
import RPC
import TestScheduling
import TestSupport
import Testing

/// The RPC benchmark program, with results that do not depend on timing.
@Suite(.calls) struct RPCBenchTests {
  /// Creates a folder with the certificates that the program needs: ca.pem, server.pem, server.key,
  /// client.pem, client.key.
  private func certificates() throws -> TemporaryDirectory {
    let folder = try TemporaryDirectory("bench")
    let authority = try TestAuthority(cluster: "bench")
    for (name, credentials) in [
      ("server", try authority.credentials(.slave, "server")),
      ("client", try authority.credentials(.master, "client")),
    ] {
      try folder.write("\(name).pem", text: credentials.certificatePEM)
      try folder.write("\(name).key", text: credentials.privateKeyPEM)
    }
    try folder.write("ca.pem", text: authority.certificatePEM)
    return folder
  }

  private func run(_ arguments: [String], _ folder: TemporaryDirectory) async throws -> [String:
    Any]
  {
    let products = try #require(productsFolder())
    let outcome = try await runProgram(
      products + "/sfmedir-rpc-bench", arguments + ["--certs", folder.path])
    let output = String(decoding: outcome.output, as: UTF8.self)
    #expect(
      outcome.status == 0, "\(output)\(String(decoding: outcome.errors, as: UTF8.self))")
    let line = try #require(output.split(separator: "\n").last)
    return try #require(
      try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
  }

  /// The limits are exact for Swift 6.3 on Debian 12. The counts include the allocations of Swift's
  /// runtime and of OpenSSL, whose version 3.5 needs up to two more for each call.
  private var allowance: Double {
    #if compiler(<6.4)
      let debian = try? String(contentsOfFile: "/etc/debian_version", encoding: .utf8)
      if debian?.hasPrefix("12.") == true { return 1 }
    #endif
    return 1.5
  }

  /// The limits are in a file. If a change makes calls more expensive, raise them there and explain
  /// why.
  @Test func unaryCallsStayBelowTheAllocationLimits() async throws {
    let file = try #require(Bundle.module.url(forResource: "allocations", withExtension: "json"))
    let builds = try JSONDecoder().decode(
      [String: [String: Double]].self, from: Data(contentsOf: file))
    let thresholds = try #require(builds[Build.kind])
    #expect(thresholds.count == 2)
    let folder = try certificates()
    let measured = try await run(["allocations", "--calls", "3000"], folder)
    for (key, limit) in thresholds {
      let most = limit * allowance
      let figure = try #require(measured[key] as? Double)
      // The ends of a batch may count work of the neighbouring calls.
      #expect(figure <= most + 0.25, "\(key): \(figure), at most \(most)")
      #expect(figure >= 1, "\(key): \(figure): no allocations were counted")
    }
  }

  /// A few seconds of `make check WHAT=soak`, which runs for five minutes.
  @Test func shortSoaksLeaveNothingBehind() async throws {
    let folder = try certificates()
    let seed = UInt64.random(in: 1...UInt64.max)
    let report = try await run(
      ["soak", "--seconds", "4", "--concurrency", "16", "--seed", "\(seed)", "--json"], folder)
    let calls = try #require(report["calls"] as? Int)
    #expect(calls > 0 && report["ended_once"] as? Int == calls, "seed \(seed): \(report)")
    #expect((report["faults"] as? [String])?.isEmpty == true, "seed \(seed): \(report)")
  }
}
