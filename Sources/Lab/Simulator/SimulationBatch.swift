import Base
import Glibc
import Raft

/// The combined results of simulating the consensus with many seeds, which run in parallel.
public struct SimulationBatch: Sendable {
  public private(set) var seeds = 0
  public private(set) var violations: [Simulation.Violation] = []
  public private(set) var total = Simulation.Report()
  public private(set) var seconds = 0.0

  /// Simulates the consensus once for each seed of a range, and returns the combined results.
  ///
  /// - Parameters:
  ///   - threads: the number of simulations that run at once, or 0 for one on each processor.
  ///   - wanted: no further seed starts after one of these checks has failed. If the set is empty,
  ///     all seeds run.
  public static func run(
    seeds: ClosedRange<UInt64>, threads: Int = 0, configuration: Simulation.Configuration,
    endingAt wanted: Set<Simulation.Violation.Kind> = []
  ) async -> SimulationBatch {
    let count = threads > 0 ? threads : max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
    let began = SystemClock().monotonicNanoseconds()
    // The next seed to simulate. It is nil after the last seed, which may be the maximum of its
    // type.
    let next = Locked<UInt64?>(seeds.lowerBound)
    var batch = await withTaskGroup(of: SimulationBatch.self) { group in
      for _ in 0..<count {
        group.addTask {
          var part = SimulationBatch()
          while let seed = next.withLock({ next -> UInt64? in
            defer { next = next == seeds.upperBound ? nil : next.map { $0 + 1 } }
            return next
          }) {
            part.simulate(seed, configuration)
            if let last = part.violations.last, wanted.contains(last.kind) {
              next.withLock { $0 = nil }
            }
          }
          return part
        }
      }
      return await group.reduce(into: SimulationBatch()) { $0.add($1) }
    }
    batch.violations.sort { $0.seed < $1.seed }
    batch.seconds = Double(SystemClock().monotonicNanoseconds() - began) / 1e9
    return batch
  }

  private mutating func simulate(_ seed: UInt64, _ configuration: Simulation.Configuration) {
    seeds += 1
    do {
      try total.add(Simulation.run(seed: seed, configuration: configuration))
    } catch let violation as Simulation.Violation {
      violations.append(violation)
    } catch {
      violations.append(
        .init(seed: seed, time: 0, kind: .simulator, text: "the simulation failed: \(error)")
      )
    }
  }

  private mutating func add(_ other: SimulationBatch) {
    seeds += other.seeds
    violations += other.violations
    total.add(other.total)
  }

  public var seedsPerSecond: Double { seconds > 0 ? Double(seeds) / seconds : 0 }

  /// The checks that have failed, each with the number of seeds in which it failed, the most
  /// frequent first.
  public var kinds: [(kind: Simulation.Violation.Kind, seeds: Int)] {
    Simulation.Violation.Kind.allCases.map { kind in
      (kind, violations.count { $0.kind == kind })
    }.filter { $0.seeds > 0 }.sorted { ($1.seeds, $0.kind.rawValue) < ($0.seeds, $1.kind.rawValue) }
  }

  /// Returns the command line that repeats the simulation in which a check has failed. `mutant` is
  /// the bug that was injected into it, if any.
  public static func replay(
    _ violation: Simulation.Violation, mutant: SimulationMutant? = nil
  ) -> String {
    "sfmedir-lab simulate --from \(violation.seed) --seeds 1 --verbose"
      + (mutant.map { " --mutant \($0.rawValue)" } ?? "")
  }

  /// A summary of the simulations of all seeds for people, in three lines: the numbers of failed
  /// checks, of operations and of faults.
  public var text: String {
    """
    \(seeds) seeds, \(violations.count) violations, \(rounded(seedsPerSecond)) seeds/s
      \(total.operations) operations (\(total.unknownOperations) with unknown outcome), \
    \(total.commits) entries committed
      \(total.elections) elections, \(total.crashes) crashes, \(total.cuts) cuts, \
    \(total.snapshots) snapshots, \(total.replacements) nodes replaced, \
    \(total.staleReads) reads at followers
    """
  }

  /// Returns the total counts and the failed checks of all seeds as one line of JSON.
  ///
  /// - Parameter mutant: the bug that was injected, or nil for none. The JSON needs it for the
  ///   command lines that repeat the failed simulations.
  public func json(mutant: SimulationMutant? = nil) -> String {
    let line: JSONObject = [
      "seeds": JSONValue(seeds), "seeds_per_second": JSONValue(rounded(seedsPerSecond)),
      "operations": JSONValue(total.operations),
      "unknown_operations": JSONValue(total.unknownOperations),
      "committed": JSONValue(total.commits), "elections": JSONValue(total.elections),
      "crashes": JSONValue(total.crashes), "cuts": JSONValue(total.cuts),
      "snapshots": JSONValue(total.snapshots), "replacements": JSONValue(total.replacements),
      "stale_reads": JSONValue(total.staleReads),
      "fingerprint": .string(String(total.fingerprint, radix: 16)),
      "seen_in": JSONValue(violations.count), "seen_by": seenBy,
      "violations": .array(
        violations.map { violation in
          .object([
            "seed": .unsigned(violation.seed), "time_milliseconds": JSONValue(violation.time),
            "kind": .string(violation.kind.rawValue), "text": .string(violation.text),
            "again": .string(Self.replay(violation, mutant: mutant)),
          ])
        }),
    ]
    return line.line
  }

  /// Returns a line of JSON that says in how many seeds, and by which checks, an injected bug was
  /// found.
  public func json(of mutant: SimulationMutant) -> String {
    let line: JSONObject = [
      "mutant": .string(mutant.rawValue), "seeds": JSONValue(seeds),
      "seen_in": JSONValue(violations.count), "seen_by": seenBy,
      "expected_by": .array(mutant.seenBy.map(\.rawValue).sorted().map { .string($0) }),
      "seen": .bool(hasSeen(mutant)),
    ]
    return line.line
  }

  /// Returns whether an injected bug was found by one of the checks that are expected to find it.
  public func hasSeen(_ mutant: SimulationMutant) -> Bool {
    violations.contains { mutant.seenBy.contains($0.kind) }
  }

  private var seenBy: JSONValue {
    .object(kinds.reduce(into: [:]) { $0[$1.kind.rawValue] = JSONValue($1.seeds) })
  }

  private func rounded(_ value: Double) -> Double { (value * 10).rounded() / 10 }
}
