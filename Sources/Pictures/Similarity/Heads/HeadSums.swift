import COpenBLAS

/// A stored picture as an example from which a head is learned: its embedding, descriptor and
/// patient, and its class, which stands for its value of one label key.
public struct LabelledPicture: Sendable {
  public let embedding: Embedding
  public let descriptor: Descriptor
  public let patient: UInt64
  /// The number of the picture's class, from 0.
  public let label: Int

  public init(embedding: Embedding, descriptor: Descriptor, patient: UInt64, label: Int) {
    self.embedding = embedding
    self.descriptor = descriptor
    self.patient = patient
    self.label = label
  }
}

/// The sums over labelled pictures from which a head is fitted, by a ridge regression from
/// embeddings to classes (docs/design/search.md#learning-from-labels). Adding the sums of several
/// sets of pictures gives those of their union.
public struct HeadSums: Sendable {
  private static let size = Embedding.count
  /// The penalty, relative to the variance within a class. The total variance would be too large if
  /// one key labels several kinds of pictures.
  private static let ridge = 0.15

  /// The number of pictures of each class.
  private(set) var counts: [Double]
  /// The sum of each class's embeddings: [class][768].
  private var sums: [Double]
  /// The sum of x x^T: [768][768]. Only the lower triangle counts.
  private var products: [Double]
  /// The root mean square of the error in each product.
  private var error = 0.0

  public init(_ pictures: [LabelledPicture], classes: Int) {
    let size = Self.size
    counts = [Double](repeating: 0, count: classes)
    sums = [Double](repeating: 0, count: classes * size)
    products = [Double](repeating: 0, count: size * size)
    for first in stride(from: 0, to: pictures.count, by: 1024) {
      var rows: [Double] = []
      for picture in pictures[first...].prefix(1024) {
        let values = picture.embedding.unit.map(Double.init)
        counts[picture.label] += 1
        for at in 0..<size { sums[picture.label * size + at] += values[at] }
        rows += values
      }
      let n = blasint(size)
      cblas_dsyrk(
        CblasRowMajor, CblasLower, CblasTrans, n, blasint(rows.count) / n, 1, rows, n, 1, &products,
        n)
    }
  }

  var count: Double { counts.reduce(0, +) }

  func subtracting(_ other: HeadSums) -> HeadSums {
    var rest = self
    rest.counts = zip(counts, other.counts).map(-)
    rest.sums = zip(sums, other.sums).map(-)
    rest.products = zip(products, other.products).map(-)
    return rest
  }

  /// The mean embedding of each class that has pictures.
  var means: [[Float]] {
    counts.indices.filter { counts[$0] > 0.5 }.map { label in
      sums[label * Self.size..<(label + 1) * Self.size].map { Float($0 / counts[label]) }
    }
  }

  /// The mean squared distance of an embedding from the mean of its class.
  var variance: Double {
    let total = (0..<Self.size).reduce(0) { $0 + products[$1 * Self.size + $1] }
    let explained = counts.indices.filter { counts[$0] > 0.5 }.reduce(0) { sum, label in
      sum + sums[label * Self.size..<(label + 1) * Self.size].reduce(0) { $0 + $1 * $1 }
        / counts[label]
    }
    // Copies of one picture have no variance, but the regression needs some.
    return max((total - explained) / count, 1e-3)
  }

  /// Computes the weights of a head from these sums, by a ridge regression from the centred
  /// embeddings to one output for each class. Returns nil if the sums cover no picture, or are so
  /// inconsistent that the regression has no solution.
  public func solve() -> HeadWeights? { solve(ridge: Self.ridge) }

  /// - Parameter ridge: the penalty, relative to the variance within a class.
  func solve(ridge: Double) -> HeadWeights? {
    let size = Self.size
    let count = count
    guard count >= 1 else { return nil }
    var mean = [Double](repeating: 0, count: size)
    for (at, sum) in sums.enumerated() { mean[at % size] += sum / count }
    var scatter = products
    var weights = sums
    // The errors form a random matrix, whose eigenvalues reach 2 sqrt(768) times their size.
    let penalty = max(ridge * variance, 4 * Double(size).squareRoot() * error)
    for row in 0..<size {
      for column in 0...row { scatter[row * size + column] -= count * mean[row] * mean[column] }
      scatter[row * size + row] += penalty
    }
    for at in weights.indices { weights[at] -= counts[at / size] * mean[at % size] }
    guard sfmedir_solve_positive(Int32(size), Int32(counts.count), &scatter, &weights) == 0 else {
      return nil
    }
    let intercepts = counts.indices.map { label in
      zip(weights[(label * size)...], mean).reduce(counts[label] / count) { $0 - $1.0 * $1.1 }
    }
    return HeadWeights(weights.map { Float($0) }, intercepts: intercepts.map { Float($0) })
  }
}

/// The form of the sums for a campaign's secure sum, which returns a weighted mean.
extension HeadSums {
  /// The sums for fitting a head as one vector, which sites can average in a campaign of training.
  /// It has the number of pictures in each class, the sum of each class's embeddings, and the lower
  /// triangle of the sum of x x^T over all embeddings x, all divided by the number of pictures. Its
  /// norm is at most sqrt 3.
  public var moments: [Float] {
    let count = count
    let triangle = (0..<Self.size).flatMap { products[$0 * Self.size...$0 * Self.size + $0] }
    return (counts + sums + triangle).map { Float($0 / count) }
  }

  /// Returns the number of ``moments``, or that of ``FindingSums/moments``.
  public static func momentCount(classes: Int, areFindings: Bool = false) -> Int {
    (areFindings ? (1 + classes) * size : classes * (1 + size)) + size * (size + 1) / 2
  }

  /// Rebuilds the sums of labelled embeddings, from which a head is fitted, from their means. It is
  /// the inverse of ``moments``. Returns nil if `moments` has the wrong length, or a value outside
  /// of -2...2.
  ///
  /// - Parameters:
  ///   - moments: the means, which are ``momentCount(classes:)`` values.
  ///   - pictures: the number of pictures over which the means were taken.
  ///   - classes: the number of different label values.
  ///   - error: the root mean square of the rounding error in each sum.
  public init?(moments: [Float], pictures: Int, classes: Int, error: Double = 0) {
    guard moments.count == Self.momentCount(classes: classes), moments.allSatisfy({ abs($0) <= 2 })
    else {
      return nil
    }
    self.init([], classes: classes)
    self.error = error
    var rest = moments.map { Double($0) * Double(pictures) }[...]
    func next(_ count: Int) -> ArraySlice<Double> {
      defer { rest.removeFirst(count) }
      return rest.prefix(count)
    }
    counts = Array(next(classes))
    sums = Array(next(classes * Self.size))
    for row in 0..<Self.size { products[row * Self.size...row * Self.size + row] = next(row + 1) }
  }
}

/// A linear map from embeddings to one output for each class.
public struct HeadWeights: Sendable, Equatable {
  /// The head's weights, in the shape [class][768].
  public let values: [Float]
  let intercepts: [Float]

  public var classes: Int { values.count / Embedding.count }

  /// Creates the weights. Returns nil if a value is not finite or absurdly large.
  init?(_ values: [Float], intercepts: [Float]) {
    guard values.count == intercepts.count * Embedding.count,
      (values + intercepts).allSatisfy({ abs($0) < 1e6 })
    else { return nil }
    self.intercepts = intercepts
    self.values = values
  }

  /// Returns for each class how far its output lies below the highest one.
  func shortfalls(_ embedding: Embedding) -> [Float] {
    let scores = zip(outputs(embedding.unit), intercepts).map(+)
    let best = scores.max() ?? 0
    return scores.map { best - $0 }
  }

  /// Multiplies embeddings by the head's weights, and returns one output for each class, in the
  /// shape [picture][class]. The constant offset of each class (its intercept) is not added.
  /// - Parameter rows: embeddings of the Euclidean length 1, in the shape [picture][768].
  package func outputs(_ rows: [Float]) -> [Float] {
    Matrix.products(rows, values, inner: Embedding.count)
  }
}

/// Operations on row-major matrices of single-precision numbers.
package enum Matrix {
  static func squaredDistance(_ left: ArraySlice<Float>, _ right: ArraySlice<Float>) -> Float {
    zip(left, right).reduce(0) { $0 + ($1.0 - $1.1) * ($1.0 - $1.1) }
  }

  /// Returns the dot product of each row of `left` with each row of `right`, in the shape
  /// [left][right]. Each row has `inner` values.
  package static func products(_ left: [Float], _ right: [Float], inner: Int) -> [Float] {
    let rows = blasint(left.count / inner)
    let columns = blasint(right.count / inner)
    let k = blasint(inner)
    var result = [Float](repeating: 0, count: Int(rows) * Int(columns))
    if result.isEmpty { return result }
    cblas_sgemm(
      CblasRowMajor, CblasNoTrans, CblasTrans, rows, columns, k, 1, left, k, right, k, 0, &result,
      columns)
    return result
  }
}
