import COpenBLAS
import Glibc

/// How likely the label of each case is wrong, judged by the cases of other patients
/// (docs/design/search.md#doubtful-labels).
package struct LabelDoubts: Sendable {
  package struct Verdict: Sendable {
    /// The probability that the case's label is wrong.
    package let doubt: Double
    /// The class that the other cases suggest.
    package let suggested: Int
  }

  /// The verdict on each case. There is none after a cancellation.
  package private(set) var verdicts: [Verdict] = []
  package let neighbourhood: Neighbourhood

  /// The fewest patients that a class needs, so that others remain if one is left out.
  package static let fewestPatients = 3
  private static let folds = 10
  /// The penalty of the heads. It is higher than for searches, because some labels are wrong.
  private static let ridge = 0.5
  /// The share of wrong labels that is assumed before a look at the pictures.
  private static let wrongShare = 0.05
  /// The most cases on which the weights of the two kinds of evidence are fitted.
  private static let fittedCases = 2000

  /// - Parameter cases: cases whose classes are in `0..<classes`.
  package init(_ cases: [LabelledPicture], classes: Int, isCancelled: () -> Bool = { false }) {
    neighbourhood = Neighbourhood(
      cases.map(\.embedding), patients: cases.map(\.patient), isCancelled: isCancelled)
    if isCancelled() { return }
    var shares = [Double](repeating: 0, count: classes)
    for one in cases { shares[one.label] += 1 / Double(cases.count) }
    let fits = Self.discriminants(
      of: Self.outputs(for: cases, classes: classes), labels: cases.map(\.label))
    let evidence = zip(fits, neighbourhood.neighbours).map { fits, neighbours in
      var votes = shares
      for neighbour in neighbours { votes[cases[neighbour.index].label] += 1 }
      return Evidence(fits: fits, votes: votes.map { log($0) })
    }
    let sample = stride(from: 0, to: cases.count, by: cases.count / Self.fittedCases + 1)
    let weights = Self.fit { weights in
      sample.reduce(0) { sum, at in
        let label = cases[at].label
        let own = evidence[at].probabilities(weights, shares)[label]
        return sum + log((1 - Self.wrongShare) * own + Self.wrongShare * shares[label])
      }
    }
    verdicts = zip(cases, evidence).map { one, evidence in
      let all = evidence.probabilities(weights, shares)
      // A wrong label is taken to be drawn like any label. So nothing stands out if the pictures
      // say nothing about the key.
      let wrong = Self.wrongShare * shares[one.label] * (1 - all[one.label])
      let right = (1 - Self.wrongShare * (1 - shares[one.label])) * all[one.label]
      return Verdict(
        doubt: wrong / (wrong + right), suggested: all.firstIndex(of: all.max() ?? 0) ?? one.label)
    }
  }

  /// What a head and the neighbours say about one case, for each class.
  private struct Evidence {
    /// The logarithms of the likelihoods of the head's outputs, apart from a constant.
    let fits: [Double]
    /// The logarithms of the neighbours' votes.
    let votes: [Double]

    /// - Parameter weights: those of the head, of the votes, and of the classes' shares.
    func probabilities(_ weights: SIMD3<Double>, _ shares: [Double]) -> [Double] {
      let scores = shares.indices.map { at -> Double in
        (weights * SIMD3(fits[at], votes[at], log(shares[at]))).sum()
      }
      let best = scores.max() ?? 0
      let powers = scores.map { exp($0 - best) }
      let sum = powers.reduce(0, +)
      return powers.map { $0 / sum }
    }
  }

  /// Returns the centred outputs of heads that were fitted without each case's patient.
  private static func outputs(for cases: [LabelledPicture], classes: Int) -> [[Double]] {
    var numbers: [UInt64: Int] = [:]
    // Patients are dealt class by class, so that each head knows each class.
    for one in cases.sorted(by: { $0.label < $1.label }) where numbers[one.patient] == nil {
      numbers[one.patient] = numbers.count % folds
    }
    let all = HeadSums(cases, classes: classes)
    var found = [[Double]](repeating: Array(repeating: 0, count: classes), count: cases.count)
    for fold in 0..<folds {
      let own = cases.indices.filter { numbers[cases[$0].patient] == fold }
      let rest = all.subtracting(HeadSums(own.map { cases[$0] }, classes: classes))
      guard !own.isEmpty, let weights = rest.solve(ridge: ridge) else { continue }
      for at in own {
        let shortfalls = weights.shortfalls(cases[at].embedding).map(Double.init)
        let mean = shortfalls.reduce(0, +) / Double(classes)
        found[at] = shortfalls.map { mean - $0 }
      }
    }
    return found
  }

  /// Returns for each case how well its outputs fit each class, by linear discriminant analysis.
  /// The outputs alone would hide a class that lies between two others, such as a middle grade.
  private static func discriminants(of outputs: [[Double]], labels: [Int]) -> [[Double]] {
    let size = outputs.first?.count ?? 0
    var counts = [Double](repeating: 0, count: size)
    for label in labels { counts[label] += 1 }
    var means = [Double](repeating: 0, count: size * size)
    for (own, label) in zip(outputs, labels) {
      for at in 0..<size { means[label * size + at] += own[at] / counts[label] }
    }
    var scatter = [Double](repeating: 0, count: size * size)
    for (own, label) in zip(outputs, labels) {
      let rest = (0..<size).map { own[$0] - means[label * size + $0] }
      let n = blasint(size)
      cblas_dsyr(CblasRowMajor, CblasLower, n, 1 / Double(labels.count), rest, 1, &scatter, n)
    }
    // Centred outputs sum to 0, so their scatter has no inverse without an addition.
    let variance = (0..<size).reduce(0) { $0 + scatter[$1 * size + $1] } / Double(size)
    for at in 0..<size { scatter[at * size + at] += max(1e-6, variance / 100) }
    var weights = means
    guard sfmedir_solve_positive(Int32(size), Int32(size), &scatter, &weights) == 0 else {
      return outputs
    }
    return outputs.map { own in
      (0..<size).map { label in
        (0..<size).reduce(0) { sum, at in
          sum + weights[label * size + at] * (own[at] - means[label * size + at] / 2)
        }
      }
    }
  }

  /// Finds weights with a high likelihood, by steps along each axis that become smaller.
  private static func fit(_ likelihood: (SIMD3<Double>) -> Double) -> SIMD3<Double> {
    var weights = SIMD3<Double>(1, 0, 1)
    var best = likelihood(weights)
    for size in [0.5, 0.5, 0.25, 0.25, 0.125, 0.125] {
      for step: SIMD3<Double> in [[1, 0, 0], [0, 1, 0], [0, 0, 1]] {
        for tried in [weights + size * step, weights - size * step] where tried.min() >= 0 {
          guard case let value = likelihood(tried), value > best else { continue }
          best = value
          weights = tried
        }
      }
    }
    return weights
  }
}
