import ArgumentParser
import Base
import DevCluster
import Terminal

struct BenchFailoverCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "failover",
    abstract:
      "Measure how long writes stop when the leading master is killed.",
    discussion: """
      Starts two masters and a witness in a temporary folder (TMPDIR selects the disk), and \
      removes them afterwards. Four callers write continuously. The benchmark repeatedly kills the \
      leader (SIGKILL) and restarts it, then transfers the leadership equally often, and finally \
      keeps all cores busy with other work, which must not cause an election.

      'make bench WHAT=failover' measures etcd in the same run.

      EXAMPLE
        sfmedir-lab bench failover --json

      JSON: one line with first_write_ms_p50, first_write_ms_p99, first_write_ms_max (from the \
      kill until the first acknowledgement of a write that began after it), first_write_ms (all of \
      them), kills, transfer_ms_p50, transfer_ms_max (the longest time without an acknowledgement \
      during a transfer), transfers, acknowledged, lost (acknowledged writes that are missing), \
      load_seconds, elections_under_load, writes_per_s_under_load, build, version, date, machine.

      Exit codes: 0 nothing was lost; 1 writes were lost.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Option(help: ArgumentHelp("Number of kills.", valueName: "count"))
  var kills = 20

  @Option(help: ArgumentHelp("Number of leadership transfers.", valueName: "count"))
  var transfers = 20

  @Option(help: ArgumentHelp("How long to keep all cores busy.", valueName: "s"))
  var loadSeconds = 30.0

  @OptionGroup var cluster: BenchClusterOptions

  func validate() throws {
    guard (1...1000).contains(kills), (0...1000).contains(transfers) else {
      throw ValidationError("--kills must be 1 to 1000, --transfers 0 to 1000")
    }
    guard (0...3600).contains(loadSeconds) else {
      throw ValidationError("--load-seconds must be 0 to 3600, not \(loadSeconds)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let figures = try await cluster.run(DevSettings(slaves: DevPlan.fewestSlaves), output) {
      try await FailoverBench(cluster: $0, output: output).run(
        kills: kills, transfers: transfers, loadSeconds: loadSeconds)
    }
    figures.report.show(figures.summary, to: output)
    return figures.lost == 0 ? .success : .someFailed
  }
}
