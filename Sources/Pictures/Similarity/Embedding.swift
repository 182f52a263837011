import CKernels
import ImageEncoder

/// The vector that a pretrained encoder computes for a picture: 768 signed bytes, of which only the
/// direction counts (docs/formats/encoder.md).
public struct Embedding: Sendable, Equatable {
  public static let count = Int(SFMEDIR_EMBEDDING_VALUES)

  public let values: [Int8]
  /// The reciprocal of the length of ``values``.
  let scale: Float

  /// Creates an embedding from its bytes. Returns nil unless there are 768, and not all are 0.
  public init?(bytes: [UInt8]) {
    self.init(values: bytes.withUnsafeBytes { Array($0.bindMemory(to: Int8.self)) })
  }

  init?(values: [Int8]) {
    guard values.count == Self.count else { return nil }
    var square: Int32 = 0
    sfmedir_embedding_products(values, 1, values, &square)
    guard square > 0 else { return nil }
    self.init(values: values, scale: 1 / Float(square).squareRoot())
  }

  init(values: [Int8], scale: Float) {
    self.values = values
    self.scale = scale
  }

  public var bytes: [UInt8] { values.withUnsafeBytes(Array.init) }

  /// The embedding's 768 values, scaled to the Euclidean length 1.
  public var unit: [Float] { values.map { Float($0) * scale } }

  /// Returns many embeddings as vectors of length 1, in the shape [embedding][768].
  static func units(of embeddings: [Embedding]) -> [Float] {
    [Float](unsafeUninitializedCapacity: max(1, embeddings.count * count)) { rows, written in
      for embedding in embeddings {
        let row = rows.baseAddress! + written
        embedding.values.withUnsafeBufferPointer { [scale = embedding.scale] in
          for at in $0.indices { row[at] = Float($0[at]) * scale }
        }
        written += count
      }
    }
  }

  /// Returns the distance between two embeddings, from 0 to 4: 2 - 2 * cos(a), where a is the angle
  /// between them. Formulas call it e.
  public func distance(to other: Embedding) -> Float {
    var product: Int32 = 0
    sfmedir_embedding_products(values, 1, other.values, &product)
    return max(0, 2 - 2 * Float(product) * scale * other.scale)
  }
}

/// The output of the encoder for one picture.
public struct EncodedPicture: Sendable {
  public let embedding: Embedding
  /// The floating-point vector from which the embedding's 768 bytes are computed. It joins two
  /// outputs of the vision transformer, each scaled to the length 1 / sqrt 2: the class token and
  /// the mean of the patch tokens. Without a class token it is only that mean, with the length 1.
  package let vector: [Float]
  /// Patches along a side.
  let grid: Int
  private let width: Int
  /// The tokens, in the shape [1 + patches][width].
  private let tokens: [Float]
  /// The mean of the encoder's output tokens for the picture's patches.
  package let mean: [Float]
  /// The part of the picture that the patches cover, or nil if they cover its whole square.
  var window: Window?

  /// Whether the encoder has given an output for each of several patches (small squares) of the
  /// picture, so that regions of the picture can be compared.
  public var hasPatches: Bool { grid > 1 }

  public init?(tokens: [Float], _ configuration: EncoderConfiguration) {
    self.init(tokens: tokens, width: configuration.width)
  }

  /// Computes the embedding from the output tokens of a vision transformer: one vector of `width`
  /// values for each patch of the picture. Returns nil unless the patches form a square grid, all
  /// values are below 1e8 in magnitude, and the embedding is not all zeros.
  /// - Parameter hasClassToken: whether a class token, which stands for the whole picture, comes
  ///   before the patches. Without one, the embedding is the mean of the patches.
  public init?(tokens given: [Float], width: Int, hasClassToken: Bool = true) {
    let tokens = hasClassToken ? given : repeatElement(0, count: width) + given
    let grid = Int(Double(max(0, tokens.count / width - 1)).squareRoot())
    guard grid > 0, tokens.count == (1 + grid * grid) * width, tokens.allSatisfy({ abs($0) < 1e8 })
    else { return nil }
    var mean = [Float](repeating: 0, count: width)
    tokens.withUnsafeBufferPointer {
      sfmedir_mean_of_rows($0.baseAddress! + width, &mean, 1, grid * grid, width)
    }
    let both = Array(tokens[..<width]).normalized + mean.normalized
    vector = hasClassToken ? both.map { $0 / Float(2).squareRoot() } : mean.normalized
    let folded = vector.folded(to: Embedding.count)
    let largest = folded.reduce(1e-20) { max($0, abs($1)) }
    guard
      let embedding = Embedding(
        values: folded.map { Int8((127 * $0 / largest).rounded(.toNearestOrEven)) })
    else { return nil }
    self.embedding = embedding
    self.grid = grid
    self.width = width
    self.tokens = tokens
    self.mean = mean
  }

  /// How a rectangle differs from the whole picture: the mean of its patch tokens, minus that of
  /// all.
  /// - Parameters:
  ///   - across: the rectangle's edges, as fractions of the square of the fitted picture.
  /// - Returns: [width].
  func contrast(across: Range<Double>, down: Range<Double>) -> [Float] {
    func shares(_ range: Range<Double>, in covered: Range<Double>?) -> [Float] {
      let covered = covered ?? 0..<1
      func edge(_ patch: Int) -> Double {
        covered.lowerBound + (covered.upperBound - covered.lowerBound) * Double(patch)
          / Double(grid)
      }
      return (0..<grid).map { patch in
        let part = range.clamped(to: edge(patch)..<edge(patch + 1))
        return Float((part.upperBound - part.lowerBound) / (range.upperBound - range.lowerBound))
      }
    }
    let columns = shares(across, in: window?.across)
    let rows = shares(down, in: window?.down)
    // What the encoder has not seen differs in nothing.
    let seen = window == nil ? 1 : columns.reduce(0, +) * rows.reduce(0, +)
    var sums = mean.map { -seen * $0 }
    for (row, rowShare) in rows.enumerated() where rowShare > 0 {
      for (column, share) in columns.enumerated() where share > 0 {
        let first = (1 + row * grid + column) * width
        for at in 0..<width { sums[at] += rowShare * share * tokens[first + at] }
      }
    }
    return sums
  }
}

extension [Float] {
  package var length: Float { reduce(0) { $0 + $1 * $1 }.squareRoot() }

  package var normalized: [Float] {
    let length = Swift.max(length, 1e-20)
    return map { $0 / length }
  }

  /// Returns this vector, brought to `size` values. A shorter vector is padded with zeros. In a
  /// longer one, each further value is added to the value at its index modulo `size`, with a fixed
  /// pseudo-random sign. That keeps distances nearly as they are (a count sketch; Charikar et al.,
  /// 2002).
  package func folded(to size: Int) -> [Float] {
    var folded = [Float](repeating: 0, count: size)
    for (at, value) in enumerated() { folded[at % size] += Self.sign(at, size) * value }
    return folded
  }

  /// Expands a vector that ``folded(to:)`` has shortened to `size` values, by the transpose of that
  /// linear map: each value is copied, with the same pseudo-random signs, to all indices that were
  /// added into it. This does not restore the original vector.
  package func unfolded(to size: Int) -> [Float] {
    (0..<size).map { Self.sign($0, count) * self[$0 % count] }
  }

  private static func sign(_ at: Int, _ size: Int) -> Float {
    at < size || (at * 2_654_435_761) >> 13 & 1 == 1 ? 1 : -1
  }
}
