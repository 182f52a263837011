import Base
import Foundation
import Glibc
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import RPCTesting

/// Runs the RPC on a faulty network that is simulated from a seed. A failure prints the seed and
/// the events. `SFMEDIR_SEED=<seed> swift test --filter SimulationTests` repeats it, and
/// `SFMEDIR_SIMULATIONS=<count>` sets the number of random seeds.
@Suite(.calls, .serialized) struct SimulationTests {
  private static let givenSeed = number("SFMEDIR_SEED")
  private static let freshSeeds = number("SFMEDIR_SIMULATIONS") ?? 30

  private static func number(_ variable: String) -> UInt64? {
    getenv(variable).flatMap { UInt64(String(cString: $0)) }
  }

  private static let shownLines = givenSeed == nil ? 200 : 100_000

  /// Runs a seed. If there is a problem, runs it again and prints the transcript.
  private func check(_ seed: UInt64) -> Simulation.Outcome {
    let outcome = Simulation(seed: seed).run()
    if !outcome.problems.isEmpty {
      let again = Simulation(seed: seed, keepsText: true).run()
      Issue.record(
        """
        SFMEDIR_SEED=\(seed)
        \(again.lines.suffix(Self.shownLines).joined(separator: "\n"))
        \(outcome.problems.prefix(10).joined(separator: "\n"))
        """)
    }
    return outcome
  }

  @Test func everyCallEndsOnceAndNothingLeaks() async {
    await blocking { everyCallEndsOnce() }
  }

  private func everyCallEndsOnce() {
    if let seed = Self.givenSeed {
      let outcome = check(seed)
      print("seed \(seed): digest \(outcome.digest), \(outcome.statuses)")
      return
    }
    var statuses: [StatusCode: Int] = [:]
    var failures = 0
    let fresh = (0..<Self.freshSeeds).map { _ in UInt64.random(in: 0...UInt64.max) }
    for seed in Array(1...70) + fresh {
      let outcome = check(seed)
      statuses.merge(outcome.statuses) { $0 + $1 }
      if !outcome.problems.isEmpty { failures += 1 }
      // Many seeds find the same bug.
      if failures == 3 { break }
    }
    print("simulated calls: \(statuses.sorted { $0.key.rawValue < $1.key.rawValue })")
    // The simulation must cover both successes and failures.
    for code in [StatusCode.ok, .cancelled, .deadlineExceeded, .unavailable, .notFound] {
      #expect(statuses[code, default: 0] > 50, "\(code)")
    }
  }

  @Test func equalSeedsGiveEqualRuns() async {
    await blocking { compareRuns() }
  }

  private func compareRuns() {
    var digests: Set<UInt64> = []
    for seed in UInt64(1)...20 {
      let first = Simulation(seed: seed).run()
      let second = Simulation(seed: seed).run()
      #expect(first.digest == second.digest, "seed \(seed)")
      digests.insert(first.digest)
    }
    #expect(digests.count == 20)
  }

  enum Sabotage: CaseIterable { case drops, swaps, alters }

  /// Checks that the simulation's checks can fail.
  @Test(arguments: Sabotage.allCases) func aBrokenTransportIsDetected(_ sabotage: Sabotage) async {
    await blocking { expectDetection(sabotage) }
  }

  private func expectDetection(_ sabotage: Sabotage) {
    for seed in UInt64(1)...10 {
      let simulation = Simulation(seed: seed, hasFaults: false)
      var large = 0
      var kept: (lane: SimulatedLane, parcel: Parcel)?
      simulation.network.sabotage = { lane, parcel in
        guard case .bytes(var bytes) = parcel else { return [parcel] }
        if let first = kept, first.lane === lane {
          kept = nil
          return [parcel, first.parcel]
        }
        // Damage several pieces, because a single one may belong to a call that is cancelled
        // anyway.
        if bytes.count > 4000 { large += 1 }
        guard bytes.count > 4000, large % 5 == 0 else { return [parcel] }
        switch sabotage {
        case .drops: return []
        case .swaps:
          kept = (lane, parcel)
          return []
        case .alters:
          bytes[bytes.count / 2] ^= 1
          return [.bytes(bytes)]
        }
      }
      let outcome = simulation.run()
      #expect(!outcome.problems.isEmpty, "seed \(seed)")
    }
  }
}
