/// Finds the fields of a form and the rows of a table, such as "Pneumothorax | absent"
/// (docs/formats/word-lists.md#questions-and-rows).
struct Answers {
  /// The passage, whose gaps now join each name to its answers and end the statement after them.
  private(set) var passage: Passage

  private struct Cell {
    enum Kind: Equatable {
      case name
      case side
      /// A name that only asks for the presence of the finding before it.
      case presence
      case answer(Verdict)
      case zero
    }
    let words: Range<Int>
    let kind: Kind

    var verdict: Verdict? {
      if case .answer(let verdict) = kind { verdict } else if kind == .zero { .denied } else { nil }
    }
  }

  /// Whether the last row without an answer has a column for each side of the body.
  private var hasSideColumns = false

  /// The most words of an answer.
  private static let answerWords = 6
  private static let borders: Passage.Gap = [.colon, .cell, .dash, .comma, .line, .stop, .period]
  private static let phrases: [Language.Section] = [
    .deniesNothing, .answersYes, .answersNo, .answersNeither, .deniesAtTheEnd, .deniesPreceding,
    .supposesPreceding, .supposes, .excludes,
  ]

  init(_ passage: Passage) {
    self.passage = passage
    var field: [Cell] = []
    // The bare names before the field, as in "Effusion, pneumothorax: none".
    var listStart: Int?
    var sideCells = 0
    for cell in cells() {
      let gap = passage.gaps[cell.words.lowerBound]
      if gap.contains(.line) { sideCells = 0 }
      if cell.kind == .side, gap.contains(.cell) { sideCells += 1 }
      if sideCells == 2 {
        hasSideColumns = true
      } else if gap.contains(.paragraph) {
        hasSideColumns = false
      }
      if !field.isEmpty, continues(field, with: cell) {
        field.append(cell)
        continue
      }
      let isItem =
        gap.contains(.comma) && gap.isDisjoint(with: [.line, .emptyAnswer])
        && isBareName(field, after: listStart)
      if !isItem { finish(field, from: listStart) }
      listStart = isItem ? listStart ?? field[0].words.lowerBound : nil
      joinCell(cell, to: field)
      field = [cell]
    }
    finish(field, from: listStart)
  }

  private func cells() -> [Cell] {
    let count = passage.words.count
    var cells: [Cell] = []
    var start = 0
    for end in stride(from: 1, through: count, by: 1) {
      let gap = passage.gaps[end].subtracting(passage.continuesAbbreviation(at: end) ? .period : [])
      let isBorder = end == count || !gap.isDisjoint(with: Self.borders) && !passage.isJoined(end)
      guard isBorder || precedesField(start..<end) else { continue }
      cells.append(Cell(words: start..<end, kind: kind(of: start..<end)))
      start = end
    }
    return cells
  }

  /// Whether an answer ends without punctuation, as in "Effusion: yes Pneumothorax: no".
  private func precedesField(_ words: Range<Int>) -> Bool {
    words.count == 1 && passage.gaps[words.lowerBound].contains(.colon)
      && passage.meanings[words.lowerBound].isIn(.answersYes)
      && passage.field(of: words.upperBound..<passage.words.count) != nil
  }

  private func kind(of words: Range<Int>) -> Cell.Kind {
    guard words.count <= Self.answerWords else { return .name }
    let first = words.lowerBound
    let end = words.upperBound
    if passage.phrase(at: first, before: end, in: [.presence])?.end == end,
      passage.gaps[end].contains(.colon)
    {
      return .presence
    }
    if passage.isZero(words) { return .zero }
    if let verdict = verdict(of: words) { return .answer(verdict) }
    let isSide =
      passage.content(of: words).count == 1
      && !Affirmation.Sides(of: Array(words), in: passage).isEmpty
    return isSide ? .side : .name
  }

  /// Returns what words answer, or nil if they say more than that.
  private func verdict(of words: Range<Int>) -> Verdict? {
    let meanings = passage.meanings
    let end = words.upperBound
    let start = words.first { !meanings[$0].isIn(.qualifiers) } ?? words.lowerBound
    guard let found = passage.phrase(at: start, before: end, in: Self.phrases) else { return nil }
    let isBare = passage.content(of: found.end..<end).allSatisfy {
      meanings[$0].isIn(.qualifiers)
        || found.section == .deniesPreceding && meanings[$0].isIn(.presupposes)
    }
    guard isBare else { return nil }
    switch found.section {
    case .deniesNothing: return nil
    case .answersYes: return .affirmed
    case .answersNeither: return .unknown
    case .supposes, .supposesPreceding: return opensList(words) ? nil : .suspected
    default: return opensList(words) ? nil : .denied
    }
  }

  /// Whether words concern what follows them, as "no evidence of" does before a colon or at the end
  /// of a wrapped line.
  private func opensList(_ words: Range<Int>) -> Bool {
    let end = words.upperBound
    guard end < passage.words.count else { return false }
    let after = passage.gaps[end]
    if after.contains(.colon) || passage.continuesAbbreviation(at: end) { return true }
    guard after.isDisjoint(with: [.period, .stop, .paragraph]) else { return false }
    let meanings = passage.meanings
    let first = words.lowerBound
    let isRow = first > 0 && !passage.gaps[first].isDisjoint(with: .separators)
    // "Possible, left" is an answer, and "no, or minimal, effusion" is none.
    if after.contains(.comma) { return meanings[end].isConjunction || !isRow }
    if words.count > 1, meanings[end - 1].isIn(.fillers), passage.words[end - 1].range.count < 4 {
      return true
    }
    let mayGoOn = meanings[first].isIn(.excludes) || meanings[first].isIn(.supposes)
    guard mayGoOn, !passage.isCapitalised(end) || !isRow && passage.isCapitalised(first) else {
      return false
    }
    let border = (end + 1..<passage.gaps.count).prefix(Self.answerWords).map { passage.gaps[$0] }
      .first { !$0.isDisjoint(with: Self.borders) }
    let precedesRow = border?.isDisjoint(with: .separators) == false
    return !precedesRow && !(isRow && meanings[first - 1].isFinding)
  }

  /// Whether a cell is an answer or a side of the field before it.
  private func continues(_ field: [Cell], with cell: Cell) -> Bool {
    let gap = passage.gaps[cell.words.lowerBound]
    if cell.kind == .name || field[0].verdict != nil { return false }
    let isSeparated = !gap.isDisjoint(with: .separators)
    if !isSeparated, !gap.isDisjoint(with: [.period, .stop, .paragraph]) { return false }
    let isAnswered = field.contains { $0.verdict != nil }
    if gap.contains(.line) {
      // The next line begins another row, unless it has only the answer.
      let end = cell.words.upperBound
      let fillsLine = end == passage.words.count || passage.gaps[end].contains(.line)
      return !isAnswered && (cell.kind == .presence || cell.verdict != nil && fillsLine)
    }
    if field.count >= 2 * Self.answerWords { return false }
    return isSeparated || cell.verdict == nil || field.count > 1 && !isAnswered
  }

  private func isBareName(_ field: [Cell], after listStart: Int?) -> Bool {
    guard field.count == 1, case let words = field[0].words else { return false }
    return words.count <= 2 && passage.meanings[words.upperBound - 1].isFinding
      && passage.gaps[words.lowerBound].isDisjoint(with: [.colon, .cell])
      && !passage.meanings[words].contains { $0.isIn(.beginsStatement) || $0.isIn(.presupposes) }
  }

  /// Keeps a cell that only describes a finding in the clause of that finding, as in
  /// "Nodule | right upper lobe | 5 mm".
  private mutating func joinCell(_ cell: Cell, to field: [Cell]) {
    let at = cell.words.lowerBound
    guard let first = field.first, passage.gaps[at].contains(.cell),
      passage.gaps[at].isDisjoint(with: [.line, .period, .semicolon, .question]),
      !passage.meanings[cell.words].contains(where: \.isFinding),
      field.allSatisfy({ $0.verdict ?? .affirmed == .affirmed }),
      !(first.words.lowerBound..<at).contains(where: {
        passage.phrase(at: $0, before: at, in: [.deniesFollowing, .supposes]) != nil
      })
    else { return }
    passage.gaps[at].remove(.stop)
  }

  /// Records the verdict of a field that has an answer.
  private mutating func finish(_ field: [Cell], from listStart: Int?) {
    guard let name = field.first, let last = field.last, name.verdict == nil else { return }
    let end = last.words.upperBound
    var stated = Set(field.filter { $0.kind != .zero }.compactMap(\.verdict))
    var subject = (listStart ?? name.words.lowerBound)..<name.words.upperBound
    if stated.isEmpty, isAllZero(field) {
      subject = passage.measured(in: name.words)
      if !subject.isEmpty { stated = [.denied] }
    }
    let isUnticked =
      passage.gaps[end].contains(.emptyAnswer)
      || passage.gaps[name.words.lowerBound].contains(.emptyBox)
    if stated.isEmpty, isUnticked { stated = [.denied] }
    let inner = field.dropFirst().map(\.words.lowerBound)
    if stated.isEmpty {
      for at in inner where passage.gaps[at].contains(.cell) { passage.gaps[at].remove(.stop) }
      return
    }
    let bySide = hasSideColumns || field.count { $0.kind == .side } > 1
    if stated.count > 1, !bySide { stated.remove(.unknown) }
    let isPresent = stated == [.affirmed] || bySide && stated.contains(.affirmed)
    let first = name.words.lowerBound
    for at in inner { passage.gaps[at] = passage.gaps[at].intersection(.comma).union(.space) }
    if let at = inner.first { passage.gaps[at].insert(.colon) }
    let isSentence = !passage.gaps[end].isDisjoint(with: [.line, .period, .stop])
    if isSentence || !isPresent || !passage.gaps[end].contains(.comma) {
      passage.gaps[end].insert(.stop)
    }
    if passage.gaps[first].contains(.line) || passage.gaps[first].contains(.cell) && !isPresent {
      separate(at: first)
    }
    guard isPresent else {
      let verdict: Verdict = stated == [.denied] ? .denied : .suspected
      for at in [subject, name.words.upperBound..<end].joined() { passage.answers[at] = verdict }
      return
    }
    for (before, cell) in zip(field, field.dropFirst()) where cell.verdict ?? .affirmed != .affirmed
    {
      let start = before.kind == .side ? before.words.lowerBound : cell.words.lowerBound
      for at in start..<cell.words.upperBound { passage.answers[at] = .denied }
    }
  }

  /// Whether a field has a zero, and no other number follows as in "Nodules | 0 | 2".
  private func isAllZero(_ field: [Cell]) -> Bool {
    guard let last = field.last, field.contains(where: { $0.kind == .zero }) else { return false }
    let end = last.words.upperBound
    guard end < passage.words.count, passage.words[end].hasDigit else { return true }
    let gap = passage.gaps[end]
    return gap.contains(.line) || last.kind != .side && !gap.contains(.cell)
  }

  /// Begins a sentence with the name of a field, unless the name is the rest of a wrapped line.
  private mutating func separate(at first: Int) {
    guard first > 0, case let last = passage.meanings[first - 1],
      !last.isConjunction, !last.isIn(.fillers), !last.isIn(.excludes)
    else { return }
    passage.gaps[first].insert(.stop)
  }
}
