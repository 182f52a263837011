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
    listed.merge(passage.answers) { $1 }
    return Outline(passage: passage).stating(sentences).flatMap { sentence, isDoubtful in
      if isDoubtful {
        for at in sentence where listed[at] == nil { listed[at] = .suspected }
      }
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

  private func endsSentence(before at: Int, lineStart: Int, start: Int) -> Bool {
    let gap = passage.gaps[at]
    let last = passage.meanings[at - 1]
    if !gap.isDisjoint(with: [.stop, .paragraph]) { return true }
    let outline = Outline(passage: passage)
    if outline.heading(at: at) != nil, at >= outline.heading(at: start)?.end ?? 0 { return true }
    if gap.contains(.period), !passage.isJoined(at), !passage.continuesAbbreviation(at: at) {
      return true
    }
    guard gap.contains(.line), gap.isDisjoint(with: [.comma, .colon]) else { return false }
    if passage.gaps[at + 1].contains(.colon) { return true }
    if passage.gaps[at - 1].contains(.colon), !last.isIn(.excludes) { return true }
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
}
