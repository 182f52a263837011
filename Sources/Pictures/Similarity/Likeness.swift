/// The similarity of two pictures in four levels, which people see with each search result. The
/// levels are words, so that nobody takes them for the probability of a diagnosis.
///
/// docs/design/search.md shows the real files on which the limits between them were measured.
public enum Likeness: Sendable, CaseIterable {
  case samePicture
  case veryAlike
  case alike
  case hardlyAlike

  /// Classifies the similarity of two pictures by their distances.
  ///
  /// - Parameters:
  ///   - distance: the distance between their descriptors.
  ///   - embeddings: the distance between their embeddings, divided by the scale of the encoder's
  ///     distances (``EncoderCalibration/spread(of:)``), or nil to judge by descriptors alone.
  public init(distance: Int, embeddings: Float? = nil) {
    let (value, limits) = Self.measure(distance, embeddings)
    if distance < Self.sameDescriptorBelow, embeddings ?? 0 < Self.sameEmbeddingBelow {
      self = .samePicture
    } else {
      self = value < limits.veryAlike ? .veryAlike : value < limits.alike ? .alike : .hardlyAlike
    }
  }

  /// Returns the similarity as a percentage, rounded down: 100 for equal pictures, and 0 from the
  /// median distance of different kinds on.
  static func percent(distance: Int, embeddings: Float? = nil) -> Int {
    // Embeddings of one picture differ a little if only one was computed in integers.
    if Likeness(distance: distance, embeddings: embeddings) == .samePicture { return 100 }
    let (value, limits) = measure(distance, embeddings)
    return max(0, Int(100 * (1 - value / limits.unrelated) + 0.001))
  }

  /// The distance of the nearest embedding from which on nothing like the query is stored.
  static let nothingAlikeFrom: Float = 0.08
  /// The distance of descriptors below which two pictures may be the same. A picture that was only
  /// encoded again is below this limit and below ``sameEmbeddingBelow``.
  private static let sameDescriptorBelow = 20
  public static let sameEmbeddingBelow: Float = 0.01

  private static func measure(_ distance: Int, _ embeddings: Float?)
    -> (Float, limits: (veryAlike: Float, alike: Float, unrelated: Float))
  {
    guard let embeddings else { return (Float(distance), (5_000, 50_000, 145_000)) }
    return (Match.fused(embeddings, Float(distance)), (4, 25, 110))
  }
}
