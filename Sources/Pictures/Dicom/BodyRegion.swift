/// The coarse region of the body that a series shows according to its descriptions: the head, or
/// the body below the head.
public enum BodyRegion: Sendable {
  case head, belowHead

  /// The words for scans that reach into both regions.
  private static let both: Set = [
    "NECK", "HEADNECK", "NECKCHEST", "CAROTID", "CSPINE", "CERVICAL", "WHOLEBODY", "WHOLE", "WB",
    "HALS",
  ]

  /// Decides from the words in the descriptions of a series whether it shows the head or the body
  /// below the head. Returns nil if the words name neither region, both, or a scan that reaches
  /// into both, such as one of the neck.
  public init?(describedBy texts: String...) {
    let words = texts.flatMap(Vocabulary.words)
    let isHead = words.contains(where: Vocabulary.head.contains)
    guard isHead != words.contains(where: Vocabulary.belowHead.contains),
      !words.contains(where: Self.both.contains)
    else { return nil }
    self = isHead ? .head : .belowHead
  }
}
