import ArgumentParser
import ClusterClient
import Terminal

/// Options for commands that read the masters' state.
struct AgeOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Accept a state up to this age from any master (default: the leader's current state).",
      valueName: "seconds"))
  var maxAge: Double?

  mutating func validate() throws {
    if let maxAge, !(0.001...86_400).contains(maxAge) {
      throw ValidationError("--max-age must be 0.001 to 86400 seconds, not \(maxAge)")
    }
  }

  /// The accepted age of the state in milliseconds; 0 requires the current state.
  var milliseconds: UInt64 { maxAge.map { UInt64(($0 * 1000).rounded()) } ?? 0 }
}

extension ConnectionOptions {
  func trustCalls(_ output: Output) async throws -> TrustCalls {
    TrustCalls(try await connect(output, refreshesDirectory: true), output)
  }
}
