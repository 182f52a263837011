/// Finds the sentences of a report that state findings, by the sections of its record and by the
/// headings in its text (docs/formats/word-lists.md#sections).
struct Outline {
  let passage: Passage

  struct Heading {
    let role: SectionRole
    let start: Int
    let end: Int
  }

  /// Whether a sentence after a heading of a history or a technique still belongs to it.
  private enum Reach { case within, perhaps, beyond }

  private static let headings = Array(SectionRole.bySection.keys)

  private var count: Int { passage.words.count }

  /// Returns the sentences about findings, without their headings. A sentence is doubtful if it may
  /// still belong to a history.
  func stating(_ sentences: [Range<Int>]) -> [(words: Range<Int>, isDoubtful: Bool)] {
    let headings = sentences.map { heading(at: $0.lowerBound) }
    let firstStating = headings.lazy.compactMap { $0 }.first { $0.role.statesFindings }
    let stated = passage.roles.filter { $0.value?.statesFindings == true }.keys
    let findingsStart = min(firstStating?.start ?? count, stated.min() ?? count)
    // A sender may put a whole report into one observation with a name such as "Exam".
    let trustsRecord =
      passage.roles[0] == nil || passage.roles.values.contains { $0?.statesFindings != false }
    let lastLine = passage.words.indices.last { passage.gaps[$0].contains(.line) } ?? 0
    let lastParagraph = passage.words.indices.last { passage.gaps[$0].contains(.paragraph) } ?? 0
    var isSilenced = false
    var open: (heading: Heading, passed: Passage.Gap)?
    return zip(sentences, headings).compactMap { sentence, heading in
      let start = sentence.lowerBound
      if let role = passage.roles[start] {
        isSilenced = role?.statesFindings == false
        open = nil
      }
      var rest = sentence
      if let heading {
        open = heading.role.statesFindings ? nil : (heading, [])
        if heading.role.statesFindings, !trustsRecord { isSilenced = false }
        rest = min(heading.end, sentence.upperBound)..<sentence.upperBound
      }
      if rest.isEmpty || isSilenced { return nil }
      guard var section = open else { return isAsked(rest, findingsStart) ? nil : (rest, false) }
      if rest.lowerBound > section.heading.end { section.passed.formUnion(passage.gaps[start]) }
      open = section
      let isFirst = rest.lowerBound <= section.heading.end && (heading != nil || !isField(sentence))
      let reach =
        isFirst
        ? .within
        : reach(
          of: section.heading, to: sentence, passed: section.passed, firstStating,
          last: (lastLine, lastParagraph))
      if reach == .within { return nil }
      if reach == .beyond { open = nil }
      return isAsked(rest, findingsStart) ? nil : (rest, reach == .perhaps)
    }
  }

  /// Findings may follow without a heading, and must not be lost.
  ///
  /// - Parameters:
  ///   - passed: the gaps between the sentences since the heading.
  ///   - last: the first words of the last line and of the last paragraph.
  private func reach(
    of heading: Heading, to sentence: Range<Int>, passed: Passage.Gap, _ stating: Heading?,
    last: (line: Int, paragraph: Int)
  ) -> Reach {
    let start = sentence.lowerBound
    let next = stating.flatMap { $0.start > start ? $0 : nil }
    if let next, next.role == .findings, passage.gaps[next.start].contains(.line) { return .within }
    guard heading.role == .history, !isField(sentence), !passed.contains(.paragraph) else {
      return .beyond
    }
    let isInLine = !passed.contains(.line)
    if isInLine, next != nil { return .within }
    let isBlock = passage.gaps[heading.end].contains(.line)
    if start < last.paragraph, isInLine || isBlock { return isInLine ? .within : .perhaps }
    let denies = passage.meanings[sentence].contains { $0.isIn(.excludes) }
    return isInLine && sentence.upperBound <= last.line && !denies ? .perhaps : .beyond
  }

  private func isField(_ sentence: Range<Int>) -> Bool { passage.field(of: sentence) != nil }

  /// Whether a sentence is a question that states nothing. Among the findings it is a suspicion.
  private func isAsked(_ sentence: Range<Int>, _ findingsStart: Int) -> Bool {
    let next = sentence.upperBound
    guard passage.gaps[next].contains(.question), next < count else { return false }
    return findingsStart >= next || passage.meanings[next].isIn(.deniesAtTheEnd)
  }

  /// Returns the heading that begins at a word, if there is one. A heading has a colon, a line of
  /// its own, or capitals before other words.
  func heading(at start: Int) -> Heading? {
    let beginsLine = start == 0 || passage.gaps[start].contains(.line)
    if beginsLine || !passage.gaps[start].isDisjoint(with: [.period, .stop]),
      let end = (start + 1...count).prefix(SectionRole.headingWords).first(where: {
        !passage.gaps[$0].isSubset(of: .space)
      }),
      case let after = passage.gaps[end],
      after.contains(.colon) || beginsLine && !after.isDisjoint(with: [.line, .cell]),
      !after.contains(.period), !passage.words[start].hasDigit,
      let role = SectionRole(passage.words[start..<end])
    {
      return Heading(role: role, start: start, end: end)
    }
    guard let found = passage.phrase(at: start, before: count, in: Self.headings),
      let role = SectionRole.bySection[found.section]
    else { return nil }
    // "Differential diagnosis:" begins no section.
    if start > 0, passage.phrase(at: start - 1, before: count, in: [.supposes])?.end == found.end {
      return nil
    }
    let heading = Heading(role: role, start: start, end: found.end)
    let after = passage.gaps[found.end]
    if after.contains(.colon) || after.contains(.line) && beginsLine { return heading }
    let following = passage.text(of: start..<min(count, found.end + 4))
    let hasCapitals = !passage.text(of: start..<found.end).contains(where: \.isLowercase)
    return hasCapitals && following.contains(where: \.isLowercase) ? heading : nil
  }
}
