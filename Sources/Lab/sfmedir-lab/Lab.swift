import ArgumentParser
import Base
import Benchmarks
import ModelStudies

@main
struct Lab: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-lab",
    abstract: "Measure, simulate and attack SFMedIR. For developers and researchers.",
    discussion: """
      Benchmarks start their own clusters, with the daemons in the folder of this program. No \
      package contains it.
      """,
    version: "sfmedir-lab \(Build.version) (\(Build.kind))",
    subcommands: [BenchCommand.self, ModelStudiesCommand.self, SimulationCommands.self])
}
