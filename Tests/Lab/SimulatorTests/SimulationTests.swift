import Foundation
import Simulator
import TestScheduling
import Testing

/// Serialized because each test uses all processors.
@Suite(.computes, .serialized) struct SimulationTests {
  @Test func nothingIsFound() async {
    let batch = await SimulationBatch.run(seeds: 1...200, configuration: .init())
    for violation in batch.violations {
      Issue.record("\(violation)\nagain: \(SimulationBatch.replay(violation))")
    }
    print("\(batch.text)")
    #expect(batch.total.operations > 10_000, "clients must make progress")
    #expect(batch.total.elections > 1000, "the runs must contain elections")
    #expect(batch.total.snapshots > 20)
    #expect(batch.total.faults["rewrite", default: 0] > 20)
    #expect(batch.total.replacements > 20)
    #expect(batch.total.staleReads > 200)
  }

  @Test(arguments: SimulationMutant.allCases)
  func aKnownBugIsSeen(_ mutant: SimulationMutant) async {
    var configuration = Simulation.Configuration()
    configuration.mutant = mutant
    let batch = await SimulationBatch.run(
      seeds: 1...300, configuration: configuration, endingAt: mutant.seenBy)
    #expect(
      batch.violations.contains { mutant.seenBy.contains($0.kind) },
      "not found in \(batch.seeds) seeds: \(mutant.rawValue)")
  }

  @Test func aSeedGivesTheSameRunTwice() throws {
    for seed: UInt64 in 1...6 {
      #expect(try Simulation.run(seed: seed) == Simulation.run(seed: seed))
    }
  }

  @Test func aViolationIsPlayedAgain() async throws {
    var configuration = Simulation.Configuration()
    configuration.mutant = .votesWithoutLogCheck
    let batch = await SimulationBatch.run(seeds: 1...20, configuration: configuration)
    let violation = try #require(batch.violations.first)
    #expect(
      SimulationBatch.replay(violation, mutant: .votesWithoutLogCheck)
        == "sfmedir-lab simulate --from \(violation.seed) --seeds 1 --verbose --mutant "
        + "votesWithoutLogCheck"
    )
    let again = #expect(throws: Simulation.Violation.self) {
      try Simulation.run(seed: violation.seed, configuration: configuration)
    }
    #expect(again?.description == violation.description)
  }

  @Test func seedsEndWithTheLastThereIs() async {
    let batch = await SimulationBatch.run(
      seeds: (.max - 1)...(.max), threads: 3, configuration: .init())
    #expect(batch.seeds == 2)
  }

  @Test func jsonHasTheViolations() async throws {
    var configuration = Simulation.Configuration()
    configuration.mutant = .votesWithoutLogCheck
    let batch = await SimulationBatch.run(seeds: 1...20, configuration: configuration)
    let first = try #require(batch.violations.first)
    let line = try #require(
      JSONSerialization.jsonObject(with: Data(batch.json(mutant: .votesWithoutLogCheck).utf8))
        as? [String: Any])
    #expect(line["seen_in"] as? Int == batch.violations.count)
    #expect((line["seen_by"] as? [String: Int])?["lost_commit"] ?? 0 > 0)
    let violations = try #require(line["violations"] as? [[String: Any]])
    #expect(violations.count == batch.violations.count)
    #expect(violations.first?["seed"] as? UInt64 == first.seed)
    #expect(violations.first?["kind"] as? String == first.kind.rawValue)
    #expect(
      violations.first?["again"] as? String
        == SimulationBatch.replay(first, mutant: .votesWithoutLogCheck))

    let mutant = try #require(
      JSONSerialization.jsonObject(with: Data(batch.json(of: .votesWithoutLogCheck).utf8))
        as? [String: Any])
    #expect(mutant["expected_by"] as? [String] == ["lost_commit"])
    #expect(mutant["seen"] as? Bool == batch.hasSeen(.votesWithoutLogCheck))
  }
}
