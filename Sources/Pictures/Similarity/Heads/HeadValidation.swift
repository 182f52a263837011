/// The result of a head's cross-validation, which tests whether the head improves searches.
/// Labelled pictures serve as queries to a head that was fitted without their patient. How often it
/// prefers the true class is compared with the share of that class among the results of a search
/// without the head.
public struct HeadValidation: Sendable, Equatable {
  /// The ranking that a head's cross-validation recommends for queries that resemble the head's
  /// labelled pictures: grouped by the head, by descriptors, or unchanged.
  public enum Verdict: String, Sendable {
    /// The head improves the results, so it chooses their groups.
    case head
    /// Searches should rank by descriptors and not use the head. The hash network, from which
    /// descriptors come, separates this label's values better than the encoder, and is harder to
    /// mislead with a manipulated picture.
    case descriptors
    case nothing
  }

  public let queries: Int
  /// The precision that a head's cross-validation has measured, from 0 to 1: the share of queries
  /// for which the head prefers the true class. If ``verdict`` is `descriptors`, it is instead the
  /// mean share of the true class among the nearest other patients by descriptors, at most ten.
  public let precision: Double
  /// The baseline with which ``precision`` is compared, from 0 to 1: the mean share of a query's
  /// true class among the nearest other patients, at most ten, in a ranking without the head. That
  /// ranking uses embeddings and descriptors together. It uses descriptors alone if they do better
  /// and ``verdict`` is not `descriptors`.
  public let precisionWithout: Double
  public let verdict: Verdict
  /// How far a label value's score may lie below the head's highest score, and still count as
  /// plausible. It is chosen so that the true value is plausible for 95 % of new pictures
  /// (conformal prediction; Vovk et al., 2005).
  public let margin: Double

  private static let folds = 5
  private static let coverage = 0.95
  private static let maximumQueries = 500
  /// The least gain of precision that matters.
  private static let leastGain = 0.02

  /// Creates the validation of a head from figures that several sites have measured in a campaign
  /// of training. Their statistical errors are not known, so the ``verdict`` is `head` if
  /// `precision` exceeds `precisionWithout` by at least 0.02, and otherwise `nothing`.
  ///
  /// - Parameters:
  ///   - queries: the number of pictures that have served as test queries.
  ///   - precision: the share of these queries for which the head prefers the true class.
  ///   - precisionWithout: the mean share of the true class among their results without the head.
  ///   - margin: how far a label value's score may lie below the best one, and still be plausible.
  public init(queries: Int, precision: Double, precisionWithout: Double, margin: Double) {
    self.margin = margin
    self.queries = queries
    self.precision = precision
    self.precisionWithout = precisionWithout
    verdict = precision - precisionWithout >= Self.leastGain ? .head : .nothing
  }

  /// Cross-validates the head that is fitted from `sums`, in five folds by patient.
  ///
  /// - Parameters:
  ///   - pictures: the labelled pictures in random order. They are both the queries and the stored
  ///     pictures.
  ///   - sums: the sums over labelled pictures from which the head is fitted.
  ///   - containsThem: whether `sums` include `pictures`. Each fold then subtracts its own
  ///     pictures.
  ///   - mayChooseDescriptors: whether the ``verdict`` may recommend ranking by descriptors instead
  ///     of using the head.
  public init(
    _ pictures: [LabelledPicture], of sums: HeadSums, containsThem: Bool,
    mayChooseDescriptors: Bool = false
  ) {
    let trials = Self.trials(pictures, sums, containsThem)
    func estimate(_ value: (Trial) -> Double) -> Estimate {
      Estimate(trials.map { ($0.patient, value($0)) })
    }
    let head = estimate(\.head)
    let fused = estimate(\.fused)
    let robust = estimate(\.descriptors)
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
        let label = pictures[query].label
        let patient = pictures[query].patient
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
    self.mean = mean
    error = deviations.reduce(0) { $0 + $1 * $1 }.squareRoot() / count
  }

  func exceeds(_ limit: Double, by errors: Double) -> Bool { mean > limit + errors * error }
}
