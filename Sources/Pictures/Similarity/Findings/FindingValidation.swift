/// How well a head predicts one finding for patients that it has not seen
/// (docs/design/search.md#validation).
public struct FindingValidation: Sendable, Equatable {
  /// The reason why searches do not offer a finding.
  public enum Obstacle: String, Sendable {
    case tooFewWith = "too few patients have it"
    case tooFewWithout = "too few patients lack it"
    case oneSetup = "only one device, projection or site has it"
    case setupPredicts = "device, projection and site predict it as well as the pictures"
    case weak = "the pictures do not predict it well enough"
    case unsure = "too few cases to rule out luck"
  }

  /// The number of patients with the finding.
  public let present: Int
  /// The number of patients without the finding.
  public let absent: Int
  /// How often a patient with the finding scores above one without it, if both have the same setup.
  /// It is nil if there are too few patients.
  public private(set) var auroc: Double?
  /// How often the finding's share in a patient's setup alone orders two such patients rightly.
  public private(set) var aurocWithout = 0.5
  public private(set) var obstacle: Obstacle?
  /// The line that turns a score into a lift: by how many standard deviations the finding is more
  /// frequent than usual.
  private var slope = 0.0
  private var meanScore = 0.0

  public static let fewestPatients = 10
  private static let leastAUROC = 0.7
  private static let leastGain = 0.02
  /// The standard errors by which the AUROC must exceed 0.5. This is 3 true ones: the folds learn
  /// from each other's patients, which doubles the variance.
  private static let leastErrors = 4.2

  /// Validates a finding.
  ///
  /// - Parameter scores: for each example, the output of a head that has not seen its patient, or
  ///   nil if there is no such head.
  init(of finding: Int, in sample: FindingSample, scores: [Float?]) {
    let witnesses = sample.witnesses(of: finding)
    let trials = witnesses.compactMap { at in
      scores[at].map {
        Trial(
          example: at, stratum: sample.strata[at], score: Double($0),
          isPresent: sample.examples[at].findings[finding] == true)
      }
    }
    present = witnesses.count { sample.examples[$0].findings[finding] == true }
    absent = witnesses.count - present
    let with = trials.count(where: \.isPresent)
    guard min(with, trials.count - with) >= Self.fewestPatients else {
      obstacle = with < Self.fewestPatients ? .tooFewWith : .tooFewWithout
      return
    }
    let (auroc, errors) = Self.concordance(trials)
    self.auroc = auroc
    aurocWithout = max(0.5, Self.concordance(Self.scoredBySetup(trials, in: sample)).auroc)
    calibrate(trials)
    if sample.parts.contains(where: { Self.isConfined(trials, to: $0) }) {
      obstacle = .oneSetup
    } else if auroc < aurocWithout + Self.leastGain,
      aurocWithout >= Self.leastAUROC - Self.leastGain
    {
      obstacle = .setupPredicts
    } else if auroc < Self.leastAUROC {
      obstacle = .weak
    } else if errors < Self.leastErrors || slope <= 0 {
      obstacle = .unsure
    }
  }

  func lift(ofScore score: Float) -> Double { slope * (Double(score) - meanScore) }

  private struct Trial {
    let example: Int
    var stratum: Int
    var score: Double
    let isPresent: Bool
  }

  /// Returns the AUROC within the strata, and by how many standard errors it exceeds 0.5 (the test
  /// of van Elteren, 1960).
  private static func concordance(_ trials: [Trial]) -> (auroc: Double, errors: Double) {
    var sum = 0.0
    var count = 0.0
    var variance = 0.0
    for (_, stratum) in Dictionary(grouping: trials, by: \.stratum).sorted(by: { $0.key < $1.key })
    {
      let with = Double(stratum.count(where: \.isPresent))
      let without = Double(stratum.count) - with
      guard with > 0, without > 0 else { continue }
      var below = 0.0
      for (_, equal) in Dictionary(grouping: stratum, by: \.score).sorted(by: { $0.key < $1.key }) {
        let others = Double(equal.count { !$0.isPresent })
        sum += (Double(equal.count) - others) * (below + others / 2) / without
        below += others
      }
      count += with
      variance += with * (with + without + 1) / (12 * without)
    }
    return count == 0 ? (0.5, 0) : (sum / count, (sum - count / 2) / variance.squareRoot())
  }

  /// Returns the trials in one stratum. Each has as its score by how much the finding is more
  /// frequent in its own stratum than in all, among the patients of the other folds.
  private static func scoredBySetup(_ trials: [Trial], in sample: FindingSample) -> [Trial] {
    func share(_ some: [Trial]) -> Double {
      Double(some.count(where: \.isPresent)) / Double(max(1, some.count))
    }
    return (0..<FindingSample.folds).flatMap { fold in
      let others = trials.filter { sample.fold(of: $0.example) != fold }
      let usual = share(others)
      let shares = Dictionary(grouping: others, by: \.stratum).mapValues(share)
      return trials.filter { sample.fold(of: $0.example) == fold }.map { trial in
        var trial = trial
        trial.score = (shares[trial.stratum] ?? usual) - usual
        trial.stratum = 0
        return trial
      }
    }
  }

  /// Whether all patients with the finding have one value of a part of the setup, although the
  /// others should have enough cases for a validation. Nothing is known about their pictures.
  private static func isConfined(_ trials: [Trial], to part: [Int]) -> Bool {
    let with = trials.filter(\.isPresent)
    guard case let values = Set(with.map { part[$0.example] }), values.count == 1 else {
      return false
    }
    let inside = trials.count { values.contains(part[$0.example]) }
    return with.count * (trials.count - inside) >= fewestPatients * inside
  }

  /// Fits the line from scores to lifts, within the strata.
  private mutating func calibrate(_ trials: [Trial]) {
    let count = Double(trials.count)
    meanScore = trials.reduce(0) { $0 + $1.score } / count
    var covariance = 0.0
    var variance = 0.0
    for (_, stratum) in Dictionary(grouping: trials, by: \.stratum).sorted(by: { $0.key < $1.key })
    {
      let mean = stratum.reduce(0) { $0 + $1.score } / Double(stratum.count)
      for trial in stratum {
        if trial.isPresent { covariance += trial.score - mean }
        variance += (trial.score - mean) * (trial.score - mean)
      }
    }
    let share = Double(trials.count(where: \.isPresent)) / count
    let deviation = (share * (1 - share)).squareRoot()
    slope = variance > 0 ? covariance / variance / deviation : 0
  }
}
