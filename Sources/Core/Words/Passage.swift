/// The words of a text with their punctuation, as one language reads them.
struct Passage {
  /// What stands between two words.
  struct Gap: OptionSet {
    let rawValue: UInt16

    static let space = Gap(rawValue: 1)
    static let comma = Gap(rawValue: 2)
    static let colon = Gap(rawValue: 4)
    static let period = Gap(rawValue: 8)
    /// An end of a sentence other than a period, such as a semicolon or a bullet.
    static let stop = Gap(rawValue: 16)
    static let line = Gap(rawValue: 32)
    static let paragraph = Gap(rawValue: 64)
    static let closingBracket = Gap(rawValue: 128)
    static let question = Gap(rawValue: 256)
    static let semicolon = Gap(rawValue: 512)
    /// A question mark that belongs to the next word, as in "?pneumonia".
    static let doubt = Gap(rawValue: 1024)
    /// The sign "(-)", which denies the word before it.
    static let minus = Gap(rawValue: 2048)
    /// What parts the cells of a row: a bar, a tab, several blanks or a line of dots.
    static let cell = Gap(rawValue: 4096)
    /// A dash between blanks, or an equals sign.
    static let dash = Gap(rawValue: 8192)
    /// A field's answer that is only a dash or an empty box.
    static let emptyAnswer = Gap(rawValue: 16384)
    /// An empty box at the start of a line.
    static let emptyBox = Gap(rawValue: 32768)

    /// What joins a name to its answer.
    static let separators: Gap = [.colon, .question, .cell, .dash]
  }

  let bytes: [UInt8]
  let words: [Word]
  /// The punctuation before each word, and after the last one.
  var gaps: [Gap]
  /// The meaning of each word.
  var meanings: [Language.Meaning] = []
  var grammar: Set<WordLists.Grammar> = []
  /// The verdicts of the words in fields that are answered, but not affirmed, by their positions.
  var answers: [Int: Verdict] = [:]
  /// The roles of the record's sections, by the positions of their first words.
  private(set) var roles: [Int: SectionRole?] = [:]

  init(_ text: String, sections: [SectionedReport.Section] = []) {
    self.bytes = Array(text.utf8)
    let bytes = TickBoxes(self.bytes).bytes
    words = Word.all(in: String(decoding: bytes, as: UTF8.self))
    gaps = zip([0] + words.map(\.range.upperBound), words.map(\.range.lowerBound) + [bytes.count])
      .map { Gap(between: bytes[$0..<$1], isLast: $1 == bytes.count) }
    var at = 0
    for section in sections {
      while at < words.count, words[at].range.lowerBound < section.start { at += 1 }
      roles.updateValue(section.role, forKey: at)
      if at > 0 { gaps[at] = gaps[at].subtracting(.colon).union([.stop, .line, .paragraph]) }
    }
  }

  /// Reads "non-small" and "nicht dislozierte" as one word each, so that the prefix denies no other
  /// word.
  mutating func joinPrefixes(of language: Language) {
    for at in words.indices.dropLast() where meanings[at].isIn(.prefixes) {
      let following = (at + 1..<words.count).prefix(4).prefix { gaps[$0].isSubset(of: .space) }
      let isAdjective =
        !meanings[at + 1].isFinding && !meanings[at + 1].isIn(.fillers)
        && following.contains { meanings[$0].isFinding }
      guard !following.isEmpty, isAdjective || !meanings[at].isIn(.deniesFollowing),
        phrase(at: at, before: words.count, in: Language.Section.allCases)?.end == at + 1
      else { continue }
      meanings[at + 1] = language.meaning(of: words[at].text + words[at + 1].text)
      meanings[at] = Language.Meaning(stem: "")
    }
  }

  /// Returns the section and the end of the longest listed phrase that begins at a word. Qualifiers
  /// may stand between the words of the phrase.
  func phrase(at start: Int, before limit: Int, in sections: [Language.Section])
    -> (section: Language.Section, end: Int)?
  {
    if isDiameterSign(at: start) { return nil }
    for entry in meanings[start].phrases where sections.contains(entry.section) {
      var rest = entry.words.dropFirst()
      var at = start + 1
      while let wanted = rest.first, at < limit, !gaps[at].contains(.comma) {
        guard words[at].text == wanted || meanings[at].isIn(.qualifiers) else { break }
        if words[at].text == wanted { rest.removeFirst() }
        at += 1
      }
      if rest.isEmpty { return (entry.section, at) }
    }
    return nil
  }

  /// Whether a word is "Ø" as in "Ø 5 mm". Directly before a finding, that sign denies it.
  private func isDiameterSign(at: Int) -> Bool {
    guard words[at].range.count == 2, words[at].text == "ø" else { return false }
    return at + 1 == words.count || gaps[at + 1] != .space || !meanings[at + 1].isFinding
  }

  /// Returns the positions of those words that carry a meaning. The letter of "type A" is such a
  /// word.
  func content(of range: some Sequence<Int>) -> [Int] {
    range.filter { at in
      !meanings[at].isIn(.fillers) && !meanings[at].isConjunction && !meanings[at].stem.isEmpty
        || at > 0 && words[at].range.count == 1 && meanings[at - 1].isIn(.takesALetter)
    }
  }

  /// The stems of these words in their order, and then their synonyms and parts.
  func terms(of content: ArraySlice<Int>) -> [String] {
    let stems = content.map { meanings[$0].stem }
    var added: [String] = []
    for (place, at) in content.enumerated() {
      for synonym in meanings[at].synonyms {
        // "The heart is persistently enlarged".
        let plain = content.dropFirst(place).lazy
          .filter { $0 == at || !meanings[$0].isIn(.qualifiers) }.map { meanings[$0].stem }
        if stems[place...].starts(with: synonym.stems) || plain.starts(with: synonym.stems) {
          added += synonym.terms
        }
      }
      added += meanings[at].parts.flatMap { [$0.stem] + $0.ownSynonyms.flatMap(\.terms) }
    }
    return added.reduce(into: stems) { if !$0.contains($1) { $0.append($1) } }
  }

  /// Whether a word belongs to the one before it, as in "C71.9" or in a script without spaces.
  func isJoined(_ at: Int) -> Bool {
    at > 0 && gaps[at].isDisjoint(with: [.space, .stop])
      && (words[at].isCharacter && words[at - 1].isCharacter && gaps[at].isEmpty
        || words[at].hasDigit && words[at - 1].hasDigit)
  }

  /// Returns the words before a colon at the start of a sentence, which name a field of a template.
  func field(of sentence: Range<Int>) -> Range<Int>? {
    sentence.dropFirst().prefix(3).first { gaps[$0].contains(.colon) }.map {
      sentence.lowerBound..<$0
    }
  }

  func isCapitalised(_ at: Int) -> Bool { text(of: at..<at + 1).first?.isUppercase == true }

  /// Returns a range of words as they were written. The range must not be empty.
  func text(of range: Range<Int>) -> String {
    let start = words[range.lowerBound].range.lowerBound
    let end = words[range.upperBound - 1].range.upperBound
    return String(decoding: bytes[start..<end], as: UTF8.self)
  }
}

extension Passage.Gap {
  fileprivate init(between bytes: ArraySlice<UInt8>, isLast: Bool) {
    self = bytes.count == 1 && bytes.first == 0x20 ? .space : []
    guard isEmpty else { return }
    let text = String(decoding: bytes, as: UTF8.self)
    if bytes.drop(while: { $0 == 0x20 }).starts(with: "(-)".utf8) { insert(.minus) }
    for character in text {
      switch character {
      case ",", "，", "、", "،": insert(.comma)
      case ":", "：": insert(.colon)
      case ".": insert(.period)
      // French puts a space before a question mark.
      case "?" where bytes.startIndex > 0 && (isEmpty || self == .space && text.last != "?"):
        formUnion([.stop, .question])
      case "?" where !contains(.question): formUnion([.stop, .doubt])
      case ";", "；": formUnion([.stop, .semicolon])
      case "?", "!", "。", "？", "！", "।", "•", "|": insert(.stop)
      case "-" where contains(.line), "*" where contains(.line): insert(.stop)
      case ")": insert(.closingBracket)
      case _ where character.isNewline: formUnion(contains(.line) ? .paragraph : [.line, .space])
      case _ where character.isWhitespace: insert(.space)
      default: break
      }
    }
    formUnion(Self.separator(in: text.prefix { !$0.isNewline }, isLast: contains(.line) || isLast))
    if contains(.line) || bytes.startIndex == 0,
      Self.isEmptyBox(text.reversed().prefix { !$0.isNewline }.reversed())
    {
      insert(.emptyBox)
    }
  }

  private static func isEmptyBox(_ signs: some Sequence<Character>) -> Bool {
    ["[]", "☐"].contains(String(signs.filter { !$0.isWhitespace && $0 != "-" }))
  }

  /// Returns what the signs in the rest of a word's line say about the cells of that line.
  private static func separator(in signs: Substring, isLast: Bool) -> Passage.Gap {
    let marks = signs.filter { !$0.isWhitespace }
    let isCell = signs.contains { "|\t│".contains($0) } || signs.contains("  ")
    let dashes = marks.filter { !":|│".contains($0) }
    let isClosed = dashes.last.map(",;.".contains) == true
    let answer = dashes.dropLast(isClosed ? 1 : 0)
    let isDash =
      (1...3).contains(answer.count) && answer.allSatisfy("-–—−∅".contains) || answer == "(-)"
    if isDash, isLast || isClosed, isCell || marks.first == ":" { return .emptyAnswer }
    if isLast { return isEmptyBox(dashes) ? .emptyAnswer : [] }
    if marks.count > 3, marks.allSatisfy({ $0 == "." || $0 == "_" }) { return .cell }
    if isCell, !marks.contains(where: { ".,;!".contains($0) }) { return .cell }
    return marks == "=" || ["-", "–", "—"].contains(marks) && signs.count > 2 ? .dash : []
  }
}
