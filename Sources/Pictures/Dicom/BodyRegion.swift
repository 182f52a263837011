/// The part of the body that the descriptions of a series name, as far as they leave no doubt.
public enum BodyRegion: Sendable {
  case head, belowHead

  /// Such scans reach into both regions.
  private static let both: Set = [
    "NECK", "HEADNECK", "NECKCHEST", "CAROTID", "CSPINE", "CERVICAL", "WHOLEBODY", "WHOLE", "WB",
    "HALS",
  ]

  /// Nil if the texts name neither region, or both.
  public init?(describedBy texts: String...) {
    let words = texts.flatMap(Vocabulary.words)
    let isHead = words.contains(where: Vocabulary.head.contains)
    guard isHead != words.contains(where: Vocabulary.belowHead.contains),
      !words.contains(where: Self.both.contains)
    else { return nil }
    self = isHead ? .head : .belowHead
  }
}
