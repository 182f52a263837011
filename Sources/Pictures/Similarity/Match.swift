import Base

/// A result of a search.
public struct Match: Sendable, Comparable {
  public let object: ObjectID
  public var file: UInt16 = 0
  public var frame: UInt32
  public let patient: UInt64
  public let series: UInt32
  /// p, the distance of the descriptors.
  public let descriptorDistance: Int
  /// e, divided by the encoder's spread. Nil if embeddings were not compared.
  public internal(set) var embeddingDistance: Float?
  /// What the results are sorted by. Its scale depends on the search.
  public internal(set) var distance: Float
  /// The scope has put it behind all others.
  var isPostponed = false
  /// The hash network's class, if the picture has an embedding.
  var code: CodeQuota.Code?
  /// Whether the picture is much nearer than the other patients, as a changed copy is.
  public internal(set) var standsOut = false

  /// Keep the product above 0 if one factor is 0, so that the other one still counts.
  static var embeddingOffset: Float { 1e-5 }
  static var descriptorOffset: Float { 20 }

  /// (e + 1e-5) sqrt(p + 20)
  @inline(__always) package static func fused(_ embedding: Float, _ descriptor: Float)
    -> Float
  {
    (embedding + embeddingOffset) * (descriptor + descriptorOffset).squareRoot()
  }

  public var likeness: Likeness {
    Likeness(distance: descriptorDistance, embeddings: embeddingDistance)
  }

  /// It is the query's picture, perhaps with another window, which only the encoder notices.
  public var isCopy: Bool { Likeness(distance: descriptorDistance) == .samePicture }

  /// Whether the picture probably shows another part of the body.
  public var isOfAnotherKind: Bool {
    isPostponed || embeddingDistance ?? 0 >= 2 * Likeness.nothingAlikeFrom
  }

  /// 0 to 100.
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
