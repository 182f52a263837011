import ArgumentParser
import SearchBench

struct BenchCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "bench", abstract: "Measure the search on your own pictures.",
    subcommands: [BenchSearchCommand.self])
}
