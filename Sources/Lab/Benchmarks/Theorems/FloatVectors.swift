import CKernels
import DeepHash

/// Vectors and row-major matrices for the gradient inversion.
extension [Float] {
  init(zeros count: Int) { self.init(repeating: 0, count: count) }

  var norm: Float { Float(sfmedir_sum_of_squares(self, count).squareRoot()) }

  /// The vector scaled to length 1. The zero vector stays zero.
  var normalized: [Float] { scaled(by: 1 / Swift.max(norm, .leastNormalMagnitude)) }

  func scaled(by factor: Float) -> [Float] { Self(zeros: count).adding(self, times: factor) }

  consuming func adding(_ other: [Float], times factor: Float) -> [Float] {
    var sum = consume self
    precondition(sum.count == other.count, "vectors of \(sum.count) and \(other.count) values")
    sfmedir_add_scaled(other, factor, &sum, other.count)
    return sum
  }

  func subtracting(_ other: [Float]) -> [Float] { adding(other, times: -1) }

  /// Returns Pearson's correlation with another vector of the same length.
  func correlation(with other: [Float]) -> Float {
    zip(centered.normalized, other.centered.normalized).reduce(0) { $0 + $1.0 * $1.1 }
  }

  private var centered: [Float] {
    let mean = reduce(0, +) / Float(count)
    return map { $0 - mean }
  }

  func transposed(columns: Int) -> [Float] {
    let rows = count / columns
    return indices.map { self[$0 % rows * columns + $0 / rows] }
  }

  /// Returns the dot products of all rows with all rows of another matrix. The result has one row
  /// for each row of this matrix, and one column for each row of `other`.
  func products(with other: [Float], columns: Int) -> [Float] {
    let rows = count / columns
    let outputs = other.count / columns
    var result = Self(zeros: rows * outputs)
    MatrixProduct.apply(
      other, to: self, output: &result, rows: rows, inputs: columns, outputs: outputs)
    return result
  }

  func rows(of columns: Int) -> [[Float]] {
    stride(from: 0, to: count, by: columns).map { Array(self[$0..<$0 + columns]) }
  }
}
