import ArgumentParser
import Base
import DevCluster
import Terminal

package struct BenchCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "bench",
    abstract:
      "Run benchmarks: the whole system (e2e), repair, masters (metadata, failover), "
      + "and components.",
    discussion: """
      Each result names the measured build. Figures of a debug build are meaningless.

      EXAMPLE
        sfmedir bench e2e --images scans/ --json
      """,
    subcommands: [
      BenchEndToEndCommand.self, BenchRepairCommand.self, BenchCipherCommand.self,
      BenchShadowsCommand.self,
      BenchSegmentsCommand.self, BenchMetadataCommand.self, BenchFailoverCommand.self,
      BenchModelCommand.self, BenchSearchCommand.self, BenchCatalogueCommand.self,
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

  /// Runs the body with a temporary cluster.
  func run<Figures>(
    _ settings: DevSettings, _ output: Output, _ body: (DevCluster) async throws -> Figures
  ) async throws -> Figures {
    output.warnOfDebugBuild()
    var settings = settings
    settings.model = model
    settings.encoder = try EncoderSource.chosenPath(option: encoder ?? EncoderSource.none)
    return try await DevCluster.temporarily(settings, output: output, verbose: verbose, body)
  }
}

/// The figures of a benchmark: all of them in a JSON line, and those with a name in a table.
struct BenchReport {
  private var figures = JSONObject()
  var table = Table([.init("figure"), .init("value", .right), .init("unit")])

  /// The figures with the build, date and machine.
  var line: JSONObject { BenchContext.added(to: figures) }

  mutating func add(
    _ key: String, _ value: Double, _ name: String? = nil, digits: Int = 1, _ unit: String = ""
  ) {
    add(key, JSONValue(value))
    if let name { table.add([name, Units.fixed(value, digits: digits), unit]) }
  }

  mutating func add(_ key: String, _ count: some BinaryInteger, _ name: String? = nil) {
    add(key, JSONValue(count))
    if let name { table.add([name, "\(count)", ""]) }
  }

  mutating func add(_ key: String, _ value: JSONValue) { figures[key] = value }

  /// - Parameter summary: What was measured, for the last line of the text.
  func show(_ summary: String, to output: Output) {
    output.emit(line)
    output.print(table)
    output.print("\(summary), \(BenchContext.text)")
  }
}

/// The build, date and machine of benchmark results.
enum BenchContext {
  static func added(to figures: JSONObject) -> JSONObject {
    var line = figures
    line["build"] = .string(Build.kind)
    line["version"] = .string(Build.version)
    line["date"] = .string(Units.time(milliseconds: SystemClock().wallMilliseconds()))
    line["machine"] = .string(machine())
    return line
  }

  static var text: String { "\(Build.kind) build, \(machine())" }

  /// "AMD EPYC ..., 2 cores"
  private static func machine() -> String {
    let lines = ((try? ProcessTable.text("/proc/cpuinfo")) ?? "").split(separator: "\n")
    let cores = ProcessTable.processorCount
    let name = lines.first { $0.hasPrefix("model name") }?.split(separator: ":").last ?? "unknown"
    return "\(name.drop { $0 == " " }), \(Units.count(cores, "core"))"
  }
}

/// Wall-clock times of repeated runs.
struct RepeatedMeasurement {
  private(set) var seconds: [Double] = []

  /// - Parameter minimumSeconds: Continues until this much time has passed and `repeats` runs are
  ///   done.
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
