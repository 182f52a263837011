/// A clause that affirms something other than that all is normal. The search by meaning compares
/// such clauses (docs/design/search.md#the-search-by-meaning).
public struct Affirmation: Sendable {
  /// The sides of the body that some words name. A sentence model hardly tells them apart.
  public struct Sides: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    static let left = Sides(rawValue: 1)
    static let right = Sides(rawValue: 2)

    /// The synonyms of all languages give the sides their English names.
    init(of words: [Int], in passage: Passage) {
      let terms = passage.terms(of: passage.content(of: words)[...])
      self = terms.contains("left") ? .left : []
      if terms.contains("right") { insert(.right) }
    }

    /// Whether both name a side, and none in common.
    public func contradicts(_ other: Sides) -> Bool {
      !isEmpty && !other.isEmpty && isDisjoint(with: other)
    }
  }

  /// The clause as it is written.
  public let clause: String
  /// The affirmed words in lower case. Numbers are left out, so that more clauses are equal.
  public let wording: String
  public let sides: Sides

  private static let maximumWords = 32

  init?(_ found: Clause, in passage: Passage) {
    let words = Array(
      found.affirmed.filter { !passage.words[$0].hasDigit }.prefix(Self.maximumWords))
    let meanings = passage.content(of: words).filter { passage.words[$0].text.utf8.count > 2 }
      .map { passage.meanings[$0] }
    // A sentence model finds "the heart is normal" and "the heart" similar to "big heart".
    let isAbnormal =
      meanings.contains { !$0.statesNothing } && !meanings.contains { $0.isIn(.normal) }
    guard isAbnormal || meanings.contains(where: \.isFinding) else { return nil }
    clause = Statement(verdict: .affirmed, clause: passage.text(of: found.range)).clause
    wording = words.map { passage.text(of: $0..<$0 + 1) }.joined(separator: " ").lowercased()
    sides = Sides(of: words, in: passage)
  }
}
