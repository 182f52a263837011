import DeepHash
import HashTraining

/// The Hamming distances from queries to stored pictures. Each query has the same weight.
struct DistanceDistribution: Sendable {
  /// The share of the counted stored pictures at each distance, indexed by query and then by
  /// distance.
  private let shares: [[Double]]

  /// Computes the distances from each query to one part of the stored pictures.
  ///
  /// - Parameter relevant: whether to count the pictures of the query's class, or all others.
  init(from queries: LabelledCodes, to stored: LabelledCodes, relevant: Bool) {
    shares = zip(queries.codes, queries.labels).map { query, label in
      var counts = [Double](repeating: 0, count: query.length + 1)
      for (code, other) in zip(stored.codes, stored.labels) where (other == label) == relevant {
        counts[query.hammingDistance(to: code)] += 1
      }
      let total = max(1, counts.reduce(0, +))
      return counts.map { $0 / total }
    }
  }

  var queryCount: Int { shares.count }

  /// The probability of each distance.
  var probabilities: [Double] {
    (shares.first ?? []).indices.map { distance in shares.map { $0[distance] }.mean }
  }

  func probability(within radius: Int) -> Double { probabilities[...radius].reduce(0, +) }

  /// Returns Wilson's 95 % interval for the probability of a distance of at most `radius`. The
  /// pairs of one query are not independent, so each query counts as one trial.
  func interval(within radius: Int) -> ClosedRange<Double> {
    let share = probability(within: radius)
    let weight = 1.96 * 1.96 / Double(queryCount)
    let variance: Double = share * (1 - share)
    let center: Double = (share + weight / 2) / (1 + weight)
    let margin: Double = (weight * (variance + weight / 4)).squareRoot() / (1 + weight)
    return max(0, center - margin)...min(1, center + margin)
  }
}

extension [Double] {
  var mean: Double { reduce(0, +) / Double(count) }
}
