/// Finds the lists of a report that follow a denial, such as "No evidence of:".
///
/// A list ends at the first item that is something else. An item that may be either is suspected,
/// so that it counts neither as present nor as absent.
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

  private struct Item {
    let words: Range<Int>
    var isDoubtful = false
  }

  /// The most words of an item that has neither a bullet nor a number.
  private static let plainItemWords = 8
  private static let denials: [Language.Section] = [
    .deniesNothing, .deniesPreceding, .deniesFollowing,
  ]
  private static let suspicions: [Language.Section] = [.supposes, .supposesPreceding]

  private var count: Int { passage.words.count }

  /// Returns the verdicts of the words of all lists, by their positions.
  func verdicts() -> [Int: Verdict] {
    var verdicts: [Int: Verdict] = [:]
    var line = 0
    for first in passage.words.indices.dropFirst() {
      if beginsLine(first - 1) { line = first - 1 }
      guard passage.gaps[first].contains(.colon), let verdict = opening(line..<first) else {
        continue
      }
      let items =
        if !beginsLine(first) {
          commaItems(from: first) + punctuatedItems(from: first)
        } else if marker(at: first).isPlain {
          commaItems(from: first) + plainItems(from: first) + punctuatedItems(from: first)
        } else {
          markedItems(from: first, below: line)
        }
      for item in items {
        for at in item.words { verdicts[at] = item.isDoubtful ? .suspected : verdict }
      }
    }
    return verdicts
  }

  /// Returns the verdict of a line that ends with a denial or a suspicion, and has not named what
  /// it concerns. Returns nil for other lines.
  private func opening(_ line: Range<Int>) -> Verdict? {
    let start =
      line.last {
        sentenceStarts.contains($0) || !passage.gaps[$0].isDisjoint(with: [.comma, .colon])
      } ?? line.lowerBound
    let end = line.upperBound
    var last: (start: Int, section: Language.Section, end: Int)?
    for at in start..<end where at >= (last?.end ?? start) {
      if let found = passage.phrase(at: at, before: end, in: Self.denials + Self.suspicions) {
        // "No findings suspicious for:" is a denial.
        if last?.section == .deniesFollowing, found.section == .supposes {
          last?.end = found.end
        } else {
          last = (at, found.section, found.end)
        }
      }
    }
    guard let denial = last, denial.section != .deniesNothing else { return nil }
    let rest = passage.content(of: denial.end..<end).filter {
      !passage.meanings[$0].isIn(.qualifiers)
    }
    let hasSubject = !passage.content(of: start..<denial.start).isEmpty
    if Self.suspicions.contains(denial.section) {
      return rest.isEmpty && (!hasSubject || denial.section == .supposes) ? .suspected : nil
    }
    let endsWithFiller = passage.meanings[end - 1].isIn(.fillers)
    // "CT head without:" and "Previously not seen:" introduce findings.
    if hasSubject {
      return denial.section == .deniesFollowing && rest.isEmpty && endsWithFiller ? .denied : nil
    }
    // One word may describe the evidence, as in "No CT evidence of:".
    return rest.isEmpty || rest == [denial.end] && endsWithFiller ? .denied : nil
  }

  /// Returns the items after the first of a sentence that separates them with commas.
  private func commaItems(from first: Int) -> [Item] {
    let end =
      (first + 1..<count).first { endsClause(before: $0) || passage.gaps[$0].contains(.colon) }
      ?? count
    let starts = (first + 1..<end).filter {
      passage.gaps[$0].contains(.comma) && !passage.isJoined($0)
    }
    let items = zip(starts, starts.dropFirst() + [end]).map { $0..<$1 }
    // An "or" before the last item shows that all belong to the list.
    if let last = items.last, passage.meanings[last].contains(where: { $0.isIn(.or) }) {
      return items.map { Item(words: $0) }
    }
    return items.prefix { $0.count <= Self.plainItemWords && !asserts($0) && !isStatement($0) }
      .map { Item(words: $0, isDoubtful: isHedged($0)) }
  }

  /// Returns the items of a list with bullets or numbers.
  ///
  /// - Parameter denial: the first word of the line with the denial.
  private func markedItems(from first: Int, below denial: Int) -> [Item] {
    let common = marker(at: first)
    var denied: [Item] = []
    var allowsBlankLine = true
    var at = first
    while at < count, marker(at: at) == common {
      let followsBlankLine = passage.gaps[at].contains(.paragraph)
      if followsBlankLine, !allowsBlankLine { break }
      allowsBlankLine = followsBlankLine
      let start = common.isNumbered ? at + 1 : at
      let end = (start + 1..<count).first { beginsLine($0) && !continuesItem($0) } ?? count
      if isStatement(start..<end) { break }
      denied.append(Item(words: at..<endOfClause(in: start..<end)))
      // If the denial is an item of the same list, the further items are its equals.
      if marker(at: denial) == common { break }
      at = end
    }
    return denied
  }

  /// Returns the items of a list that has only short lines.
  private func plainItems(from first: Int) -> [Item] {
    let common = marker(at: first)
    var denied: [Item] = []
    var pending: [Item] = []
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
        pending.append(Item(words: line, isDoubtful: at > first && isHedged(line)))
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

  /// Returns the items of a list without bullets that end with semicolons, or stand on their own
  /// lines and end with periods.
  private func punctuatedItems(from first: Int) -> [Item] {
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
    var items: [Item] = []
    var end = opening.upperBound
    var hasStrayed = false
    while end < count, followsItem(end, inListFrom: first, hasSemicolons: hasSemicolons),
      let item = shortSentence(at: end),
      hasSemicolons || passage.gaps[item.upperBound].contains(.period)
    {
      if !isPunctuatedItem(item) {
        guard passage.gaps[item.upperBound].contains(.semicolon), !asserts(item) else { break }
        hasStrayed = true
      }
      // An unknown word after a finding may affirm it, and a period may have ended the list.
      let isKnown = item.allSatisfy {
        passage.meanings[$0].isKnown || passage.words[$0].hasDigit
          || passage.meanings[$0].isTechnical && passage.meanings[item.upperBound - 1].isFinding
      }
      let isSure = isBareName(item) || hasSemicolons && isKnown || isColumn && beginsLine(end)
      items.append(Item(words: item, isDoubtful: hasStrayed || !isSure || isHedged(item)))
      end = item.upperBound
    }
    return standsAlone && !items.isEmpty ? [Item(words: opening)] + items : items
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
  /// more, so it must have a finding, unless a semicolon ends a line of its own.
  private func isPunctuatedItem(_ item: Range<Int>) -> Bool {
    let after = passage.gaps[item.upperBound]
    let fillsLine = beginsLine(item.lowerBound) && after.isSuperset(of: [.semicolon, .line])
    return (fillsLine || passage.meanings[item].contains(where: \.isFinding)) && !asserts(item)
  }

  /// Whether words are only the name of a finding.
  private func isBareName(_ item: Range<Int>) -> Bool {
    let name = Array(passage.meanings[item].drop(while: { $0.isConjunction }))
    guard let head = name.first else { return false }
    if name.allSatisfy({ $0.isFinding || $0.isConjunction }) { return true }
    let stems: [String] = name.map { $0.stem }
    return head.synonyms.contains { $0.stems == stems }
  }

  /// Whether words state something of their own, as "stable effusion" and "but a mass" do.
  private func asserts(_ words: Range<Int>) -> Bool {
    passage.meanings[words].contains { $0.isIn(.presupposes) || $0.isIn(.normal) }
      || passage.phrase(at: words.lowerBound, before: words.upperBound, in: [.endsClause]) != nil
  }

  /// Whether words have a suspicion, or a word that reports seldom deny, such as "minimal".
  private func isHedged(_ words: Range<Int>) -> Bool {
    words.contains {
      passage.phrase(at: $0, before: words.upperBound, in: Self.suspicions + [.slight]) != nil
    }
  }

  /// Whether a short line only names a thing. A heading and a sentence do more.
  private func isPlainItem(_ line: Range<Int>) -> Bool {
    let isCapitalised = passage.isCapitalised(line.lowerBound)
    let hasLowercase = passage.text(of: line).contains(where: \.isLowercase)
    let hasFinding = passage.meanings[line].contains(where: \.isFinding)
    if isCapitalised, passage.gaps[line.upperBound].contains(.period) { return false }
    if isCapitalised, !hasFinding, line.count == 1 || !hasLowercase { return false }
    return !asserts(line)
  }

  /// Whether a line has a heading, a field or a denial of its own.
  private func isStatement(_ line: Range<Int>) -> Bool {
    let end = endOfClause(in: line)
    return passage.phrase(at: line.lowerBound, before: end, in: [.headings, .conclusions]) != nil
      || (line.lowerBound..<end).contains {
        passage.gaps[$0 + 1].contains(.colon)
          || passage.phrase(at: $0, before: end, in: Self.denials) != nil
      }
  }

  private func endOfClause(in line: Range<Int>) -> Int {
    line.dropFirst().first(where: endsClause) ?? line.upperBound
  }

  private func endsClause(before at: Int) -> Bool {
    sentenceStarts.contains(at)
      || passage.phrase(at: at, before: count, in: [.endsClause, .endsDenial]) != nil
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
