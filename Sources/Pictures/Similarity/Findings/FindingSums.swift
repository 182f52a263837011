import COpenBLAS

/// The sums over pictures from which a head of findings is fitted, by a ridge regression with one
/// output for each finding (docs/design/search.md#learning-from-reports). The sums of several sets
/// of pictures add up to those of their union.
public struct FindingSums: Sendable {
  private static let size = Embedding.count
  /// The penalty, relative to the variance of the embeddings. It is far above that of a head of
  /// labels, because a finding changes a small part of a picture.
  private static let ridge = 3.0

  /// The sum of the pictures' weights.
  private var count = 0.0
  /// The sum of the embeddings, and then for each finding their sum with its targets as factors:
  /// [1 + finding][768].
  private var sums: [Double]
  /// The sum of each finding's targets.
  private var targets: [Double]
  /// The sum of x x^T: [768][768]. Only the lower triangle counts.
  private var products = [Double](repeating: 0, count: size * size)
  /// The root mean square of the error in each product.
  private var error = 0.0

  private init(findings: Int) {
    sums = [Double](repeating: 0, count: (1 + findings) * Self.size)
    targets = [Double](repeating: 0, count: findings)
  }

  /// Sums some examples of a sample.
  ///
  /// - Parameter given: what the head must predict, in the shape [finding][example].
  init(_ chosen: [Int], of sample: FindingSample, targets given: [[Double]]) {
    self.init(findings: given.count)
    let n = blasint(Self.size)
    for first in stride(from: 0, to: chosen.count, by: 1024) {
      let part = chosen[first...].prefix(1024)
      let roots = part.map { sample.weights[$0].squareRoot() }
      var rows = Embedding.units(of: part.map { sample.examples[$0].embedding }).map(Double.init)
      for at in rows.indices { rows[at] *= roots[at / Self.size] }
      let factors = roots + given.flatMap { own in zip(part, roots).map { own[$0] * $1 } }
      let k = blasint(part.count)
      cblas_dsyrk(CblasRowMajor, CblasLower, CblasTrans, n, k, 1, rows, n, 1, &products, n)
      cblas_dgemm(
        CblasRowMajor, CblasNoTrans, CblasNoTrans, blasint(1 + given.count), n, k, 1, factors, k,
        rows, n, 1, &sums, n)
    }
    count = chosen.reduce(0) { $0 + sample.weights[$1] }
    targets = given.map { own in chosen.reduce(0) { $0 + own[$1] * sample.weights[$1] } }
  }

  /// Adds other sums with a factor: 1 to add them, or -1 to take them out.
  mutating func add(_ other: FindingSums, times factor: Double = 1) {
    count += factor * other.count
    cblas_daxpy(blasint(sums.count), factor, other.sums, 1, &sums, 1)
    cblas_daxpy(blasint(targets.count), factor, other.targets, 1, &targets, 1)
    cblas_daxpy(blasint(products.count), factor, other.products, 1, &products, 1)
  }

  /// The mean embedding.
  var mean: [Float] { sums.prefix(Self.size).map { Float($0 / max(count, 1)) } }

  /// Returns the weights of the head, in the shape [finding][768]. Returns nil if the sums cover no
  /// picture, or are so inconsistent that the regression has no solution.
  public func solve() -> [Float]? {
    let size = Self.size
    guard count > 0.5, !targets.isEmpty else { return nil }
    let mean = sums.prefix(size).map { $0 / count }
    var scatter = products
    cblas_dsyr(CblasRowMajor, CblasLower, blasint(size), -count, mean, 1, &scatter, blasint(size))
    let variance = (0..<size).reduce(0) { $0 + scatter[$1 * size + $1] } / count
    // Copies of one picture have no variance. The errors form a random matrix, whose eigenvalues
    // reach 2 sqrt(768) times their size.
    let penalty = max(Self.ridge * max(variance, 1e-6), 4 * Double(size).squareRoot() * error)
    for row in 0..<size { scatter[row * size + row] += penalty }
    var weights = Array(sums.dropFirst(size))
    for at in weights.indices { weights[at] -= targets[at / size] * mean[at % size] }
    guard sfmedir_solve_positive(Int32(size), Int32(targets.count), &scatter, &weights) == 0,
      weights.allSatisfy({ abs($0) < 1e6 })
    else { return nil }
    return weights.map { Float($0) }
  }
}

/// The form of the sums for a campaign's secure sum, which returns a weighted mean.
extension FindingSums {
  /// Sums a site's pictures for a campaign. Each must be of another patient.
  ///
  /// A finding is left out if its sum, or a combination of it with the sums before it, would give
  /// one patient more weight than a class of `fewestPatients` does. Two findings that differ in one
  /// patient would otherwise reveal that patient's embedding.
  ///
  /// - Returns: the sums, and whether they have each finding.
  public static func pooling(_ examples: [FindingExample], fewestPatients: Int)
    -> (sums: FindingSums, hasFinding: [Bool])
  {
    let sample = FindingSample(examples)
    let zeros = [Double](repeating: 0, count: examples.count)
    var basis: [[Double]] = []
    var leverages = zeros
    let targets = (0..<sample.findingCount).map { finding -> [Double] in
      let own = sample.targets(of: finding)
      var rest = own
      for earlier in basis {
        let product = zip(rest, earlier).reduce(0) { $0 + $1.0 * $1.1 }
        rest = zip(rest, earlier).map { $0 - product * $1 }
      }
      let square = rest.reduce(0) { $0 + $1 * $1 }
      guard square > 1e-9 else { return own }
      let raised = zip(leverages, rest).map { $0 + $1 * $1 / square }
      guard raised.allSatisfy({ $0 <= 1 / Double(fewestPatients) }) else { return zeros }
      leverages = raised
      basis.append(rest.map { $0 / square.squareRoot() })
      return own
    }
    return (
      FindingSums(Array(examples.indices), of: sample, targets: targets),
      targets.map { $0 != zeros }
    )
  }

  /// The sums and the lower triangle of the products, divided by the number of pictures. The
  /// targets of a whole site add up to 0, so they are left out.
  public var moments: [Float] {
    let triangle = (0..<Self.size).flatMap { products[$0 * Self.size...$0 * Self.size + $0] }
    return (sums + triangle).map { Float($0 / count) }
  }

  /// Rebuilds sums from their ``moments``. Returns nil if these have the wrong length, or a value
  /// outside of -2...2.
  ///
  /// - Parameter error: the root mean square of the rounding error in each sum.
  public init?(moments: [Float], pictures: Int, findings: Int, error: Double = 0) {
    guard moments.count == HeadSums.momentCount(classes: findings, areFindings: true),
      moments.allSatisfy({ abs($0) <= 2 })
    else { return nil }
    self.init(findings: findings)
    self.error = error
    count = Double(pictures)
    var rest = moments.map { Double($0) * Double(pictures) }[...]
    sums = Array(rest.prefix(sums.count))
    rest.removeFirst(sums.count)
    for row in 0..<Self.size {
      products[row * Self.size...row * Self.size + row] = rest.prefix(row + 1)
      rest.removeFirst(row + 1)
    }
  }
}
