import ArgumentParser
import Base
import Terminal

struct VersionCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "version",
    abstract: "Show the version.",
    discussion: """
      EXAMPLE
        sfmedir version --json

      JSON: one line {"type":"version"} with version, build.
      """)

  @OptionGroup var outputOptions: OutputOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    output.emit([
      "type": "version", "version": .string(Build.version), "build": .string(Build.kind),
    ])
    output.print("sfmedir \(Build.version) (\(Build.kind))")
    return .success
  }
}
