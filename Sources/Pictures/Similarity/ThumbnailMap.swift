import COpenBLAS
import Glibc

/// A linear map from a thumbnail to a few numbers. They differ between pictures, but change little
/// if a picture is rotated, shifted or brightened slightly.
public struct ThumbnailMap: Sendable, Equatable {
  /// The mean of the thumbnails from which the map was fitted: 256 values.
  public let mean: [Float]
  /// The matrix that projects a centred thumbnail, in the shape [256][dimensions].
  public let matrix: [Float]
  /// The number by which each output of the map is divided before it is rounded to one signed byte
  /// of a descriptor.
  public let step: Float
  public let dimensions: Int

  public init(mean: [Float], matrix: [Float], step: Float, dimensions: Int) {
    precondition(
      mean.count == Thumbnail.count && matrix.count == Thumbnail.count * dimensions && step > 0,
      "a map of \(mean.count) means, \(matrix.count) factors and step \(step)")
    self.mean = mean
    self.matrix = matrix
    self.step = step
    self.dimensions = dimensions
  }

  /// Projects a thumbnail: returns (thumbnail - mean) times the matrix, which has `dimensions`
  /// values.
  public func projected(_ thumbnail: [Float]) -> [Float] {
    precondition(thumbnail.count == Thumbnail.count, "a thumbnail of \(thumbnail.count) values")
    var sums = [Double](repeating: 0, count: dimensions)
    for (at, value) in thumbnail.enumerated() {
      let difference = Double(value) - Double(mean[at])
      for dimension in 0..<dimensions {
        sums[dimension] += difference * Double(matrix[at * dimensions + dimension])
      }
    }
    return sums.map { Float($0) }
  }

  /// Converts the result of ``projected(_:)`` to bytes of a descriptor: divides each value by
  /// ``step``, rounds half to even, and clamps it to -127...127.
  public func quantized(_ projection: [Float]) -> [Int8] {
    projection.map { Int8(min(max(($0 / step).rounded(.toNearestOrEven), -127), 127)) }
  }
}

extension ThumbnailMap {
  /// A thumbnail map that was fitted to pictures, with the statistics of the fit.
  public struct Fit: Sendable {
    public var map: ThumbnailMap
    /// The eigenvalues of the fit, the largest first. Each is the variance between pictures along
    /// one dimension, divided by the variance between copies of a picture.
    public var eigenvalues: [Float]
    /// The covariance of the thumbnails of a picture's modified copies, averaged over all pictures,
    /// in the shape [256][256]. Its diagonal includes a ridge term for regularisation.
    public var within: [Double]
    /// The covariance of the pictures' thumbnails, each averaged over the modified copies of its
    /// picture, in the shape [256][256].
    public var between: [Double]
  }

  /// An error that says why a thumbnail map cannot be fitted.
  public enum FitError: Error, Sendable, Equatable, CustomStringConvertible {
    case tooFewPictures(Int)
    case notSolved(code: Int)

    public var description: String {
      switch self {
      case .tooFewPictures(let count):
        "\(count) pictures are too few for a map; it needs more than \(Thumbnail.count)"
      case .notSolved(let code): "LAPACK could not solve the eigenvalue problem (dsygvd: \(code))"
      }
    }
  }

  private static let ridge = 0.1

  /// Fits a thumbnail map by a linear discriminant analysis in which the modified copies of each
  /// picture are one class.
  ///
  /// Solves S_b w = lambda S_w w with w^T S_w w = 1, where S_b is the covariance between classes
  /// and S_w that within them. The map's columns are the vectors w, with the largest lambda first.
  /// The largest entry of each w is positive.
  /// - Parameters:
  ///   - copies: thumbnails of modified copies of more than 256 pictures: [copy][picture][256].
  ///   - originals: thumbnails of the unchanged pictures, [picture][256]. They determine ``step``,
  ///     the unit in which the map's outputs are rounded to bytes.
  ///   - dimensions: the number of the map's outputs.
  public static func fit(
    copies: [[[Float]]], originals: [[Float]], dimensions: Int
  ) throws(FitError) -> Fit {
    let count = Thumbnail.count
    let pictures = copies.first?.count ?? 0
    guard pictures > count, copies.allSatisfy({ $0.count == pictures }) else {
      throw .tooFewPictures(pictures)
    }
    var means = [Double](repeating: 0, count: pictures * count)
    for copy in copies {
      for (picture, thumbnail) in copy.enumerated() {
        for at in 0..<count {
          means[picture * count + at] += Double(thumbnail[at]) / Double(copies.count)
        }
      }
    }
    var within = [Double](repeating: 0, count: count * count)
    for copy in copies {
      var deviations = means
      for (picture, thumbnail) in copy.enumerated() {
        for at in 0..<count {
          deviations[picture * count + at] = Double(thumbnail[at]) - means[picture * count + at]
        }
      }
      addScatter(of: deviations, to: &within, weight: 1 / Double(copies.count * pictures))
    }
    let trace = (0..<count).reduce(0) { $0 + within[$1 * count + $1] }
    for at in 0..<count { within[at * count + at] += ridge * trace / Double(count) }
    let mean = (0..<count).map { at in
      stride(from: at, to: means.count, by: count).reduce(0) { $0 + means[$1] } / Double(pictures)
    }
    for at in means.indices { means[at] -= mean[at % count] }
    var between = [Double](repeating: 0, count: count * count)
    addScatter(of: means, to: &between, weight: 1 / Double(pictures - 1))
    let (values, vectors) = try largest(dimensions, between: between, within: within)
    let unscaled = ThumbnailMap(
      mean: mean.map { Float($0) }, matrix: vectors, step: 1, dimensions: dimensions)
    let map = ThumbnailMap(
      mean: unscaled.mean, matrix: vectors,
      step: step(for: originals.flatMap { unscaled.projected($0) }), dimensions: dimensions)
    return Fit(map: map, eigenvalues: values, within: within, between: between)
  }

  /// The step for which 127 steps are four standard deviations of the values.
  static func step(for values: [Float]) -> Float {
    let count = Double(max(values.count, 1))
    let mean = values.reduce(0) { $0 + Double($1) } / count
    let square = values.reduce(0) { $0 + (Double($1) - mean) * (Double($1) - mean) } / count
    return Float(max(4 * square.squareRoot() / 127, .leastNormalMagnitude))
  }

  /// sum += weight * rows^T rows
  private static func addScatter(of rows: [Double], to sum: inout [Double], weight: Double) {
    let count = Int32(Thumbnail.count)
    cblas_dgemm(
      CblasRowMajor, CblasTrans, CblasNoTrans, count, count, Int32(rows.count) / count, weight,
      rows, count, rows, count, 1, &sum, count)
  }

  /// Returns the largest eigenvalues in descending order, and their vectors as [256][dimensions].
  private static func largest(
    _ dimensions: Int, between: [Double], within: [Double]
  ) throws(FitError) -> ([Float], [Float]) {
    let count = Thumbnail.count
    // A symmetric matrix is the same in row-major and column-major order. LAPACK returns one
    // eigenvector per column.
    var vectors = between
    var metric = within
    var values = [Double](repeating: 0, count: count)
    let code = sfmedir_symmetric_eigenvectors(Int32(count), &vectors, &metric, &values)
    guard code == 0 else { throw .notSolved(code: Int(code)) }
    var matrix = [Float](repeating: 0, count: count * dimensions)
    for dimension in 0..<dimensions {
      let vector = vectors[(count - 1 - dimension) * count..<(count - dimension) * count]
      let largest = vector.max { abs($0) < abs($1) } ?? 0
      for (at, value) in vector.enumerated() {
        matrix[at * dimensions + dimension] = Float(largest < 0 ? -value : value)
      }
    }
    return (values.suffix(dimensions).reversed().map { Float($0) }, matrix)
  }
}
