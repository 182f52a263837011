import ArgumentParser
import Base
import DevCluster
import Messages
import SearchBench
import Terminal

struct BenchMetadataCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "metadata",
    abstract:
      "Measure small replicated writes and linearizable reads of two masters and a witness.",
    discussion: """
      Starts a cluster in a temporary folder (TMPDIR selects the disk), and removes it afterwards. \
      A write sets a site's quota: a ping to its caller, and one log entry. It is acknowledged \
      when the entry is durable on two voters, and its block of the journal on the slaves. A read \
      lists the objects that miss shadows, of which there are none, and returns the current state. \
      Each caller waits for a reply before its next call; all share one connection.

      'make bench WHAT=metadata' measures etcd in the same run.

      EXAMPLE
        sfmedir-lab bench metadata --json

      JSON: one line with puts and reads, lists of {callers, calls_per_s, p50_us, p99_us, errors}, \
      then seconds, build, version, date, machine.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(
    help: ArgumentHelp(
      "Numbers of concurrent callers, one measurement for each.", valueName: "counts"))
  var callers = "1,16,64"

  @Option(
    help: ArgumentHelp("Duration of each measurement, after one second of warm-up.", valueName: "s")
  )
  var seconds = 3.0

  @OptionGroup var cluster: BenchClusterOptions

  private var callerCounts: [Int]? {
    let counts = callers.split(separator: ",").map { Int($0) }
    let known = counts.compactMap { $0 }
    return known.count == counts.count && !known.isEmpty && known.allSatisfy((1...1024).contains)
      ? known : nil
  }

  func validate() throws {
    guard callerCounts != nil else {
      throw ValidationError("--callers must be a list of numbers from 1 to 1024, not '\(callers)'")
    }
    guard (0.1...600).contains(seconds) else {
      throw ValidationError("--seconds must be 0.1 to 600, not \(seconds)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let counts = callerCounts ?? []
    typealias Row = (callers: Int, figures: MasterLoad.Figures)
    let (puts, reads) = try await cluster.run(
      DevSettings(slaves: DevPlan.fewestSlaves), output
    ) { cluster in
      // The calls are audited, and their rate exceeds the default limit for one person.
      try await cluster.restart(cluster.plan.nodes, with: "audit.calls_per_second = 1000000")
      let connection = try await cluster.connect()
      let writes = QuotaWrites(masters: try connection.master())
      let load = MasterLoad(executor: connection.executor)
      func measure(_ what: String, _ call: @escaping MasterLoad.Call) async -> [Row] {
        var rows: [Row] = []
        for count in counts {
          output.remark("\(what), \(Units.count(count, "caller"))")
          let figures = await load.run(
            callers: count, warmUpSeconds: 1, seconds: seconds, call)
          rows.append((count, figures))
        }
        return rows
      }
      let puts = await measure("writing") { try await writes.write($0, $1) }
      return (puts, await measure("reading") { try await writes.read($0, $1) })
    }
    output.emit(
      BenchContext.added(to: [
        "puts": .array(puts.map(Self.json)), "reads": .array(reads.map(Self.json)),
        "seconds": JSONValue(seconds),
      ]))
    var table = Table([
      .init("what"), .init("callers", .right), .init("per second", .right), .init("median", .right),
      .init("99 %", .right), .init("failed", .right),
    ])
    for (what, rows) in [("write", puts), ("read", reads)] {
      for row in rows {
        let figures = row.figures
        table.add([
          what, "\(row.callers)", Units.fixed(figures.callsPerSecond, digits: 0),
          "\(figures.microseconds(50)) us", "\(figures.microseconds(99)) us", "\(figures.failed)",
        ])
      }
    }
    output.print(table)
    output.print("two masters and a witness, \(BenchContext.text)")
    return (puts + reads).allSatisfy { $0.figures.failed == 0 } ? .success : .someFailed
  }

  private static func json(_ callers: Int, _ figures: MasterLoad.Figures) -> JSONValue {
    .object([
      "callers": JSONValue(callers), "calls_per_s": JSONValue(figures.callsPerSecond),
      "p50_us": JSONValue(figures.microseconds(50)), "p99_us": JSONValue(figures.microseconds(99)),
      "errors": JSONValue(figures.failed),
    ])
  }
}
