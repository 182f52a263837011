import ArgumentParser
import Base
import DevCluster
import Terminal

/// The command `sfmedir-lab bench`, which has one subcommand for each benchmark.
package struct BenchCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "bench",
    abstract:
      "Run benchmarks: the whole system (e2e), repair, masters (metadata, failover), "
      + "and components.",
    discussion: """
      Each result names the measured build. Figures of a debug build are meaningless.

      EXAMPLE
        sfmedir-lab bench e2e --images scans/ --json
      """,
    subcommands: [
      BenchEndToEndCommand.self, BenchRepairCommand.self, BenchCipherCommand.self,
      BenchShadowsCommand.self,
      BenchSegmentsCommand.self, BenchMetadataCommand.self, BenchFailoverCommand.self,
      BenchModelCommand.self, BenchCatalogueCommand.self, BenchVectorsCommand.self,
      BenchIndexCommand.self, BenchFillCommand.self,
      BenchAuditCommand.self,
      BenchTheoremsCommand.self,
    ])

  package init() {}
}

/// Options of benchmarks that start a cluster.
struct BenchClusterOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp("The model for hash codes (default: as for 'dev up').", valueName: "file"))
  var model: String?

  @Option(help: ArgumentHelp("An encoder for the daemons (default: none).", valueName: "file"))
  var encoder: String?

  @Flag(help: "Log connections on standard error.") var verbose = false

  /// Runs the body with a temporary cluster. Its user's daemon has no cache, so each read of a file
  /// reaches the slaves.
  func run<Figures>(
    _ settings: DevSettings, _ output: Output, _ body: (DevCluster) async throws -> Figures
  ) async throws -> Figures {
    output.warnOfDebugBuild()
    var settings = settings
    settings.model = model
    settings.encoder = try EncoderSource.chosenPath(option: encoder ?? EncoderSource.none)
    return try await DevCluster.temporarily(settings, output: output, verbose: verbose) { cluster in
      try await cluster.restart(cluster.plan.nodes(.imageUser), with: "cache_bytes = 0")
      return try await body(cluster)
    }
  }
}

extension DevCluster {
  /// Restarts daemons with one more setting at the top of their configuration files.
  ///
  /// - Parameter setting: a line of TOML that each of these daemons accepts.
  func restart(_ nodes: [DevNode], with setting: String) async throws {
    try await blocking {
      try stop(nodes)
      for path in nodes.map({ folder.configuration($0.name) }) {
        let others = try Runtime.disk.read(path, maximumBytes: 1 << 20)
        try Runtime.disk.write(Array("\(setting)\n".utf8) + others, to: path)
      }
    }
    try await start(nodes, timeout: .seconds(60)) { _ in }
  }
}

/// The wall-clock times of repeated runs of one function, in ascending order.
struct RepeatedMeasurement {
  private(set) var seconds: [Double] = []

  /// Runs `body` once to warm up, and then measures it until it has run at least `repeats` times
  /// and for at least `minimumSeconds`.
  init(repeats: Int, minimumSeconds: Double, _ body: () throws -> Void) rethrows {
    let clock = SystemClock()
    // Run once without measuring: the first run touches new pages.
    try body()
    var total = 0.0
    while seconds.count < repeats || total < minimumSeconds {
      let start = clock.monotonicNanoseconds()
      try body()
      let elapsed = Double(clock.monotonicNanoseconds() - start) / 1e9
      seconds.append(elapsed)
      total += elapsed
    }
    seconds.sort()
  }

  var median: Double { seconds[seconds.count / 2] }

  func percentile(_ percent: Double) -> Double { seconds.percentile(percent) }

  /// The rate of the median run, in 10^6 bytes per second.
  func megabytesPerSecond(_ byteCount: Int) -> Double { Double(byteCount) / 1e6 / median }
}

extension [Double] {
  /// The smallest value that this percentage of the values does not exceed; 0 if there are none.
  ///
  /// The values must be sorted.
  func percentile(_ percent: Double) -> Double {
    guard !isEmpty else { return 0 }
    let rank = Int((percent / 100 * Double(count)).rounded(.up))
    return self[Swift.max(1, rank) - 1]
  }
}
