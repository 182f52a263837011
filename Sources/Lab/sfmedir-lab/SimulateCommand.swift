import ArgumentParser
import Simulator

struct SimulationCommands: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "simulate",
    abstract: "Simulate the masters' consensus or a federation, or check a cluster's history.",
    subcommands: [SimulateCommand.self, CheckCommand.self, SumCommand.self, SumCostCommand.self],
    defaultSubcommand: SimulateCommand.self)
}

struct SimulateCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract:
      "Simulate a cluster of masters under faults, one run for each seed.",
    discussion: """
      Two masters, a witness and their clients run on simulated clocks, disks and network. The
      same seed always gives the same run. Every step is checked: there is one leader in each
      term, committed entries never change, clients see a linearizable history, reads at
      followers are as recent as they claim, and all nodes agree once the faults stop.

      Example:
        sfmedir-lab simulate --seeds 2000
        sfmedir-lab simulate --from 4711 --seeds 1 --verbose
        sfmedir-lab simulate --mutants --seeds 200
        sfmedir-lab simulate --mutants --mutant forgetsVote

      JSON: one line with seeds, seeds_per_second, operations, unknown_operations (with unknown \
      outcome), committed (entries), elections, crashes, cuts, snapshots, replacements, \
      stale_reads (reads at followers), fingerprint (equal for equal runs), seen_in (the number \
      of seeds with a violation), seen_by (the number of seeds for each check that failed: \
      two_leaders, lost_commit, went_back, log_matching, state, history, staleness, halt, start, \
      recovery, simulator), violations (a list with seed, time_milliseconds, kind (the check), \
      text, again (the command that repeats it)). With --mutants one line for each bug with \
      mutant, seeds, seen_in, seen_by, expected_by (the checks of which one must find the bug), \
      seen (whether one has).

      Exit status: 0 no violation (with --mutants: every bug found), 1 otherwise, 64 usage.
      """)

  @OptionGroup var options: SeedOptions
  @Option(name: .long, help: "Number of threads; 0 for one on each processor.")
  var threads = 0
  @Option(name: .long, help: "Inject this bug.")
  var mutant: SimulationMutant?

  func validate() throws {
    guard (0...1024).contains(threads) else { throw ValidationError("--threads: 0 to 1024") }
  }

  func run() async throws {
    var configuration = Simulation.Configuration()
    configuration.isVerbose = options.verbose
    if options.mutants {
      try await huntMutants(configuration)
      return
    }
    configuration.mutant = mutant
    let batch = await SimulationBatch.run(
      seeds: options.range, threads: threads, configuration: configuration)
    if options.json {
      print(batch.json(mutant: mutant))
    } else {
      print(batch.text)
      for violation in batch.violations.prefix(10) {
        print("  \(violation)")
        print("    again: \(SimulationBatch.replay(violation, mutant: mutant))")
      }
    }
    if !batch.violations.isEmpty { throw ExitCode(1) }
  }

  private func huntMutants(_ configuration: Simulation.Configuration) async throws {
    var isAllFound = true
    for mutant in self.mutant.map({ [$0] }) ?? SimulationMutant.allCases {
      var configuration = configuration
      configuration.mutant = mutant
      let batch = await SimulationBatch.run(
        seeds: options.range, threads: threads, configuration: configuration)
      isAllFound = isAllFound && batch.hasSeen(mutant)
      if options.json {
        print(batch.json(of: mutant))
      } else {
        let gap = String(repeating: " ", count: max(0, 30 - mutant.rawValue.count))
        let kinds = batch.kinds.map { "\($0.kind.rawValue) \($0.seeds)" }
        print(
          "\(mutant.rawValue)\(gap) found in \(batch.violations.count) of \(options.seeds) "
            + "seeds: " + kinds.joined(separator: ", "))
      }
    }
    if !isAllFound { throw ExitCode(1) }
  }
}

extension SimulationMutant: ExpressibleByArgument {}
