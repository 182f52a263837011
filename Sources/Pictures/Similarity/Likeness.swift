/// The similarity of two pictures in four levels. Their names do not suggest a probability.
///
/// docs/design/search.md shows the real files on which the limits were measured.
public enum Likeness: Sendable, CaseIterable {
  case samePicture
  case veryAlike
  case alike
  case hardlyAlike

  /// - Parameters:
  ///   - distance: between two descriptors.
  ///   - embeddings: the distance of their embeddings, divided by the encoder's spread.
  public init(distance: Int, embeddings: Float? = nil) {
    let (value, limits) = Self.measure(distance, embeddings)
    if distance < Self.sameDescriptorBelow, embeddings ?? 0 < Self.sameEmbeddingBelow {
      self = .samePicture
    } else {
      self = value < limits.veryAlike ? .veryAlike : value < limits.alike ? .alike : .hardlyAlike
    }
  }

  /// 100 for equal pictures, 0 from the median distance of different kinds on. Rounded down.
  static func percent(distance: Int, embeddings: Float? = nil) -> Int {
    let (value, limits) = measure(distance, embeddings)
    return max(0, Int(100 * (1 - value / limits.unrelated) + 0.001))
  }

  /// If the nearest embedding is this far, nothing like the query is stored.
  static let nothingAlikeFrom: Float = 0.08
  /// A picture that was only encoded again is below both.
  private static let sameDescriptorBelow = 20
  public static let sameEmbeddingBelow: Float = 0.01

  private static func measure(_ distance: Int, _ embeddings: Float?)
    -> (Float, limits: (veryAlike: Float, alike: Float, unrelated: Float))
  {
    guard let embeddings else { return (Float(distance), (5_000, 50_000, 145_000)) }
    return (Match.fused(embeddings, Float(distance)), (4, 25, 110))
  }
}
