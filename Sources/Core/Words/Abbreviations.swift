extension Passage {
  /// Whether the period before a word ends an abbreviation and no sentence, as in "V. a.".
  func continuesAbbreviation(at next: Int) -> Bool {
    guard next > 0, next < words.count, gaps[next].contains(.period) else { return false }
    let last = next - 1
    if isInitial(last), isInitial(next) { return true }
    let first = isInitial(last) && isInitial(last - 1) ? last - 1 : last
    guard first < last || meanings[last].isIn(.abbreviations) else { return false }
    let isInRow = first > 0 && !gaps[first].isDisjoint(with: Gap.separators)
    if isInRow, beginsRow(next) { return false }
    if let found = phrase(at: first, before: words.count, in: Self.answering), found.end >= next {
      return found.end > next || answerConcerns(next, from: first, isInRow: isInRow)
    }
    // "Kein Erguss re. Infiltrat li." has two sentences, and "kein pulm. Infiltrat" has one.
    let mayEnd =
      first == last && last > 0 && meanings[last - 1].isFinding && !meanings[last].isConjunction
      && !(isInRow && meanings[last].isIn(.supposes))
    return !(mayEnd && isCapitalised(next))
  }

  private static let answering: [Language.Section] = [
    .deniesFollowing, .deniesAtTheEnd, .answersYes, .answersNo, .answersNeither,
  ]

  /// Whether a word that can be an answer concerns the next one, as in "Neg. fracture", and not
  /// those before it, as in "Fracture neg. Effusion."
  private func answerConcerns(_ next: Int, from first: Int, isInRow: Bool) -> Bool {
    guard first + 1 == next else { return false }
    let meaning = meanings[first]
    if meaning.isIn(.deniesFollowing) { return first == 0 || !meanings[first - 1].isFinding }
    if gaps[next].contains(.line) || meanings[next].isIn(.beginsStatement) && isCapitalised(next) {
      return false
    }
    if first == 0 || !isInRow && !gaps[first].isDisjoint(with: [.period, .stop, .line]) {
      return true
    }
    let before = meanings[first - 1]
    if before.isIn(.headings) || before.isIn(.conclusions) { return true }
    return !isCapitalised(next) && (gaps[first].contains(.comma) || isInRow && !before.isFinding)
  }

  private func isInitial(_ at: Int) -> Bool {
    at >= 0 && words[at].range.count == 1 && !words[at].hasDigit && gaps[at + 1].contains(.period)
  }

  private func beginsRow(_ at: Int) -> Bool {
    gaps[(at + 1)...].prefix(3).prefix { $0.isDisjoint(with: [.period, .line, .comma]) }
      .contains { !$0.isDisjoint(with: [.colon, .cell]) }
  }
}
