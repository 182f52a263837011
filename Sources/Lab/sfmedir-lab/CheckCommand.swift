import ArgumentParser
import Foundation
import Simulator

struct CheckCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "check",
    abstract: "Check a history of uploads, removals and reads for linearizability.",
    discussion: """
      The file has one JSON object in each line: image, client (a number), input (upload, remove,
      read), output (stored, removed, absent, found, altered; omitted if the outcome is unknown),
      invoked and completed (nanoseconds). Each image is checked separately.

      Example:
        sfmedir-lab simulate check history.jsonl --json

      JSON: one line for each image with image, operations, unknown (operations with an unknown \
      outcome), verdict (linearizable, violated, undecided), unplaced (for a violation: the lines \
      of the file that no order explains).

      Exit status: 0 linearizable, 1 violated or undecided, 64 usage, 65 invalid line.
      """)

  @Argument(help: "The history file.")
  var file: String
  @Option(name: .long, help: "Maximum steps of the search for each image.")
  var steps = 5_000_000
  @Flag(
    name: .long, help: "Clients repeat attempts: a call may take effect twice before its answer.")
  var repeats = false
  @Flag(name: .long, help: "Print one JSON object for each image.")
  var json = false

  func validate() throws {
    guard steps >= 1 else { throw ValidationError("--steps must be at least 1") }
  }

  func run() throws {
    let history: PresenceHistory
    do {
      history = try PresenceHistory(parsing: String(contentsOfFile: file, encoding: .utf8))
    } catch {
      FileHandle.standardError.write(Data("sfmedir-lab: \(file): \(error)\n".utf8))
      throw ExitCode(65)
    }
    let findings = history.check(repeats: repeats, maximumSteps: steps)
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    for finding in findings {
      if json {
        print(String(decoding: try encoder.encode(finding), as: UTF8.self))
        continue
      }
      print(
        "\(finding.image)  \(finding.operations) operations, \(finding.unknown) with unknown "
          + "outcome: "
          + finding.verdict.rawValue)
      for line in finding.unplaced {
        print(
          "  client \(line.client): \(line.input.rawValue), "
            + "\(line.output?.rawValue ?? "no answer"), "
            + "\(line.invoked) to \(line.completed)")
      }
    }
    guard findings.allSatisfy({ $0.verdict == .linearizable }) else { throw ExitCode(1) }
  }
}
