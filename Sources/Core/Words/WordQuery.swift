/// A parsed full-text search: the conditions that the words of a series' reports, descriptions and
/// names must meet to match the text that a person has typed (docs/use/search.md#words).
public struct WordQuery {
  /// A condition that a series must meet.
  private struct Requirement {
    var alternatives: [TermQuery]
    /// The typed words of each alternative, or none if the condition is not about a finding.
    var wordings: [String] = []
  }

  private var requirements: [Requirement] = []
  /// The conditions that a series must all meet to match.
  public var required: [TermQuery] { requirements.map { .any($0.alternatives) } }
  /// The conditions of which a matching series must meet none.
  public private(set) var excluded: [TermQuery] = []
  /// The findings that a series must have, each as the typed words of its alternatives.
  public var findings: [[String]] { requirements.map(\.wordings).filter { !$0.isEmpty } }
  /// Whether the query has words outside of quotation marks, which must not match a denied finding.
  private(set) var dependsOnDenials = false

  /// A prepared test for each thing that the query asks for, and for each that it excludes. They
  /// take the words of a clause as affirmed, so that one test serves all verdicts.
  private(set) var tests: [(SearchTerms) -> Bool] = []
  private(set) var exclusionTests: [(SearchTerms) -> Bool] = []

  /// The verdicts with which a required finding counts. Nil for the conditions behind ``tests``.
  private let verdicts: Set<Verdict>?
  private var isExcluding = false
  private var isAlternative = false
  /// The position of the first word of a choice such as "left or right effusion".
  private var otherSide: Int?

  private static let suspicions: [Language.Section] = [.supposes, .supposesPreceding]
  private static let operators = suspicions + [.excludes, .and, .or, .endsClause]
  private static let quotationMarks = Set("\"“”„«»「」")
  /// The largest number of words at the start or the end of a finding that may come from a
  /// description instead of a report.
  private static let describedWords = 2
  /// The most words of a finding that can match a ``Report/LoneWord`` and its neighbours.
  private static let wordsWithLone = 6

  /// Parses a search. A series matches if its reports give the findings one of these verdicts, and
  /// no stronger one: affirmed, suspected or unknown.
  init(_ text: String, find: String, verdicts wanted: Set<Verdict>, _ reader: WordReader) {
    func parsed(_ verdicts: Set<Verdict>) -> WordQuery {
      var query = WordQuery(text, reader, admitting: verdicts)
      if !find.isEmpty { query.add(find: find, reader) }
      return query
    }
    let stronger = Set([Verdict.affirmed, .suspected].prefix { !wanted.contains($0) })
    self = parsed(wanted.union(stronger))
    // Nothing is known about the absence of a finding unless all reports were understood. The
    // verdict `unknown` asks for just such reports.
    if !excluded.isEmpty, requirements.isEmpty || !wanted.contains(.unknown) {
      requirements.append(Requirement(alternatives: [.phrase(SearchTerms.understood)]))
    }
    if !stronger.isEmpty {
      let better = parsed(stronger).required
      if !required.isEmpty { excluded.append(.all(better.isEmpty ? required : better)) }
    }
    let quoting = [text, find].map { WordQuery($0, reader, admitting: nil) }
    tests = quoting.flatMap(\.required).map(\.matches)
    exclusionTests = quoting.flatMap(\.excluded).map(\.matches)
  }

  /// Creates the search for series in which a word of `text` begins a patient's name or an id.
  public init(names text: String) {
    verdicts = []
    requirements = Beginnings.anyName(in: text).map { [Requirement(alternatives: [$0])] } ?? []
  }

  /// Returns this search without its ``findings``, except the one at the position `kept`.
  public func keeping(finding kept: Int?) -> WordQuery {
    var query = self
    let places = requirements.indices.filter { !requirements[$0].wordings.isEmpty }
    for (number, place) in places.enumerated().reversed() where number != kept {
      query.requirements.remove(at: place)
    }
    return query
  }

  init(_ text: String, _ reader: WordReader, admitting verdicts: Set<Verdict>?) {
    self.verdicts = verdicts
    let pieces = text.split(
      omittingEmptySubsequences: false, whereSeparator: Self.quotationMarks.contains)
    for (number, piece) in pieces.enumerated() {
      let isQuoted = number % 2 == 1
      if isQuoted { add(literal: String(piece)) } else { read(reader.readings(of: String(piece))) }
    }
    // A text such as "no" must not select everything.
    guard requirements.isEmpty, excluded.isEmpty else { return }
    isExcluding = false
    add(literal: text)
  }

  /// Adds the condition that a series has the findings of a text, or else its ``Beginnings``.
  private mutating func add(find text: String, _ reader: WordReader) {
    if Self.isName(text, reader), let beginnings = Beginnings.query(text, reader, admitting: []) {
      return requirements.append(Requirement(alternatives: [beginnings]))
    }
    let findings = WordQuery(text, reader, admitting: verdicts)
    excluded += findings.excluded
    dependsOnDenials = dependsOnDenials || findings.dependsOnDenials
    guard findings.excluded.isEmpty, !findings.required.isEmpty,
      !text.contains(where: Self.quotationMarks.contains),
      let beginnings = Beginnings.query(text, reader, admitting: verdicts ?? [])
    else {
      requirements += findings.requirements
      return
    }
    requirements.append(Requirement(alternatives: [.all(findings.required), beginnings]))
  }

  /// Whether a text that begins like a denial is rather a name, as "Sin Minho" is.
  private static func isName(_ text: String, _ reader: WordReader) -> Bool {
    let readings = reader.readings(of: text)
    let words = readings[0].words
    guard (2...3).contains(words.count), words[0].text.utf8.count <= 3,
      !readings[0].meanings[0].isKnown, readings.contains(where: { $0.meanings[0].isIn(.excludes) })
    else { return false }
    return !readings.contains { $0.meanings.dropFirst().contains { $0.isKnown || $0.isTechnical } }
  }

  /// Adds the conditions of a text without quotation marks.
  ///
  /// - Parameter readings: the text as each language reads it.
  private mutating func read(_ readings: [Passage]) {
    let passage = readings[0]
    let count = passage.words.count
    let known = readings.map { $0.meanings.count(where: \.isKnown) }
    var start = 0
    var at = 0
    while true {
      if !passage.gaps[at].isDisjoint(with: [.comma, .stop]), at == count || !passage.isJoined(at) {
        add(finding: start..<at, readings)
        start = at
        isExcluding = false
      }
      if at == count { return add(finding: start..<at, readings) }
      let phrases = readings.indices.compactMap { language in
        let found = readings[language].phrase(at: at, before: count, in: Self.operators)
        // The French "et" is no operator in "ET tube".
        let isSure =
          language == 0 || passage.words[at].text.utf8.count > 2
          || at > start && known[language] == known.max()
        return isSure ? found : nil
      }
      // The "not" of "not excluded" is no operator.
      guard let (section, end) = phrases.max(by: { $0.end < $1.end }),
        !Self.suspicions.contains(section)
      else {
        at = phrases.map(\.end).max() ?? at + 1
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

  private mutating func add(_ query: TermQuery, wordings: [String] = []) {
    if isExcluding {
      excluded.append(query)
    } else if isAlternative, !requirements.isEmpty {
      requirements[requirements.count - 1].alternatives.append(query)
      requirements[requirements.count - 1].wordings += wordings
    } else {
      requirements.append(Requirement(alternatives: [query], wordings: wordings))
    }
    isAlternative = false
  }

  private mutating func add(literal text: String) {
    let words = Word.all(in: text).map(\.text)
    if words.isEmpty { return }
    add(.any([SearchTerms.Source.literal, .unlisted].map { .phrase($0.terms(words)) }))
  }

  private mutating func add(finding range: Range<Int>, _ readings: [Passage]) {
    let suspicion = Self.suspicion(in: range, readings)
    let words = range.filter { suspicion?.contains($0) != true }
    var admitted = isExcluding ? [.affirmed, .suspected] : verdicts ?? []
    if suspicion != nil { admitted = [.suspected] }
    if verdicts == nil { admitted = [.affirmed, .unknown] }
    if let side = otherSide.take() {
      add(words: [side] + words.dropFirst(), readings, admitted)
      isAlternative = true
    }
    add(words: words, readings, admitted)
  }

  /// Returns the words with which a search asks for a suspicion, as in "possible pneumonia".
  private static func suspicion(in range: Range<Int>, _ readings: [Passage]) -> Range<Int>? {
    for at in range {
      let ends = readings.compactMap {
        $0.phrase(at: at, before: range.upperBound, in: suspicions + [.deniesNothing])
      }
      guard let (section, end) = ends.max(by: { $0.end < $1.end }), section != .deniesNothing,
        at == range.lowerBound || end == range.upperBound, end - at < range.count
      else { continue }
      return at..<end
    }
    return nil
  }

  private mutating func add(words range: [Int], _ readings: [Passage], _ admitted: Set<Verdict>) {
    // Descriptions have the stems of all languages, so one reading of the query suffices for them.
    let known = readings.map { passage in range.count { passage.meanings[$0].isKnown } }
    let likeliest = known.indices.first { known[$0] == known.max() }
    // A language must not drop a word of another one as its filler, such as "LA" or "ET".
    let meaningful = readings[likeliest ?? 0].content(of: range).count
    let stemmed = readings.enumerated().filter { $1.content(of: range).count >= meaningful }.flatMap
    { language, passage in
      [true, false].map { Self.phrases(of: range, in: passage, withSynonyms: $0) }.filter {
        !$0.isEmpty
      }
      .flatMap { Self.alternatives($0, admitted, inDescriptionsAlone: language == likeliest) }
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
    if admitted.contains(.unknown) {
      alternatives.append(written.count == 1 ? unlisted : .all([unlisted] + anywhere))
    }
    if admitted.contains(.affirmed) { alternatives += Self.asLoneWord(range, in: readings[0]) }
    let typed = range.map { readings[0].text(of: $0..<$0 + 1) }.joined(separator: " ")
    let isRun = range.last == range[0] + range.count - 1
    add(
      .any(alternatives),
      wordings: [isRun ? readings[0].text(of: range[0]..<range[0] + range.count) : typed])
    dependsOnDenials = true
  }

  /// Returns the condition that one word of a finding is a report's lone word, and that its clause
  /// or a description has the others. Returns none for a finding of too many words.
  private static func asLoneWord(_ range: [Int], in english: Passage) -> [TermQuery] {
    let content = english.content(of: range)
    guard (1...wordsWithLone).contains(content.count) else { return [] }
    let lone = TermQuery.any(
      content.map { .phrase(SearchTerms.Source.lone.terms([english.meanings[$0].stem])) })
    let others = content.map { at in
      TermQuery.any([
        .phrase(SearchTerms.Source.besideLone.terms([english.words[at].text])),
        .phrase(SearchTerms.Source.described.terms([english.meanings[at].stem])),
      ])
    }
    return [content.count == 1 ? lone : .all([lone] + others)]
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
  private static func alternatives(
    _ phrases: [[String]], _ verdicts: Set<Verdict>, inDescriptionsAlone: Bool
  ) -> [TermQuery] {
    let described = phrases.map { TermQuery.phrase(SearchTerms.Source.described.terms($0)) }
    var all: [TermQuery] = []
    for verdict in [Verdict.affirmed, .suspected] where verdicts.contains(verdict) {
      let stated = phrases.map(
        (verdict == .affirmed ? SearchTerms.Source.affirmed : .suspected).terms)
      let alone: SearchTerms.Source = verdict == .affirmed ? .described : .proposed
      all.append(.clause(stated))
      if inDescriptionsAlone { all.append(.all(phrases.map { .phrase(alone.terms($0)) })) }
      for count in phrases.indices.dropFirst().prefix(describedWords) {
        all.append(.all(described.prefix(count) + [.clause(Array(stated.dropFirst(count)))]))
        all.append(.all(described.suffix(count) + [.clause(stated.dropLast(count))]))
      }
    }
    return all
  }
}
