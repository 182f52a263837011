import ArgumentParser
import Logging
import Messages
import RPC
import SiteClient
import Terminal

/// Options for every command that calls a cluster.
package struct ConnectionOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "Configuration file (default: $SFMEDIR_CONFIG, ~/.config/sfmedir/cli.toml or "
        + "./sfmedir-dev/cli.toml).",
      valueName: "file"))
  package var config: String?

  @Option(help: ArgumentHelp("Timeout for each call.", valueName: "seconds"))
  package var timeout: Int?

  @Flag(help: "Log connections on standard error, and trace the calls.")
  package var verbose = false

  @Option(help: ArgumentHelp("The reason for this command, for the audit.", valueName: "text"))
  package var purpose: String?

  // Not a nested group: in debug builds, each level multiplies the parser's checks by four.
  @Flag(help: ArgumentHelp(OutputOptions.jsonHelp))
  package var json = false

  package init() {}

  package mutating func validate() throws {
    try (1...3600).check(timeout, of: "--timeout", unit: " seconds")
    try (1...Attribution.maximumPurposeBytes).check(
      purpose?.utf8.count, of: "--purpose", unit: " bytes")
  }

  package var timeouts: CallTimeouts { CallTimeouts(chosenSeconds: timeout) }

  /// Reads `cli.toml`, and connects to the cluster as the person who is logged in.
  ///
  /// - Parameters:
  ///   - output: prints the connection's warnings.
  ///   - refreshesDirectory: whether to fetch the KCE's list of daemons even if the stored copy is
  ///     recent. This applies only if the configuration relies on that list or the KCE has a
  ///     standby.
  package func connect(_ output: Output, refreshesDirectory: Bool = false) async throws
    -> ClusterConnection
  {
    let configuration = try ClientConfiguration.load(option: config)
    let trace = CommandTrace(verbose: verbose)
    if let trace { output.remark("trace \(trace.id)") }
    let interceptors: [(any ClientInterceptor)?] = [trace, purpose.map(CommandPurpose.init)]
    return try await ClusterConnection(
      configuration, timeouts: timeouts,
      logger: WarningLog.logger(output: output, verbose: verbose),
      interceptors: interceptors.compactMap { $0 }, refreshesDirectory: refreshesDirectory)
  }

  /// Connects to the cluster, and returns the daemon of this role or the leading master.
  package func remote(_ role: Role, _ output: Output) async throws -> Remote {
    try await connect(output).remote(role)
  }

  /// Connects to the cluster, and returns the site's daemons. One of this role must be known.
  package func site(_ needed: Role, _ output: Output) async throws -> Site {
    try await connect(output).site(needed)
  }
}

/// A command that calls a cluster.
package protocol ClusterCommand: ToolCommand {
  var connection: ConnectionOptions { get }
}

extension ClusterCommand {
  package var outputOptions: OutputOptions { OutputOptions(json: connection.json) }
}
