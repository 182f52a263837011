/// A cross-validation by patient: how often a head that has not seen the query's patient prefers
/// the right class, and the share of that class among the nearest other patients.
public struct HeadValidation: Sendable, Equatable {
  /// What the labels recommend for pictures of their kind.
  public enum Verdict: String, Sendable {
    /// The head chooses the groups.
    case head
    /// The hash network knows these classes better than the encoder, and resists attacks.
    case descriptors
    case nothing
  }

  public let queries: Int
  /// With the head, or by descriptors if that is the verdict.
  public let precision: Double
  /// By the fused ranking, or by descriptors if these are better and are not the verdict.
  public let precisionWithout: Double
  public let verdict: Verdict
  /// The true class is this close to the preferred one for 95 % of new pictures (conformal
  /// prediction; Vovk et al., 2005).
  public let margin: Double

  private static let folds = 5
  private static let coverage = 0.95
  private static let maximumQueries = 500
  /// Smaller differences of the precision do not matter.
  private static let leastGain = 0.02

  /// The figures of a campaign, whose errors are not known.
  public init(queries: Int, precision: Double, precisionWithout: Double, margin: Double) {
    self.margin = margin
    (self.queries, self.precision, self.precisionWithout) = (queries, precision, precisionWithout)
    verdict = precision - precisionWithout >= Self.leastGain ? .head : .nothing
  }

  /// - Parameters:
  ///   - pictures: in random order. They are both the queries and the stored pictures.
  ///   - containsThem: whether the sums include these pictures, which each fold must take out.
  ///   - mayChooseDescriptors: false if only the head's figures are wanted.
  public init(
    _ pictures: [LabelledPicture], of sums: HeadSums, containsThem: Bool,
    mayChooseDescriptors: Bool = false
  ) {
    let trials = Self.trials(pictures, sums, containsThem)
    func estimate(_ value: (Trial) -> Double) -> Estimate {
      Estimate(trials.map { ($0.patient, value($0)) })
    }
    let (head, fused, robust) = (estimate(\.head), estimate(\.fused), estimate(\.descriptors))
    let gain = estimate { $0.head - (robust.mean > fused.mean ? $0.descriptors : $0.fused) }
    // Always answering with the most frequent class reaches this. Among many meaningless keys, one
    // would often win without that test.
    let largest = Dictionary(grouping: pictures, by: \.label).values.map(\.count).max() ?? 0
    let luck = Double(largest) / Double(max(1, pictures.count))
    if head.exceeds(luck, by: 3), gain.mean >= Self.leastGain {
      verdict = .head
    } else if mayChooseDescriptors, robust.exceeds(luck, by: 3),
      estimate({ $0.descriptors - $0.fused }).exceeds(-Self.leastGain, by: 1.64),
      // Both networks know a key such as the modality. It says nothing about the encoder's worth.
      estimate({ $0.descriptors - $0.embeddings }).exceeds(Self.leastGain, by: 1.64)
    {
      verdict = .descriptors
    } else {
      verdict = .nothing
    }
    queries = trials.count
    let shortfalls = trials.map(\.shortfall).sorted()
    margin = shortfalls.dropFirst(Int(Self.coverage * Double(queries))).first ?? 0
    (precision, precisionWithout) =
      verdict == .descriptors ? (robust.mean, fused.mean) : (head.mean, head.mean - gain.mean)
  }

  /// The precision of one query by each ranking.
  private struct Trial {
    let patient: UInt64
    /// How far the true class's output lies below the highest one.
    let shortfall: Double
    let (fused, descriptors, embeddings): (Double, Double, Double)

    var head: Double { shortfall == 0 ? 1 : 0 }
  }

  private static func trials(_ pictures: [LabelledPicture], _ sums: HeadSums, _ containsThem: Bool)
    -> [Trial]
  {
    var folds: [UInt64: Int] = [:]
    for picture in pictures where folds[picture.patient] == nil {
      folds[picture.patient] = folds.count % Self.folds
    }
    let patients = Dictionary(grouping: pictures, by: \.label).mapValues {
      Set($0.map(\.patient)).count
    }
    let set = PictureSample(pictures.map { ($0.embedding, $0.descriptor, $0.patient) })
    var trials: [Trial] = []
    for fold in 0..<Self.folds {
      let held = pictures.indices.filter { folds[pictures[$0].patient] == fold }
      let rest =
        containsThem
        ? sums.subtracting(HeadSums(held.map { pictures[$0] }, classes: sums.counts.count)) : sums
      let weights = rest.solve()
      set.compare(Array(held.prefix(maximumQueries / Self.folds))) { query, distances in
        let (label, patient) = (pictures[query].label, pictures[query].patient)
        // A rare class cannot fill ten results.
        let count = max(1, min(10, (patients[label] ?? 0) - 1))
        func precision(_ distances: [Float]) -> Double {
          let nearest = set.nearest(count, by: distances, besides: patient)
          return Double(nearest.count { pictures[$0].label == label }) / Double(count)
        }
        trials.append(
          Trial(
            patient: patient,
            shortfall: Double(weights?.shortfalls(pictures[query].embedding)[label] ?? 1),
            fused: precision(distances.fused), descriptors: precision(distances.descriptors),
            embeddings: precision(distances.embeddings)))
      }
    }
    return trials
  }
}

/// A mean, and its standard error between patients.
private struct Estimate {
  let mean: Double
  private let error: Double

  init(_ values: [(patient: UInt64, value: Double)]) {
    let count = Double(max(1, values.count))
    let mean = values.reduce(0) { $0 + $1.value } / count
    let deviations = Dictionary(values.map { ($0, $1 - mean) }, uniquingKeysWith: +).values
    (self.mean, error) = (mean, deviations.reduce(0) { $0 + $1 * $1 }.squareRoot() / count)
  }

  func exceeds(_ limit: Double, by errors: Double) -> Bool { mean > limit + errors * error }
}
