/// Decides whether a text of a file may leave its site. A text leaves as it is written or not at
/// all, because the loss of one word or sign can turn it into its opposite.
struct TextCheck {
  enum Kind {
    /// What a person may have typed.
    case description
    /// A value of a code string.
    case code
    /// The name of a maker, a model, a sequence, a kernel, a coil or a program.
    case device

    fileprivate var lexicon: Lexicon {
      switch self {
      case .description: .descriptions
      case .code: .codeStrings
      case .device: .devices
      }
    }
  }

  let values: PatientValues

  /// The most single letters in a row. More could spell a name.
  private static let longestSpelling = 3
  private static let longestNumber = 4

  func admits(_ text: String, as kind: Kind) -> Bool {
    let phrase = Phrase(text)
    guard phrase.isPlain else { return false }
    if phrase.tokens.contains(where: { $0.number != nil }) {
      // Models, versions and standards have numbers such as 2000 and 10.12.
      guard !phrase.hasNumber(longerThan: Self.longestNumber), !phrase.hasDate,
        kind == .device || !phrase.hasPartOfDate, !values.occur(inNumbersOf: phrase)
      else { return false }
    }
    if phrase.tokens.count > 1,
      phrase.spelledWords.contains(where: { $0.count > Self.longestSpelling || values.isName($0) })
    {
      return false
    }
    return phrase.tokens.indices.allSatisfy { index in
      let token = phrase.tokens[index]
      if token.number != nil { return true }
      if let parts = Lexicon.parts(of: token.text, knows: kind.lexicon.knows) {
        // A patient can be called Hand or Post.
        return !(parts + [parts.joined()]).contains(where: values.isName)
      }
      // Vendors abbreviate freely, as in Br40 and YB.
      let isCode = phrase.touchesNumber(at: index) || kind == .device && phrase.tokens.count == 1
      let word = Lexicon.folded(token.text)
      return isCode && word.utf8.count <= 2 && !values.isName(word) && !values.isInitials(word)
    }
  }
}
