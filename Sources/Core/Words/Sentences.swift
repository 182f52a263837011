/// Divides a report into sentences, and omits those that only ask or describe the examination.
struct Sentences {
  let passage: Passage

  /// The length below which a line break is assumed not to come from a program that wraps lines.
  private static let shortLineBytes = 55

  private var count: Int { passage.words.count }

  /// Returns the range of words of each sentence. Invariant: no range is empty.
  func all() -> [Range<Int>] {
    var sentences: [Range<Int>] = []
    var start = 0
    var lineStart = 0
    for at in passage.words.indices.dropFirst() {
      if endsSentence(before: at, lineStart: lineStart, start: start) {
        sentences.append(start..<at)
        start = at
      }
      if passage.gaps[at].contains(.line) { lineStart = at }
    }
    return start < count ? sentences + [start..<count] : sentences
  }

  /// A sentence or a part of one.
  struct Piece {
    let range: Range<Int>
    /// The verdict of all its words if the piece is a question or items of a list; otherwise nil.
    let verdict: Verdict?
  }

  /// The sentences about findings, without their headings. The items of denied lists are pieces of
  /// their own.
  func stating() -> [Piece] {
    let sentences = all()
    let starts = Set(sentences.map(\.lowerBound))
    var listed = DeniedLists(passage: passage, sentenceStarts: starts).verdicts()
    return aboutFindings(sentences).flatMap { sentence in
      if passage.gaps[sentence.upperBound].contains(.question) {
        let asked = sentence.last { passage.gaps[$0].contains(.comma) } ?? sentence.lowerBound
        for at in asked..<sentence.upperBound { listed[at] = .suspected }
      }
      let cuts = listed.isEmpty ? [] : sentence.dropFirst().filter { listed[$0] != listed[$0 - 1] }
      return zip([sentence.lowerBound] + cuts, cuts + [sentence.upperBound]).map {
        Piece(range: $0..<$1, verdict: listed[$0])
      }
    }
  }

  private func aboutFindings(_ sentences: [Range<Int>]) -> [Range<Int>] {
    let firstFindings = sentences.first { [.headings, .conclusions].contains(heading(at: $0.lowerBound)?.section) }
    var skipped: Language.Section?
    return sentences.compactMap { sentence in
      var rest = sentence
      if let (section, end) = heading(at: sentence.lowerBound) {
        skipped = [.headings, .conclusions].contains(section) ? nil : section
        rest = min(end, sentence.upperBound)..<sentence.upperBound
      } else if passage.field(of: sentence) != nil {
        skipped = nil
      }
      if rest.isEmpty { return nil }
      guard let section = skipped else {
        let next = sentence.upperBound
        guard passage.gaps[next].contains(.question), next < count else { return rest }
        // A question is a suspicion if it stands among the findings, and gets no answer.
        let isAnswered = passage.meanings[next].isIn(.deniesAtTheEnd)
        return firstFindings?.lowerBound ?? count < next && !isAnswered ? rest : nil
      }
      // Findings may follow without a heading, and must not be lost.
      let continues =
        section == .questions && sentence.lowerBound < firstFindings?.lowerBound ?? 0
        && !passage.gaps[sentence.upperBound].contains(.line)
      if !continues { skipped = nil }
      return nil
    }
  }

  /// Returns the section and the end of the heading that begins at a word, if there is one. A
  /// heading has a colon, a line of its own, or capitals before other words.
  private func heading(at start: Int) -> (section: Language.Section, end: Int)? {
    guard let found = passage.phrase(at: start, before: count, in: Self.headings) else {
      return nil
    }
    // "Differential diagnosis:" begins no section.
    if start > 0, passage.phrase(at: start - 1, before: count, in: [.supposes])?.end == found.end {
      return nil
    }
    let after = passage.gaps[found.end]
    if after.contains(.colon) { return found }
    if after.contains(.line), start == 0 || passage.gaps[start].contains(.line) { return found }
    let following = passage.text(of: start..<min(count, found.end + 4))
    let hasCapitals = !passage.text(of: start..<found.end).contains(where: \.isLowercase)
    return hasCapitals && following.contains(where: \.isLowercase) ? found : nil
  }

  private static let headings: [Language.Section] = [.headings, .conclusions, .questions, .asides]

  private func endsSentence(before at: Int, lineStart: Int, start: Int) -> Bool {
    let gap = passage.gaps[at]
    let last = passage.meanings[at - 1]
    if !gap.isDisjoint(with: [.stop, .paragraph]) { return true }
    if heading(at: at) != nil, at >= heading(at: start)?.end ?? 0 { return true }
    if gap.contains(.period), !passage.isJoined(at), !endsAbbreviation(at - 1) { return true }
    guard gap.contains(.line), gap.isDisjoint(with: [.comma, .colon]) else { return false }
    if passage.gaps[at + 1].contains(.colon) || passage.gaps[at - 1].contains(.colon) {
      return true
    }
    if last.isConjunction || last.isIn(.fillers) || last.isIn(.excludes) { return false }
    if passage.meanings[at].isConjunction || wrapsDenial(from: max(start, lineStart), to: at) {
      return false
    }
    let length = passage.words[at - 1].range.upperBound - passage.words[lineStart].range.lowerBound
    if length >= Self.shortLineBytes { return last.isFinding && passage.isCapitalised(at) }
    return passage.isCapitalised(at) || !passage.isCapitalised(start) || passage.words[at].hasDigit
  }

  /// Whether a denial has reached no finding in its line, and the next line has a period.
  private func wrapsDenial(from start: Int, to next: Int) -> Bool {
    let last = passage.meanings[start..<next].last { $0.isFinding || $0.isIn(.excludes) }
    let ending = passage.gaps[(next + 1)...].first { !$0.isDisjoint(with: [.line, .period]) }
    return last?.isFinding == false && ending?.contains(.period) == true
  }

  /// Whether the period after a word ends no sentence, as in "e.g." and "V. a.".
  private func endsAbbreviation(_ at: Int) -> Bool {
    func isInitial(_ at: Int) -> Bool {
      at >= 0 && passage.words[at].range.count == 1 && !passage.words[at].hasDigit
        && passage.gaps[at + 1].contains(.period)
    }
    if isInitial(at), isInitial(at - 1) || isInitial(at + 1) { return true }
    // "Kein Erguss re. Infiltrat li." has two sentences, and "kein pulm. Infiltrat" has one.
    let mayEnd = at > 0 && passage.meanings[at - 1].isFinding && !passage.meanings[at].isConjunction
    return passage.meanings[at].isIn(.abbreviations) && !(mayEnd && passage.isCapitalised(at + 1))
  }
}
