import ArgumentParser
import TestScheduling
import Testing

@testable import Benchmarks
@testable import ModelStudies

@Suite(.computes) struct LabArgumentTests {
  private let groups: [String: any ParsableCommand.Type] = [
    "bench": BenchCommand.self, "model": ModelStudiesCommand.self,
  ]

  private func parse(_ line: String) throws -> any ParsableCommand {
    let words = line.split(separator: " ").map(String.init)
    return try #require(groups[words[0]]).parseAsRoot(Array(words.dropFirst()))
  }

  @Test func optionsAreParsed() throws {
    #expect(try (parse("bench e2e --images d --slaves 6") as? BenchEndToEndCommand)?.slaves == 6)
    #expect(try (parse("bench cipher --bytes 9000") as? BenchCipherCommand)?.bytes == 9000)
  }

  @Test(arguments: [
    "bench e2e", "bench theorems 6", "bench theorems 1", "bench model --net tiny",
    "model eval --data d", "model attack i --data d",
  ]) func usageErrorsExitWith64(_ line: String) throws {
    let error = try #require(throws: (any Error).self) { try parse(line) }
    #expect(BenchCommand.exitCode(for: error).rawValue == 64)
  }

  @Test func allCommandsHaveJSONAndAnExample() {
    for command in groups.values.flatMap({ $0.configuration.subcommands }) {
      let help = command.helpMessage(columns: 100)
      #expect(["--json", "EXAMPLE", "JSON: "].allSatisfy(help.contains), "\(command)")
    }
  }
}
