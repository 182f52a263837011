import Simulator
import TestScheduling
import Testing

@Suite(.computes) struct SumSimulationTests {
  @Test func noSeedBreaksAnInvariant() {
    let report = SumSimulation.run(seeds: 1...300)
    #expect(report.violations == [])
    let expected = [
      "done", "drop_outs", "duplicates", "failed", "further_sessions", "hostile_rounds", "lost",
      "named_participants", "refused_attacks", "restarts", "rolled_back",
    ]
    #expect(report.counts.keys.sorted() == expected)
  }

  @Test func aSeedGivesTheSameRun() {
    #expect(SumSimulation.run(seeds: 1...10) == SumSimulation.run(seeds: 1...10))
  }

  @Test(arguments: SumSimulation.Mutant.allCases)
  func theCheckOfItsInvariantFindsAMutant(mutant: SumSimulation.Mutant) {
    let isFound = (1...300 as ClosedRange<UInt64>).contains {
      SumSimulation.run(seeds: $0...$0, mutant: mutant).violations.first?.kind == mutant.seenBy
    }
    #expect(isFound)
  }

  @Test func fiveParticipantsSendFarLessThanAPercentBesideTheDefaultModel() throws {
    let cost = try SumCost(participants: 5, parameters: 20_001, isMedian: false)
    #expect(cost.participants.allSatisfy { $0.sentBytes < 90_000 && $0.receivedBytes < 15_000 })
  }
}
