import Base
import DevCluster
import Terminal

/// Collects the figures of a benchmark for printing. The output as JSON has all figures; the table
/// for people has only those that were added with a display name.
package struct BenchReport {
  private var figures = JSONObject()
  package var table = Table([.init("figure"), .init("value", .right), .init("unit")])

  package init() {}

  /// The benchmark's line of JSON: all figures, with the build, the date and the machine.
  package var line: JSONObject { BenchContext.added(to: figures) }

  /// Adds a figure to the JSON output under `key`. With a `name`, it also gets a row in the table
  /// for people, which shows it with `digits` decimal places and its `unit`.
  package mutating func add(
    _ key: String, _ value: Double, _ name: String? = nil, digits: Int = 1, _ unit: String = ""
  ) {
    add(key, JSONValue(value))
    if let name { table.add([name, Units.fixed(value, digits: digits), unit]) }
  }

  package mutating func add(_ key: String, _ count: some BinaryInteger, _ name: String? = nil) {
    add(key, JSONValue(count))
    if let name { table.add([name, "\(count)", ""]) }
  }

  package mutating func add(_ key: String, _ value: JSONValue) { figures[key] = value }

  /// Prints the figures as a table or as JSON. `summary` says what was measured, in the last line
  /// of the text.
  package func show(_ summary: String, to output: Output) {
    output.emit(line)
    output.print(table)
    output.print("\(summary), \(BenchContext.text)")
  }
}

/// The build, date and machine of benchmark results.
package enum BenchContext {
  package static func added(to figures: JSONObject) -> JSONObject {
    var line = figures
    line["build"] = .string(Build.kind)
    line["version"] = .string(Build.version)
    line["date"] = .string(Units.time(milliseconds: Runtime.clock.wallMilliseconds()))
    line["machine"] = .string(machine())
    return line
  }

  package static var text: String { "\(Build.kind) build, \(machine())" }

  /// Returns the processor and its number of cores, such as "AMD EPYC ..., 2 cores".
  private static func machine() -> String {
    let lines = ((try? ProcessTable.text("/proc/cpuinfo")) ?? "").split(separator: "\n")
    let cores = ProcessTable.processorCount
    let name = lines.first { $0.hasPrefix("model name") }?.split(separator: ":").last ?? "unknown"
    return "\(name.drop { $0 == " " }), \(Units.count(cores, "core"))"
  }
}
