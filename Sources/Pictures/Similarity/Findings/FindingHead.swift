/// A head that says which findings are plausible for a picture of one kind. A picture can have any
/// number of them (docs/design/search.md#learning-from-reports).
public struct FindingHead: Sendable {
  /// The output of a pooled head for one finding, which competes with the site's own.
  public struct Pooled: Sendable {
    let finding: Int
    let weights: [Float]
    let campaign: String
    /// Whether the pooled head has learned from this site.
    let hasSeenSite: Bool
  }

  /// The validation of each finding.
  public private(set) var validations: [FindingValidation] = []
  /// For each finding, the campaign of the pooled head that predicts it, or nil.
  public private(set) var campaigns: [String?]
  /// The weights, in the shape [finding][768].
  private var weights: [Float]
  /// What each finding's product with an embedding is measured from.
  private var offsets: [Float]

  /// The lift from which a finding is plausible. It was chosen on the train part of `pairs`.
  private static let leastLift = 0.2

  /// The findings that have passed their validation.
  public var used: [Int] { validations.indices.filter { validations[$0].obstacle == nil } }

  /// Fits a head, and validates each finding in five folds by patient. The time is linear in the
  /// number of examples.
  ///
  /// - Parameter examples: pictures of one kind. Of a patient's pictures, the validation prefers
  ///   the first.
  public init(_ examples: [FindingExample], pooled: [Pooled] = []) {
    let sample = FindingSample(examples)
    let count = sample.findingCount
    campaigns = Array(repeating: nil, count: count)
    weights = Array(repeating: 0, count: count * Embedding.count)
    offsets = Array(repeating: 0, count: count)
    var scores = [[Float?]](repeating: examples.map { _ in 0 }, count: count)
    // A fit takes a tenth of a second even for few pictures.
    if Set(examples.map(\.patient)).count >= 2 * FindingValidation.fewestPatients {
      fit(sample, scoring: &scores)
    }
    validations = (0..<count).map { FindingValidation(of: $0, in: sample, scores: scores[$0]) }
    for offer in pooled { consider(offer, sample) }
  }

  private mutating func fit(_ sample: FindingSample, scoring scores: inout [[Float?]]) {
    let count = sample.findingCount
    let targets = (0..<count).map(sample.targets)
    let folds = (0..<FindingSample.folds).map { fold in
      sample.examples.indices.filter { sample.fold(of: $0) == fold }
    }
    let parts = folds.map { FindingSums($0, of: sample, targets: targets) }
    var all = parts[0]
    for part in parts.dropFirst() { all.add(part) }
    guard let solved = all.solve() else { return }
    weights = solved
    offsets = Matrix.products(all.mean, solved, inner: Embedding.count)
    for (held, part) in zip(folds, parts) {
      var rest = all
      rest.add(part, times: -1)
      guard let weights = rest.solve() else { continue }
      let offsets = Matrix.products(rest.mean, weights, inner: Embedding.count)
      for (at, score) in sample.scores(of: held, by: weights).enumerated() {
        scores[at % count][held[at / count]] = score - offsets[at % count]
      }
    }
  }

  /// Takes the pooled output for a finding if it passes here, and the site's own is no better.
  private mutating func consider(_ offer: Pooled, _ sample: FindingSample) {
    let all = sample.scores(of: Array(sample.examples.indices), by: offer.weights)
    let unseen = zip(sample.examples, all).map { example, score in
      offer.hasSeenSite && !FindingExample.isHeldOut(example.patient) ? nil : score
    }
    let validation = FindingValidation(of: offer.finding, in: sample, scores: unseen)
    let own = validations[offer.finding]
    // The unseen patients may be too few to show that one device has all cases.
    guard validation.obstacle == nil, own.obstacle != .oneSetup,
      own.obstacle != nil || own.auroc ?? 0 <= validation.auroc ?? 0
    else { return }
    validations[offer.finding] = validation
    campaigns[offer.finding] = offer.campaign
    offsets[offer.finding] = 0
    let first = offer.finding * Embedding.count
    weights.replaceSubrange(first..<first + Embedding.count, with: offer.weights)
  }

  /// Returns the used findings that are plausible for a picture, the most plausible first.
  ///
  /// A finding is plausible if it is more frequent among such pictures than usual. Plain shares
  /// would name the common findings for every picture.
  public func plausibleFindings(for picture: Embedding) -> [Int] {
    let scores = Matrix.products(picture.unit, weights, inner: Embedding.count)
    return used.map { (lift: validations[$0].lift(ofScore: scores[$0] - offsets[$0]), finding: $0) }
      .filter { $0.lift > Self.leastLift }.sorted(by: >).map(\.finding)
  }
}
