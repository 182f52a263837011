import ArgumentParser
import ClusterClient
import Installation
import Terminal

/// The credentials, regions and certificate authorities of the stores that are buckets.
struct StoreOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "A file with aws_access_key_id and aws_secret_access_key: one for all buckets, or one for"
        + " each (default: the role of the EC2 instance).", valueName: "file"))
  var credentials: [String] = []
  @Option(help: "One region for all buckets, or one for each (default: us-east-1).")
  var region: [String] = []
  @Option(
    help: ArgumentHelp(
      "The authorities of the buckets' servers, if they are private.", valueName: "file"))
  var authority: String?

  func stores(_ texts: [String]) throws -> [Store] {
    let buckets = texts.indices.filter { texts[$0].contains("://") }
    func value(of option: String, _ given: [String], at place: Int) throws -> String? {
      guard given.count > 1 else { return given.first }
      guard given.count == buckets.count else {
        throw CommandFailure(.usage, "give \(option) once, or once for each bucket")
      }
      return buckets.firstIndex(of: place).map { given[$0] }
    }
    return try texts.indices.map {
      try Store(
        texts[$0], credentials: value(of: "--credentials", credentials, at: $0),
        region: value(of: "--region", region, at: $0), authority: authority)
    }
  }
}

/// The options that say under which addresses others reach the daemons of this machine.
struct MachineOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "This machine's name for browsers and other machines (default: its host name).",
      valueName: "host"))
  var address: String?
  @Option(
    help: ArgumentHelp(
      "Serve metrics at this address, on a port from 9464 for each daemon.", valueName: "host"))
  var metrics: String?

  func open(_ output: Output) async throws -> Machine {
    try await Machine(
      host: address, metricsHost: metrics, output: output,
      logger: WarningLog.logger(output: output, verbose: false))
  }
}
