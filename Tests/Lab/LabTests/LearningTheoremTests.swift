import Base
import DeepHash
import HashTraining
import Terminal
import TestScheduling
import Testing
import TrainingSteps

@testable import Benchmarks

@Suite(.computes) struct LearningTheoremTests {
  @Test func theSecureSumRevealsTheMeanButAnUploadDoesNotResembleItsUpdate() throws {
    var random = SplitMix64(seed: 1)
    let updates = (0..<3).map { _ in (0..<2000).map { _ in Float(random.normal()) } }
    let sum = try ObservedSum(of: updates)
    #expect(updates.reduce(sum.mean) { $0.adding($1, times: -1 / 3) }.norm < 1e-3)
    #expect(abs(sum.masked.correlation(with: updates[0])) < 0.2)
  }

  @Test func inversionRecoversAPictureFromItsGradientButNotFromAMaskedUpload() throws {
    var random = SplitMix64(seed: 1)
    let set = TrainingSet(labels: (0..<24).map { $0 % 2 }, classes: ["a", "b"], side: 32) {
      for index in $1.indices { $1[index] = Float(random.uniform(0...0.5)) }
    }
    let network = try NetworkConfiguration(
      channels: 1, depths: [1, 1, 1, 1], dims: [16, 16, 16, 16], bits: 16)
    let model = ModelFile(
      configuration: network,
      parameters: HashNetwork.initialParameters(network, layerScale: 0.5, seed: 1), metadata: [:])
    var experiment = LeakExperiment(
      model: model, set: set, secret: Array(0..<12), known: Array(12..<24), seed: 1)
    experiment.minimumVictims = 1
    experiment.steps = 60
    let rows = try experiment.run([.bestCase, .masked]) { _ in }.rows
    #expect(rows[0].attack[0].isIdentified)
    #expect(rows[0].attack[0].correlation > 0.5)
    #expect(rows[0].baseline[0].correlation < 0.25)
    #expect(rows[1].attack[0].correlation < 0.25)
  }

  /// Each scenario has six victims. The first guess has a correlation of 0.5.
  private func finding(
    leaking: [LeakScenario], hits: Int = 6, baselineHits: Int = 0, correlation: Double = 0.9
  ) throws -> Finding {
    func scores(_ hits: Int, _ correlation: Double) -> [Leaks.Score] {
      (0..<6).map {
        .init(picture: [0], psnr: 9, correlation: correlation, isIdentified: $0 < hits)
      }
    }
    let rows = LeakScenario.all.map { scenario -> Leaks.Row in
      let attack = scores(
        leaking.contains(scenario) ? hits : 0, scenario == .bestCase ? 1 : correlation)
      return .init(
        scenario: scenario, attack: attack, baseline: scores(baselineHits, 0.5), norms: [1])
    }
    return try Leaks(rows: rows, originals: [[0]], side: 1, gallerySize: 5000, steps: 1).finding()
  }

  @Test func theVerdictOnUpdatesFollowsTheLeaksAndNeedsBothControls() throws {
    let tiny = try finding(leaking: [.bestCase, .sum, .trained])
    #expect(tiny.verdict == .doesNotHold)
    #expect(tiny.reason.contains("in 3 of 9 settings, even in a sum"))
    #expect(tiny.tables[0].rows.prefix(3).map(\.last) == ["yes", "yes", "no"])
    #expect(try finding(leaking: [.bestCase]).reason.contains("without a sum"))
    #expect(throws: CommandFailure.self) { try finding(leaking: []) }
    #expect(throws: CommandFailure.self) { try finding(leaking: [.bestCase, .masked]) }
  }

  @Test func aLeakNeedsUnlikelyHitsAndABetterCorrelation() throws {
    let leaking = LeakScenario.realistic + [.bestCase]
    #expect(try finding(leaking: leaking, hits: 2).verdict == .doesNotHold)
    #expect(try finding(leaking: leaking, baselineHits: 1).verdict == .doesNotHold)
    #expect(try finding(leaking: leaking, hits: 1).verdict == .holdsInPart)
    #expect(try finding(leaking: leaking, correlation: 0.4).verdict == .holdsInPart)
  }

  @Test func aWarningStandsBesideTheVerdict() throws {
    var warned = try finding(leaking: [.bestCase])
    warned.warning = "other pictures"
    #expect(warned.sentence.hasPrefix("Holds in part (WARNING: other pictures): "))
  }

  /// 100 queries, of which some are 4 bits from their class and the others 12.
  private func queries(near: Int) -> AttackDistances.Queries {
    let stored = LabelledCodes(
      codes: [0, 0xFFFF].map { HashCode(bits: $0, length: 16) }, labels: [0, 1])
    let codes = (0..<100).map { HashCode(bits: $0 < near ? 0xF : 0xFFF, length: 16) }
    return .init(.away, LabelledCodes(codes: codes, labels: codes.map { _ in 0 }), among: stored)
  }

  @Test func distancesAreCountedByRelevanceAndHaveWilsonsInterval() {
    let queries = queries(near: 80)
    #expect(queries.relevant.probability(within: 3) == 0)
    #expect(queries.relevant.probability(within: 4) == 0.8)
    #expect(queries.others.probability(within: 4) == 0.2)
    let interval = queries.relevant.interval(within: 4)
    #expect(abs(interval.lowerBound - 0.7112) < 1e-4)
    #expect(abs(interval.upperBound - 0.8666) < 1e-4)
  }

  @Test func theVerdictOnDistancesAllowsForSamplingError() {
    func verdict(_ near: Int...) -> Finding.Verdict {
      let model = AttackDistances.Model(
        split: .group, training: .adversarial, queries: near.map(queries))
      return AttackDistances(dataset: "test", models: [model]).finding().verdict
    }
    #expect(verdict(95, 90) == .holds)
    #expect(verdict(95, 78) == .holdsInPart)
    #expect(verdict(95, 50) == .holdsInPart)
    #expect(verdict(78, 78) == .holdsInPart)
    #expect(verdict(74, 50) == .doesNotHold)
    #expect(verdict(60, 50) == .doesNotHold)
  }
}
