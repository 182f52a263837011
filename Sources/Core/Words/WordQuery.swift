/// A parsed full-text search: the conditions that the words of a series' reports, descriptions and
/// names must meet to match the text that a person has typed (docs/use/search.md#words).
public struct WordQuery {
  /// The conditions that a series must all meet to match.
  public private(set) var required: [TermQuery] = []
  /// The conditions of which a matching series must meet none.
  public private(set) var excluded: [TermQuery] = []
  /// Whether the query has words outside of quotation marks, which must not match a denied finding.
  private(set) var dependsOnDenials = false

  /// A prepared test for each required condition.
  private(set) var tests: [(SearchTerms) -> Bool] = []

  private var isExcluding = false
  private var isAlternative = false
  /// The position of the first word of a choice such as "left or right effusion".
  private var otherSide: Int?

  private static let quotationMarks = Set("\"“”„«»「」")
  /// The largest number of words at the start or the end of a finding that may come from a
  /// description instead of a report.
  private static let describedWords = 2

  init(_ text: String, _ reader: WordReader) {
    defer { tests = required.map(\.matches) }
    let pieces = text.split(
      omittingEmptySubsequences: false, whereSeparator: Self.quotationMarks.contains)
    for (number, piece) in pieces.enumerated() {
      let isQuoted = number % 2 == 1
      if isQuoted { add(literal: String(piece)) } else { read(reader.readings(of: String(piece))) }
    }
    // A text such as "no" must not select everything.
    guard required.isEmpty, excluded.isEmpty else { return }
    isExcluding = false
    add(literal: text)
  }

  /// Adds the condition that a series has the findings of a text, or else its ``Beginnings``.
  mutating func add(find text: String, _ reader: WordReader) {
    let findings = WordQuery(text, reader)
    excluded += findings.excluded
    tests += findings.tests
    dependsOnDenials = dependsOnDenials || findings.dependsOnDenials
    guard findings.excluded.isEmpty, !findings.required.isEmpty,
      !text.contains(where: Self.quotationMarks.contains),
      let beginnings = Beginnings.query(text, reader)
    else {
      required += findings.required
      return
    }
    required.append(.any([.all(findings.required), beginnings]))
  }

  /// Adds the condition that the reports of a series were understood, if a finding must be absent.
  /// Nothing is known about the other series.
  mutating func requireReportsForAbsence() {
    if !excluded.isEmpty { required.append(.any([.phrase(SearchTerms.understood)])) }
  }

  /// Adds the conditions of a text without quotation marks.
  ///
  /// - Parameter readings: the text as each language reads it.
  private mutating func read(_ readings: [Passage]) {
    let passage = readings[0]
    let count = passage.words.count
    var start = 0
    var at = 0
    while true {
      if !passage.gaps[at].isDisjoint(with: [.comma, .stop]), at == count || !passage.isJoined(at) {
        add(finding: start..<at, readings)
        start = at
        isExcluding = false
      }
      if at == count { return add(finding: start..<at, readings) }
      let phrases = readings.compactMap {
        $0.phrase(at: at, before: count, in: [.excludes, .and, .or, .endsClause])
      }
      guard let (section, end) = phrases.first else {
        at += 1
        continue
      }
      let isChoice =
        section == .or && at == start + 1 && end + 1 < count
        && readings.contains {
          $0.meanings[start].isIn(.beginsStatement) && $0.meanings[end].isIn(.beginsStatement)
        }
      if isChoice { otherSide = start } else { add(finding: start..<at, readings) }
      if section == .excludes || section == .endsClause { isExcluding = section == .excludes }
      isAlternative = section == .or && !isChoice
      start = end
      at = end
    }
  }

  private mutating func add(_ query: TermQuery) {
    if isExcluding {
      excluded.append(query)
    } else if isAlternative, let last = required.popLast() {
      if case .any(let some) = last { required.append(.any(some + [query])) }
    } else {
      required.append(.any([query]))
    }
    isAlternative = false
  }

  private mutating func add(literal text: String) {
    let words = Word.all(in: text).map(\.text)
    if words.isEmpty { return }
    add(.any([SearchTerms.Source.literal, .unlisted].map { .phrase($0.terms(words)) }))
  }

  private mutating func add(finding range: Range<Int>, _ readings: [Passage]) {
    if let side = otherSide.take() {
      add(words: [side] + range.dropFirst(), readings)
      isAlternative = true
    }
    add(words: Array(range), readings)
  }

  private mutating func add(words range: [Int], _ readings: [Passage]) {
    // Descriptions have the stems of all languages, so one reading of the query suffices for them.
    let known = readings.map { passage in range.count { passage.meanings[$0].isKnown } }
    let likeliest = known.indices.first { known[$0] == known.max() }
    let stemmed = readings.enumerated().flatMap { language, passage in
      [true, false].map { Self.phrases(of: range, in: passage, withSynonyms: $0) }.filter {
        !$0.isEmpty
      }
      .flatMap { Self.alternatives($0, inDescriptionsAlone: language == likeliest) }
    }
    if stemmed.isEmpty { return }
    var written: [[String]] = []
    for at in range {
      if written.isEmpty || !readings[0].isJoined(at) { written.append([]) }
      written[written.count - 1].append(readings[0].words[at].text)
    }
    let anywhere = written.map { words in
      TermQuery.any([SearchTerms.Source.unlisted, .described].map { .phrase($0.terms(words)) })
    }
    var seen: Set<TermQuery> = []
    var alternatives = stemmed.filter { seen.insert($0).inserted }
    // "HER2 negative" asks for a denial.
    if readings.contains(where: { passage in
      range.contains { passage.meanings[$0].isIn(.deniesAtTheEnd) }
    }) {
      alternatives.append(.phrase(SearchTerms.Source.literal.terms(written.joined())))
    }
    let unlisted = TermQuery.any(written.map { .phrase(SearchTerms.Source.unlisted.terms($0)) })
    add(.any(alternatives + [written.count == 1 ? unlisted : .all([unlisted] + anywhere)]))
    dependsOnDenials = true
  }

  /// Returns the stems of a finding as phrases. If `withSynonyms` is true, each synonym is replaced
  /// with the name of its group.
  private static func phrases(of range: [Int], in passage: Passage, withSynonyms: Bool)
    -> [[String]]
  {
    var rest = passage.content(of: range)[...]
    var phrases: [[String]] = []
    while let at = rest.first {
      let stems = rest.map { passage.meanings[$0].stem }
      let synonym = passage.meanings[at].synonyms.first {
        withSynonyms && $0.isMutual && stems.starts(with: $0.stems)
      }
      if let synonym {
        phrases += synonym.terms.map { [$0] }
      } else if withSynonyms, case let parts = passage.meanings[at].parts, !parts.isEmpty {
        phrases += parts.flatMap { $0.ownSynonyms.first(where: \.isMutual)?.terms ?? [$0.stem] }.map
        { [$0] }
      } else if passage.isJoined(at), !phrases.isEmpty {
        phrases[phrases.count - 1].append(stems[0])
      } else {
        phrases.append([stems[0]])
      }
      rest.removeFirst(synonym?.stems.count ?? 1)
    }
    return phrases
  }

  /// Returns the ways in which a report and a description can share the phrases of a finding. For
  /// example, "CT nodule" finds a CT whose report affirms a nodule.
  private static func alternatives(_ phrases: [[String]], inDescriptionsAlone: Bool) -> [TermQuery]
  {
    let affirmed = phrases.map(SearchTerms.Source.affirmed.terms)
    let described = phrases.map { TermQuery.phrase(SearchTerms.Source.described.terms($0)) }
    var all: [TermQuery] = [.clause(affirmed)] + (inDescriptionsAlone ? [.all(described)] : [])
    for count in phrases.indices.dropFirst().prefix(describedWords) {
      all.append(.all(described.prefix(count) + [.clause(Array(affirmed.dropFirst(count)))]))
      all.append(.all(described.suffix(count) + [.clause(affirmed.dropLast(count))]))
    }
    return all
  }
}
