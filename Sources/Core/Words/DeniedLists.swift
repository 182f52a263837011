/// Finds the lists of a report that follow a denial, such as "No evidence of:".
///
/// A list ends at the first item that may be something else. A denied item that counts as a finding
/// does less harm than a lost finding.
struct DeniedLists {
  let passage: Passage
  /// The position of the first word of each sentence.
  let sentenceStarts: Set<Int>

  /// The beginning of a line, which all items of a list have in common.
  private struct Marker: Equatable {
    /// The indentation and the bullet.
    let prefix: [UInt8]
    /// Whether the first word only numbers the line, as in "1." and "a)".
    let isNumbered: Bool

    var isPlain: Bool { !isNumbered && prefix.allSatisfy { $0 <= 0x20 } }
  }

  /// The most words of an item that has neither a bullet nor a number.
  private static let plainItemWords = 4
  private static let denials: [Language.Section] = [
    .deniesNothing, .deniesPreceding, .deniesFollowing,
  ]

  private var count: Int { passage.words.count }

  /// Returns the positions of the denied words of all lists.
  func words() -> Set<Int> {
    var denied: Set<Int> = []
    var line = 0
    for first in passage.words.indices.dropFirst() {
      if beginsLine(first - 1) { line = first - 1 }
      guard passage.gaps[first].contains(.colon), endsWithOpenDenial(line..<first) else { continue }
      if !beginsLine(first) {
        denied.formUnion(punctuatedItems(from: first))
      } else if marker(at: first).isPlain {
        denied.formUnion(plainItems(from: first) + punctuatedItems(from: first))
      } else {
        denied.formUnion(markedItems(from: first, below: line))
      }
    }
    return denied
  }

  /// Whether a line ends with a denial that has not named what it denies.
  private func endsWithOpenDenial(_ line: Range<Int>) -> Bool {
    let start =
      line.last {
        sentenceStarts.contains($0) || !passage.gaps[$0].isDisjoint(with: [.comma, .colon])
      } ?? line.lowerBound
    let end = line.upperBound
    var last: (start: Int, section: Language.Section, end: Int)?
    for at in start..<end where at >= (last?.end ?? start) {
      if let found = passage.phrase(at: at, before: end, in: Self.denials) {
        last = (at, found.section, found.end)
      }
    }
    guard let denial = last, denial.section != .deniesNothing else { return false }
    let rest = passage.content(of: denial.end..<end).filter {
      !passage.meanings[$0].isIn(.qualifiers)
    }
    let endsWithFiller = passage.meanings[end - 1].isIn(.fillers)
    // "CT head without:" and "Previously not seen:" introduce findings.
    guard passage.content(of: start..<denial.start).isEmpty else {
      return denial.section == .deniesFollowing && rest.isEmpty && endsWithFiller
    }
    // One word may describe the evidence, as in "No CT evidence of:".
    return rest.isEmpty || rest == [denial.end] && endsWithFiller
  }

  /// Returns the denied words of a list with bullets or numbers.
  ///
  /// - Parameter denial: the first word of the line with the denial.
  private func markedItems(from first: Int, below denial: Int) -> [Int] {
    let common = marker(at: first)
    var denied: [Int] = []
    var allowsBlankLine = true
    var at = first
    while at < count, marker(at: at) == common {
      let followsBlankLine = passage.gaps[at].contains(.paragraph)
      if followsBlankLine, !allowsBlankLine { break }
      allowsBlankLine = followsBlankLine
      let start = common.isNumbered ? at + 1 : at
      let end = (start + 1..<count).first { beginsLine($0) && !continuesItem($0) } ?? count
      if isStatement(start..<end) { break }
      denied += at..<endOfClause(in: start..<end)
      // If the denial is an item of the same list, the further items are its equals.
      if marker(at: denial) == common { break }
      at = end
    }
    return denied
  }

  /// Returns the denied words of a list whose items are only short lines.
  private func plainItems(from first: Int) -> [Int] {
    let common = marker(at: first)
    var denied: [Int] = []
    var pending: [Int] = []
    var at = first
    while at < count, marker(at: at) == common {
      if at > first, passage.gaps[at].contains(.paragraph) { break }
      let end = (at + 1..<count).first { beginsLine($0) } ?? count
      let line = at..<end
      if line.count > Self.plainItemWords || isStatement(line) || endOfClause(in: line) < end {
        break
      }
      // The first line usually belongs to the sentence of the denial, which denies it.
      if at > first || sentenceStarts.contains(at) {
        guard isPlainItem(line) else { break }
        pending += line
      }
      // The rest of a sentence must not lose its denial.
      if end == count || sentenceStarts.contains(end) {
        denied += pending
        pending = []
      }
      if passage.gaps[end].contains(.period) { break }
      at = end
    }
    return denied
  }

  /// Returns the denied words of a list without bullets whose items end with semicolons, or stand
  /// on their own lines and end with periods.
  private func punctuatedItems(from first: Int) -> [Int] {
    guard let opening = shortSentence(at: first) else { return [] }
    let hasSemicolons = passage.gaps[opening.upperBound].contains(.semicolon)
    // "No evidence of: mass or edema" is a complete list.
    if passage.meanings[opening].contains(where: \.isConjunction) {
      guard hasSemicolons, beginsLine(first) else { return [] }
    }
    // The first item usually belongs to the sentence of the denial, which denies it.
    let standsAlone = sentenceStarts.contains(first)
    if standsAlone, !isPunctuatedItem(opening) { return [] }
    let isColumn = hasSemicolons && beginsLine(first)
    var end = opening.upperBound
    while end < count, followsItem(end, inListFrom: first, hasSemicolons: hasSemicolons),
      let item = shortSentence(at: end), isPunctuatedItem(item),
      isBareName(item) || (isColumn && beginsLine(end)),
      hasSemicolons || passage.gaps[item.upperBound].contains(.period)
    {
      end = item.upperBound
    }
    if end == opening.upperBound { return [] }
    let start = standsAlone ? first : opening.upperBound
    return Array(start..<end)
  }

  /// Returns the words up to the end of their sentence, if they are few and have neither a comma, a
  /// line break nor a second statement.
  private func shortSentence(at start: Int) -> Range<Int>? {
    let ends = (start + 1..<count + 1).prefix(Self.plainItemWords)
    guard let end = ends.first(where: { $0 == count || sentenceStarts.contains($0) }) else {
      return nil
    }
    let words = start..<end
    let isDivided = words.dropFirst().contains {
      !passage.gaps[$0].isDisjoint(with: [.comma, .line])
    }
    return isDivided || isStatement(words) || endOfClause(in: words) < end ? nil : words
  }

  /// Whether the punctuation and the layout before a word continue the list that begins at `first`.
  private func followsItem(_ at: Int, inListFrom first: Int, hasSemicolons: Bool) -> Bool {
    let gap = passage.gaps[at]
    let isCapitalised = passage.isCapitalised(at)
    if gap.contains(.paragraph) || isCapitalised && !passage.isCapitalised(first) { return false }
    guard hasSemicolons ? gap.contains(.semicolon) : gap.contains(.period) else { return false }
    // Within a line, a period ends the list: "No evidence of: fracture. Effusion."
    guard beginsLine(at) else { return hasSemicolons }
    if beginsLine(first) { return marker(at: at) == marker(at: first) }
    return hasSemicolons && !isCapitalised && marker(at: at).isPlain
  }

  /// Whether a short sentence only names a thing. "Effusion persists" and "spleen enlarged" do
  /// more, so the last word must be a finding, unless a semicolon ends a line of its own.
  private func isPunctuatedItem(_ item: Range<Int>) -> Bool {
    let after = passage.gaps[item.upperBound]
    let fillsLine = beginsLine(item.lowerBound) && after.isSuperset(of: [.semicolon, .line])
    return (fillsLine || passage.meanings[item.upperBound - 1].isFinding) && !describes(item)
  }

  /// Whether words are only the name of a finding. Any other word before it may affirm it, as
  /// "residual" and "suspected" do, and no list has all such words.
  private func isBareName(_ item: Range<Int>) -> Bool {
    let name = Array(passage.meanings[item].drop(while: { $0.isConjunction }))
    guard let head = name.first else { return false }
    if name.allSatisfy({ $0.isFinding || $0.isConjunction }) { return true }
    let stems: [String] = name.map { $0.stem }
    return head.synonyms.contains { $0.stems == stems }
  }

  /// Whether words have a size, a side, a suspicion, a "but" or the fillers of a sentence.
  private func describes(_ words: Range<Int>) -> Bool {
    let sections: [Language.Section] = [.beginsStatement, .fillers, .sides, .supposes]
    return passage.words[words].contains(where: \.hasDigit)
      || passage.meanings[words].contains { meaning in sections.contains { meaning.isIn($0) } }
      || passage.phrase(at: words.lowerBound, before: words.upperBound, in: [.endsClause]) != nil
  }

  /// Whether a short line only names a thing. A heading, a sentence, and a finding with a size or a
  /// side do more.
  private func isPlainItem(_ line: Range<Int>) -> Bool {
    let isCapitalised = passage.isCapitalised(line.lowerBound)
    let hasLowercase = passage.text(of: line).contains(where: \.isLowercase)
    let hasFinding = passage.meanings[line].contains(where: \.isFinding)
    if isCapitalised, passage.gaps[line.upperBound].contains(.period) { return false }
    if isCapitalised, !hasFinding, line.count == 1 || !hasLowercase { return false }
    return !describes(line)
  }

  /// Whether a line has a heading, a field or a denial of its own.
  private func isStatement(_ line: Range<Int>) -> Bool {
    let end = endOfClause(in: line)
    return passage.phrase(at: line.lowerBound, before: end, in: [.headings]) != nil
      || (line.lowerBound..<end).contains {
        passage.gaps[$0 + 1].contains(.colon)
          || passage.phrase(at: $0, before: end, in: Self.denials) != nil
      }
  }

  private func endOfClause(in line: Range<Int>) -> Int {
    line.dropFirst().first {
      sentenceStarts.contains($0)
        || passage.phrase(at: $0, before: line.upperBound, in: [.endsClause, .endsDenial]) != nil
    } ?? line.upperBound
  }

  private func beginsLine(_ at: Int) -> Bool { passage.gaps[at].contains(.line) }

  /// Whether the line that begins at a word is the wrapped rest of an item.
  private func continuesItem(_ at: Int) -> Bool {
    !sentenceStarts.contains(at) && !passage.isCapitalised(at) && marker(at: at).isPlain
  }

  private func marker(at: Int) -> Marker {
    let word = passage.words[at]
    let start = at == 0 ? 0 : passage.words[at - 1].range.upperBound
    let gap = passage.bytes[start..<word.range.lowerBound]
    let prefix = Array(gap.reversed().prefix { $0 != 0x0A && $0 != 0x0D }.reversed())
    let after = passage.gaps[at + 1]
    let isNumbered =
      at + 1 < count && word.range.count <= (word.hasDigit ? 2 : 1) && !passage.isJoined(at + 1)
      && !after.isDisjoint(with: [.period, .closingBracket]) && !after.contains(.line)
    return Marker(prefix: prefix, isNumbered: isNumbered)
  }
}
