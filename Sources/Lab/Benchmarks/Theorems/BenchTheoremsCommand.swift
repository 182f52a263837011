import ArgumentParser
import Base
import ModelCommands
import SearchBench
import Terminal

struct BenchTheoremsCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "theorems",
    abstract: "Test the theorems of the paper, and print each claim beside what holds.",
    discussion: """
      1  what gradient inversion recovers from updates (needs --data)
      2  what fewer than r shadows reveal
      3  whether a random (r, s) stops an attacker
      4  availability, also on temporary clusters whose slaves are killed
      5  Hamming distances with and without an attack (needs --data)

      EXAMPLE
        sfmedir-lab bench theorems 2 3

      JSON: one line for each theorem with theorem, title, claim, verdict, method, tables \
      (caption, header, rows), curves (caption, panels; or null), picture (caption, path; or \
      null), figures, build, version, date, machine.

      The exit code is 0 whether or not a claim holds.
      """)

  @OptionGroup var outputOptions: OutputOptions

  @Argument(
    help: ArgumentHelp(
      "The theorems to test (default: all with --data, else 2 to 4).", valueName: "number"))
  var numbers: [Int] = []

  @Option(help: ArgumentHelp("The data set, as for 'model train'.", valueName: "dir"))
  var data: String?

  @Option(help: ArgumentHelp("Write pictures to this folder, as theorem-N.png.", valueName: "dir"))
  var pictures: String?

  @Option(help: "Seed for the experiments. Keys and shadows are new in each run.")
  var seed: UInt64 = 1

  @OptionGroup var learning: LearningOptions
  @OptionGroup(title: "Clusters of theorem 4") var cluster: BenchClusterOptions

  private var possible: ClosedRange<Int> { data == nil ? 2...4 : 1...5 }

  func validate() throws {
    for number in numbers {
      try (1...5).check(number, of: "the number of a theorem")
      guard possible.contains(number) else {
        throw ValidationError("theorem \(number) needs pictures: add --data DIR")
      }
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let pictures { try Runtime.disk.createDirectories(pictures, mode: 0o755) }
    if numbers.isEmpty, data == nil { output.remark("skipping theorems 1 and 5: they need --data") }
    for number in possible where numbers.isEmpty || numbers.contains(number) {
      output.remark("testing theorem \(number)")
      let finding = try await finding(number, output)
      let path = pictures.map { "\($0)/theorem-\(number).png" }
      if let path, let picture = finding.picture { try Runtime.disk.write(picture.png, to: path) }
      finding.show(picturePath: path, to: output)
    }
    output.print(BenchContext.text)
    return .success
  }

  private func finding(_ number: Int, _ output: Output) async throws -> Finding {
    switch (number, data) {
    case (1, let data?):
      try await runLongJob { try learning.inversion(data: data, seed: seed, output) }
    case (2, _): try await blocking { try ShadowGames(count: 5000, seed: seed).finding() }
    case (3, _):
      try await blocking { try ThresholdAttacks(count: 5000, seed: seed).finding() }
    case (4, _): try await Availability.measure(seed: seed, cluster, output).finding()
    case (5, let data?):
      try await runLongJob { try learning.distances(data: data, seed: seed, output) }
    default: preconditionFailure("theorem \(number) is not in \(possible)")
    }
  }
}
