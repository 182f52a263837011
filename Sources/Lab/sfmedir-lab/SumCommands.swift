import ArgumentParser
import Base
import Simulator

struct SumCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sum",
    abstract: "Simulate rounds of a federation under faults, one run for each seed.",
    discussion: """
      Participants drop out, give wrong shares and restart. The coordinator restarts or is \
      hostile. Messages are lost, repeated and reordered. Each step is checked against the \
      invariants M1 to M5 and C1 to C4 of docs/design/federation.md.

      EXAMPLE
        sfmedir-lab simulate sum --seeds 10000
        sfmedir-lab simulate sum --from 4711 --seeds 1 --verbose
        sfmedir-lab simulate sum --mutants

      JSON: one line with seeds, counts (of outcomes and faults), violations (a list with seed, \
      kind, text). With --mutants one line for each bug with mutant, seeds, expected_by (the \
      check that must find it), seen_in (the number of seeds in which it has).

      Exit status: 0 no violation (with --mutants: every bug found), 1 otherwise, 64 usage.
      """)

  @OptionGroup var options: SeedOptions
  @Option(name: .long, help: "Inject this bug.")
  var mutant: SumSimulation.Mutant?

  func run() throws {
    let isGood =
      options.mutants
      ? !(mutant.map { [$0] } ?? SumSimulation.Mutant.allCases).map(hunt).contains(false)
      : simulate()
    if !isGood { throw ExitCode(1) }
  }

  private func report(_ mutant: SumSimulation.Mutant?) -> SumSimulation.Report {
    let log: (String) -> Void = { print($0) }
    return SumSimulation.run(seeds: options.range, mutant: mutant, log: options.verbose ? log : nil)
  }

  private func simulate() -> Bool {
    let report = report(mutant)
    let counts = report.counts.sorted { $0.key < $1.key }
    if options.json {
      let violations: [JSONValue] = report.violations.map {
        .object([
          "seed": .unsigned($0.seed), "kind": .string($0.kind.rawValue), "text": .string($0.text),
        ])
      }
      let line: JSONObject = [
        "seeds": JSONValue(options.seeds),
        "counts": .object(counts.reduce(into: [:]) { $0[$1.key] = JSONValue($1.value) }),
        "violations": .array(violations),
      ]
      print(line.line)
    } else {
      print("\(options.seeds) seeds, \(report.violations.count) violations")
      print(counts.map { "\($0.key) \($0.value)" }.joined(separator: ", "))
      for violation in report.violations.prefix(10) {
        print("  \(violation)")
        print(
          "    again: sfmedir-lab simulate sum --from \(violation.seed) --seeds 1 --verbose"
            + (mutant.map { " --mutant \($0.rawValue)" } ?? ""))
      }
    }
    return report.violations.isEmpty
  }

  private func hunt(_ mutant: SumSimulation.Mutant) -> Bool {
    let seen = report(mutant).violations.count { $0.kind == mutant.seenBy }
    let line: JSONObject = [
      "mutant": .string(mutant.rawValue), "seeds": JSONValue(options.seeds),
      "expected_by": .string(mutant.seenBy.rawValue), "seen_in": JSONValue(seen),
    ]
    let name = "\(mutant.seenBy.rawValue) \(mutant.rawValue)"
    print(options.json ? line.line : "\(name): found in \(seen) of \(options.seeds) seeds")
    return seen > 0
  }
}

extension SumSimulation.Mutant: ExpressibleByArgument {}

struct SumCostCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sum-cost",
    abstract: "Measure the CPU time and the bytes of one session of a federation.",
    discussion: """
      All participants and the coordinator run in this process, with real cryptography. The times \
      include the serialization of their states, but no disk and no network.

      EXAMPLE
        sfmedir-lab simulate sum-cost --participants 10

      JSON: one line with participants, parameters, coordinator_milliseconds, and the maximum over \
      the participants of participant_milliseconds, sent_bytes, received_bytes (without the \
      model); build.
      """)

  @Option(name: .long, help: "Number of participants, 3 to 64.")
  var participants = 10
  @Option(name: .long, help: "Number of parameters.")
  var parameters = 1_179_312
  @Flag(name: .long, help: "Compute the median instead of the secure sum.")
  var median = false
  @Flag(name: .long, help: "Print one JSON object.")
  var json = false

  func validate() throws {
    guard (3...64).contains(participants) else { throw ValidationError("--participants: 3 to 64") }
  }

  func run() throws {
    let cost = try SumCost(participants: participants, parameters: parameters, isMedian: median)
    let coordinator = Int(1000 * cost.coordinatorSeconds)
    let participant = Int(1000 * (cost.participants.map(\.seconds).max() ?? 0))
    let sent = cost.participants.map(\.sentBytes).max() ?? 0
    let received = cost.participants.map(\.receivedBytes).max() ?? 0
    let line: JSONObject = [
      "participants": JSONValue(participants), "parameters": JSONValue(parameters),
      "coordinator_milliseconds": JSONValue(coordinator),
      "participant_milliseconds": JSONValue(participant),
      "sent_bytes": JSONValue(sent), "received_bytes": JSONValue(received),
      "build": .string(Build.kind),
    ]
    let text = """
      \(participants) participants, \(parameters) parameters, \(Build.kind) build
      coordinator: \(coordinator) ms of CPU
      participant: \(participant) ms of CPU, \(sent) bytes sent, \(received) received \
      beside the model
      """
    print(json ? line.line : text)
  }
}
