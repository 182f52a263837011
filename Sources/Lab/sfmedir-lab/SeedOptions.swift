import ArgumentParser

/// The options that all simulations have.
struct SeedOptions: ParsableArguments {
  @Option(name: .long, help: "Number of seeds.")
  var seeds: UInt64 = 200
  @Option(name: .long, help: "First seed.")
  var from: UInt64 = 1
  @Flag(
    name: .long,
    help: "Inject each known bug in turn, or only --mutant, and check that it is found.")
  var mutants = false
  @Flag(name: .long, help: "Print every event.")
  var verbose = false
  @Flag(name: .long, help: "Print one JSON object in each line.")
  var json = false

  func validate() throws {
    guard seeds >= 1 else { throw ValidationError("--seeds must be at least 1") }
    guard !from.addingReportingOverflow(seeds - 1).overflow else {
      throw ValidationError("--from and --seeds: the last seed is at most \(UInt64.max)")
    }
    guard !(verbose && json) else {
      throw ValidationError("--verbose and --json exclude each other")
    }
  }

  /// The seeds to simulate. The range is computed without overflow, even if it ends with the
  /// maximum seed.
  var range: ClosedRange<UInt64> { from...(from + (seeds - 1)) }
}
