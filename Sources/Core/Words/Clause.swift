/// A statement of a report. Its denials are found as in NegEx (Chapman et al., 2001).
struct Clause {
  /// The positions of all words of the clause in its passage.
  let range: Range<Int>
  /// The positions of the words that are not denied.
  let affirmed: [Int]

  /// Returns those clauses of a sentence that affirm at least one word.
  static func all(in sentence: Range<Int>, of passage: Passage) -> [Clause] {
    var scanner = ClauseScanner(
      passage: passage, end: sentence.upperBound, start: sentence.lowerBound)
    var at = sentence.lowerBound
    while at < sentence.upperBound { at = scanner.read(at) }
    scanner.finish(at: at)
    return scanner.clauses
  }
}

private struct ClauseScanner {
  let passage: Passage
  let end: Int
  var start: Int
  var clauses: [Clause] = []
  var affirmed: [Int] = []
  /// The position of the word with which the present denial begins, or nil outside a denial.
  var denial: Int?

  private static let triggers: [Language.Section] = [
    .deniesNothing, .deniesPreceding, .deniesFollowing, .endsClause, .endsDenial,
  ]
  /// The most words that a rule looks ahead or back.
  private static let reach = 12

  /// Reads the word or phrase at a position, and returns the position of the next word to read.
  mutating func read(_ at: Int) -> Int {
    if let denial, passage.gaps[at].contains(.closingBracket), followsBracket(denial) {
      self.denial = nil
    }
    if at > start, beginsStatement(at) { finish(at: at) }
    if deniesField(at) {
      affirmed = []
      denial = at
      return at + 1
    }
    if let last = passage.phrase(at: at, before: end, in: [.deniesAtTheEnd]),
      last.end == end || passage.gaps[last.end].contains(.comma)
    {
      denyPreceding(at)
      finish(at: last.end)
      return last.end
    }
    guard let (section, next) = passage.phrase(at: at, before: end, in: Self.triggers) else {
      if denial == nil { affirmed.append(at) }
      return at + 1
    }
    switch section {
    case .endsClause:
      // "If there is" and "nor is there" continue their denial.
      if denial != at - 1, !passage.gaps[at].contains(.colon) { finish(at: at) }
    case .endsDenial:
      if denial != nil { finish(at: at) }
      return at + 1
    case .deniesFollowing: denial = denial ?? at
    case .deniesPreceding:
      denyPreceding(at)
      denial = at
    default: break
    }
    return next
  }

  mutating func finish(at next: Int) {
    if !affirmed.isEmpty {
      let dangles = next - start > 1 && passage.meanings[next - 1].isConjunction
      clauses.append(Clause(range: start..<next - (dangles ? 1 : 0), affirmed: affirmed))
    }
    start = next
    affirmed = []
    denial = nil
  }

  /// Denies the words before a position: back to the last comma, or over a whole enumeration.
  private mutating func denyPreceding(_ at: Int) {
    if affirmed.isEmpty || denial != nil { return }
    let comma = (start..<at).last { passage.gaps[$0].contains(.comma) } ?? start
    if let subject = ownSubject(in: comma..<at) {
      return affirmed.removeAll { $0 >= subject }
    }
    let hasSubject = (comma..<at).contains { !passage.meanings[$0].isIn(.qualifiers) }
    let item = passage.meanings[comma..<at]
    let isEnumeration =
      item.contains(where: \.isConjunction) && item.contains { $0.isFinding || $0.isIn(.or) }
    affirmed.removeAll { $0 >= comma || isEnumeration || !hasSubject }
  }

  /// Returns where a further subject begins that is no finding, as in "a mass and the vein". Its
  /// denial does not reach the finding before it.
  private func ownSubject(in words: Range<Int>) -> Int? {
    let meanings = passage.meanings
    guard let and = words.dropLast().last(where: { meanings[$0].isIn(.and) }),
      meanings[and + 1].isIn(.fillers), meanings[words.upperBound - 1].isIn(.fillers),
      meanings[words.lowerBound..<and].contains(where: \.isFinding),
      !meanings[and..<words.upperBound].contains(where: \.isFinding),
      !passage.content(of: and + 1..<words.upperBound).isEmpty
    else { return nil }
    return and
  }

  /// Whether a value denies its field, as in "Hemorrhage: no acute hemorrhage".
  private func deniesField(_ at: Int) -> Bool {
    passage.gaps[at].contains(.colon) && passage.meanings[at].isIn(.deniesAtTheEnd)
      && passage.phrase(at: at, before: end, in: [.deniesNothing]) == nil
  }

  private func followsBracket(_ at: Int) -> Bool {
    passage.bytes[..<passage.words[at].range.lowerBound].last == UInt8(ascii: "(")
  }

  /// Whether a new statement begins at a word that follows only a comma, or no punctuation at all.
  private func beginsStatement(_ at: Int) -> Bool {
    let meanings = passage.meanings
    let hasComma = passage.gaps[at].contains(.comma) && !passage.isJoined(at)
    if denial != nil, meanings[at].isFinding, passage.gaps[at + 1].contains(.colon),
      deniesField(at - 1)
    {
      return true
    }
    if hasComma, passage.grammar.contains(.commasEndClauses) {
      return !continuesEnumeration(at) && !continuesDenial(at)
    }
    // The place of a finding is not affirmed for each of its possible causes.
    if denial == nil, meanings[at].isIn(.supposes) {
      return affirmed.suffix(Self.reach).contains { meanings[$0].isFinding }
        && meanings[at..<end].prefix(Self.reach).contains(where: \.isFinding)
    }
    guard meanings[at].isIn(.beginsStatement) else { return false }
    if denial != nil {
      let next = (at + 1..<end).prefix(4).first { passage.gaps[$0].contains(.comma) }
      let isItem =
        next.map { !meanings[$0].isIn(.beginsStatement) && !meanings[$0].isIn(.excludes) } ?? false
      return (hasComma || meanings[at - 1].isFinding) && !isItem && !continuesEnumeration(at)
    }
    // In "left effusion and right pneumothorax" each finding has its own side.
    let before = meanings[at - 1].isIn(.and) ? max(start, at - 2) : at - 1
    let isAnother = before < at - 1 || meanings[at..<end].prefix(6).contains(where: \.isFinding)
    let changesSide =
      hasComma && meanings[at].isIn(.sides)
      && affirmed.suffix(Self.reach).contains { meanings[$0].isIn(.sides) }
    return meanings[before].isFinding && (isAnother || changesSide)
  }

  /// Whether a denial continues after a comma, as in "keine frische, dislozierte Fraktur".
  private func continuesDenial(_ at: Int) -> Bool {
    guard let denial, at - denial < Self.reach, !passage.meanings[denial].isIn(.prefixes),
      passage.meanings[denial].isIn(.excludes)
    else { return false }
    let hasNoun = passage.content(of: denial + 1..<at).contains {
      passage.meanings[$0].isFinding || passage.isCapitalised($0)
    }
    let isBare =
      at + 1 == end || passage.gaps[at + 1].contains(.comma)
      || passage.meanings[at + 1].isConjunction
    return !hasNoun || isBare && passage.meanings[denial + 1].isIn(.fillers)
  }

  private func continuesEnumeration(_ at: Int) -> Bool {
    (at..<end).prefix(Self.reach).prefix { !passage.meanings[$0].isIn(.excludes) }
      .contains { passage.meanings[$0].isIn(.or) }
  }
}
