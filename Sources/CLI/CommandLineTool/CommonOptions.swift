import ArgumentParser
import ClusterClient
import Logging
import Messages
import RPC
import Terminal

/// Options for every command that calls a cluster.
public struct ConnectionOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Configuration file (default: $SFMEDIR_CONFIG, ~/.config/sfmedir/cli.toml or "
        + "./sfmedir-dev/cli.toml).",
      valueName: "file"))
  public var config: String?

  @Option(help: ArgumentHelp("Timeout for each call.", valueName: "seconds"))
  public var timeout: Int?

  @Flag(help: "Log connections on standard error, and trace the calls.")
  public var verbose = false

  @Option(help: ArgumentHelp("The reason for this command, for the audit.", valueName: "text"))
  public var purpose: String?

  @OptionGroup var output: OutputOptions

  public init() {}

  public mutating func validate() throws {
    try (1...3600).check(timeout, of: "--timeout", unit: " seconds")
    try (1...Attribution.maximumPurposeBytes).check(
      purpose?.utf8.count, of: "--purpose", unit: " bytes")
  }

  var timeouts: CallTimeouts { CallTimeouts(chosenSeconds: timeout) }

  func connect(_ output: Output) async throws -> ClusterConnection {
    let configuration = try ClientConfiguration.load(option: config)
    let trace = CommandTrace(verbose: verbose)
    if let trace { output.remark("trace \(trace.id)") }
    let interceptors: [(any ClientInterceptor)?] = [trace, purpose.map(CommandPurpose.init)]
    return try await ClusterConnection(
      configuration, timeouts: timeouts,
      logger: WarningLog.logger(output: output, verbose: verbose),
      interceptors: interceptors.compactMap { $0 })
  }
}

/// A command that calls a cluster.
protocol ClusterCommand: ToolCommand {
  var connection: ConnectionOptions { get }
}

extension ClusterCommand {
  var outputOptions: OutputOptions { connection.output }
}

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

  /// 0 requires the current state.
  var milliseconds: UInt64 { maxAge.map { UInt64(($0 * 1000).rounded()) } ?? 0 }
}

extension ConnectionOptions {
  func remote(_ role: Role, _ output: Output) async throws -> Remote {
    try await connect(output).remote(role)
  }

  func trustCalls(_ output: Output) async throws -> TrustCalls {
    TrustCalls(try await connect(output), output)
  }
}
