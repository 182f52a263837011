import Base
import Campaigns
import HashTraining
import TestScheduling
import Testing

@Suite(.computes) struct VetoTests {
  /// The positions at which a participant with 90 held-out pictures of three classes objects.
  private func objections(
    models: Int, _ strictness: Veto.Strictness = .strict, picturesOfPatient: Int = 1,
    precision: (_ position: Int, _ picture: Int) -> Double
  ) -> [Int] {
    var veto = Veto()
    return (0..<models).filter { position in
      let queries = (0..<90).map {
        Veto.Query(
          id: "\($0)", patient: [UInt8($0 / picturesOfPatient)], label: $0 % 3,
          precision: precision(position, $0))
      }
      return veto.judge(queries, position: position, vetoLoss: 0.05, chance: 0.3, strictness)
        .objects
    }
  }

  @Test func noiseGivesNoObjectionButPoisonDoes() {
    var random = SplitMix64(seed: 1)
    let found = objections(models: 101) { position, _ in
      random.uniform(0...1) < (position == 100 ? 0.3 : 0.8) ? 1 : 0
    }
    #expect(found == [100])
  }

  @Test func smallLossesAddUp() {
    #expect(objections(models: 9) { position, _ in 0.9 - 0.012 * Double(position) } == [8])
  }

  @Test func oneClassIsProtectedUnlessItAlwaysFluctuates() {
    #expect(objections(models: 8) { $0 == 7 && $1 % 3 == 0 ? 0.8 : 0.9 } == [7])
    #expect(objections(models: 8) { $0 % 2 == 1 && $1 % 3 == 0 ? 0.8 : 0.9 } == [])
  }

  @Test func thePicturesOfOnePatientCountOnce() {
    #expect(objections(models: 2) { $0 == 1 && $1 < 18 ? 0 : 1 } == [1])
    #expect(objections(models: 2, picturesOfPatient: 18) { $0 == 1 && $1 < 18 ? 0 : 1 } == [])
  }

  @Test func aLaterStageSettlesFirst() throws {
    #expect(objections(models: 2, .lenient) { position, _ in [0.9, 0.7][position] } == [])
    #expect(objections(models: 2, .lenient) { position, _ in [0.9, 0.5][position] } == [1])
    let stages = ["clean", "adversarial", "last"].map {
      #"{"name": "\#($0)", "rounds": 80, "local_epochs": 1, "average_decay": 0.9999}"#
    }
    let plan = try TestSite.plan(
      CampaignTerms(parsing: smallTerms(#""stages": [\#(stages.joined(separator: ","))]"#)))
    let found = [(0, 1), (1, 8), (1, 9), (2, 8), (0, 80)].map {
      plan.strictness(stage: $0, position: $1, pictures: 100)
    }
    #expect(found == [.strict, .off, .strict, .lenient, .lenient])
  }
}
