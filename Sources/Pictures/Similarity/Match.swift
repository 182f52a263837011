import Base

/// A stored picture that a search has found, with its distances from the query.
public struct Match: Sendable, Comparable {
  public let object: ObjectID
  public var file: UInt16 = 0
  public var frame: UInt32
  public let patient: UInt64
  public let series: UInt32
  /// The distance between the descriptors of this picture and of the query; see
  /// ``DescriptorQuery/distance(to:)``. Formulas call it p.
  public let descriptorDistance: Int
  /// The distance between the embeddings of this picture and of the query, divided by the scale of
  /// the encoder's distances (``EncoderCalibration/spread(of:)``). Formulas call it e. It is nil if
  /// embeddings were not compared.
  public internal(set) var embeddingDistance: Float?
  /// The value by which search results are sorted, the smallest first. Depending on the search, it
  /// comes from descriptors, embeddings, both, or relevance feedback, so values of different
  /// searches cannot be compared.
  public internal(set) var distance: Float
  /// Whether the scope has put the picture behind all others.
  var isPostponed = false
  /// The hash network's class, if the picture has an embedding.
  var code: CodeQuota.Code?
  /// Whether the picture is much nearer to the query than those of the other patients, as a changed
  /// copy of the query is.
  public internal(set) var standsOut = false

  /// The offsets keep the fused distance above 0 if one factor is 0, so that the other still
  /// counts.
  static var embeddingOffset: Float { 1e-5 }
  static var descriptorOffset: Float { 20 }

  /// Combines the distance e of two embeddings and the distance p of two descriptors into one: (e +
  /// 1e-5) sqrt(p + 20).
  @inline(__always) package static func fused(_ embedding: Float, _ descriptor: Float)
    -> Float
  {
    (embedding + embeddingOffset) * (descriptor + descriptorOffset).squareRoot()
  }

  public var likeness: Likeness {
    Likeness(distance: descriptorDistance, embeddings: embeddingDistance)
  }

  /// Whether this picture's descriptor is so near to the query's that both count as the same
  /// picture. The embeddings are ignored, so the two may still differ in brightness and contrast
  /// (their display window), which only the encoder notices.
  public var isCopy: Bool { Likeness(distance: descriptorDistance) == .samePicture }

  /// Whether the picture probably shows another part of the body than the query.
  public var isOfAnotherKind: Bool {
    isPostponed || embeddingDistance ?? 0 >= 2 * Likeness.nothingAlikeFrom
  }

  /// The similarity between the picture and the query, from 0 to 100.
  public var percent: Int {
    Likeness.percent(distance: descriptorDistance, embeddings: embeddingDistance)
  }

  public static func < (left: Match, right: Match) -> Bool {
    guard left.isPostponed == right.isPostponed else { return right.isPostponed }
    return (left.distance, left.object, left.file, left.frame) < (
      right.distance, right.object, right.file, right.frame
    )
  }
}
