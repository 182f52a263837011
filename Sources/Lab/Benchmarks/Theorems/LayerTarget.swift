import DeepHash

/// The observed update of one weight matrix, and the cosine distance of a gradient from it.
struct LayerTarget {
  /// How a gradient is transformed before the comparison.
  private enum Transform {
    case identity
    /// Multiplies the gradient by a whitening matrix. A few directions dominate a gradient and are
    /// alike for all pictures. Whitening gives the others the same weight; the attack on a trained
    /// network needs that.
    case whitening([Float], transposed: [Float])
    /// Replaces each value by a smooth approximation of its sign. The first steps of AdamW keep
    /// little more than the signs of the gradient.
    case softSign
  }

  let range: Range<Int>
  private let columns: Int
  private let transform: Transform
  /// The observed update, whitened if the gradients are. Invariant: its length is 1 or 0.
  private let target: [Float]

  /// The width of the widest matrix that is whitened. Wider matrices take too long.
  private static let maximumWhitenedColumns = 256

  init(_ entry: ParameterLayout.Entry, of update: [Float], isFromAdam: Bool) {
    range = entry.range
    columns = range.count / entry.shape[0]
    let observed = Array(update[range]).normalized
    if isFromAdam || columns > Self.maximumWhitenedColumns {
      transform = isFromAdam ? .softSign : .identity
      target = observed
    } else {
      let matrix = Self.whitening(of: observed, columns: columns)
      transform = .whitening(matrix, transposed: matrix.transposed(columns: columns))
      target = observed.products(with: matrix, columns: columns).normalized
    }
  }

  /// Returns the distance, and its derivative with respect to the layer's gradient.
  func compare(_ gradient: [Float]) -> (distance: Float, slope: [Float]) {
    switch transform {
    case .identity: return cosineDistance(gradient)
    case .whitening(let matrix, let transposed):
      let (distance, slope) = cosineDistance(gradient.products(with: matrix, columns: columns))
      return (distance, slope.products(with: transposed, columns: columns))
    case .softSign:
      let width = 0.2 * gradient.norm / Float(gradient.count).squareRoot() + 1e-12
      let (distance, slope) = cosineDistance(gradient.map { $0 / (abs($0) + width) })
      let chained = slope.indices.map { index -> Float in
        let divisor = abs(gradient[index]) + width
        return slope[index] * width / (divisor * divisor)
      }
      return (distance, chained)
    }
  }

  private func cosineDistance(_ values: [Float]) -> (distance: Float, slope: [Float]) {
    let inverse = 1 / max(values.norm, 1e-12)
    let gap = target.adding(values, times: -inverse).norm
    let distance = gap * gap / 2
    let slope = target.scaled(by: -inverse)
      .adding(values, times: (1 - distance) * inverse * inverse)
    return (distance, slope)
  }

  /// Returns the whitening matrix for a matrix M with the norm 1: the inverse Cholesky factor of
  /// M^T M, after a tenth of the mean eigenvalue is added to its diagonal.
  private static func whitening(of matrix: [Float], columns: Int) -> [Float] {
    let transposed = matrix.transposed(columns: columns)
    // Gaussian elimination, with the identity matrix on the right.
    var rows = transposed.products(with: transposed, columns: matrix.count / columns)
      .rows(of: columns).map { $0 + [Float](zeros: columns) }
    for pivot in 0..<columns {
      rows[pivot][pivot] += 0.1 / Float(columns)
      rows[pivot][columns + pivot] = 1
      for row in pivot + 1..<columns {
        rows[row] = rows[row].adding(rows[pivot], times: -rows[row][pivot] / rows[pivot][pivot])
      }
    }
    return rows.enumerated().flatMap { $1.scaled(by: 1 / $1[$0].squareRoot())[columns...] }
  }
}
