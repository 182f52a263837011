import Base
import Cases
import Catalogue
import Messages
import Similarity
import SiteMessages
import UserCore

/// The groups of one search by the findings of reports: the nearest cases of each plausible
/// finding, and of no finding (docs/design/search.md#the-list).
struct FindingDifferential: ResultGroups {
  typealias Candidate = Ranking.Candidate

  /// What was learned, with only the verdicts of this search, because `read` adds to them.
  private var learned: LearnedFindings
  private let cached: LearnedFindings.Verdicts
  private let kind: LearnedFindings.Kind
  private let index: VisibleIndex
  /// The plausible findings, as places in the kind's `numbers`, each with its nearest cases.
  private var groups: [(finding: Int, cases: [Candidate])] = []
  private var withoutFinding: [Candidate] = []
  /// The series of the candidates, with whether they have each of the kind's findings.
  private var known: [UInt32: (series: FindingCase, findings: [Bool?])] = [:]

  /// The most findings in one list. Each may need another scan of all pictures.
  private static let maximumGroups = 10

  var cases: [Candidate] { groups.flatMap(\.cases) + withoutFinding }

  /// Returns nil if the kind offers no finding.
  init?(_ learned: LearnedFindings, _ kind: LearnedFindings.Kind, in index: VisibleIndex) {
    guard kind.head?.used.isEmpty == false else { return nil }
    self.learned = learned
    self.learned.verdicts = [:]
    self.kind = kind
    self.index = index
    cached = learned.verdicts
  }

  /// Looks up the cases of each group, and the findings of the nearest candidates.
  mutating func fill(
    _ search: any CandidateSearch, _ encoded: Search.Encoded, _ result: Search.Result,
    nearest: [Candidate]
  ) async throws {
    let places = Int(search.header.count)
    let plausible = (kind.head?.plausibleFindings(for: encoded.embedding) ?? [])
      .prefix(min(Self.maximumGroups, max(1, (places - 1) / 2)))
    // Another group may take a case first, and the query's own patient may be left out.
    let wanted = min(places, 2 * places / (plausible.count + 1)) + 2
    var lists: [[Match]] = []
    for series in plausible.map({ kind.series[$0] ?? SeriesSet() }) + [kind.withoutFinding] {
      var matches = search.header.unit.first(
        wanted, of: result.shortlist.filter { series.contains($0.series) })
      if matches.count < wanted, result.isShortlistCut {
        matches = try await search.nearest(wanted, among: series, encoded)
      }
      lists.append(matches.filter { !$0.isOfAnotherKind })
    }
    try await read(
      lists.joined().map(\.series) + nearest.prefix(2 * places).compactMap(\.match?.series))
    for (finding, matches) in zip(plausible, lists) {
      let having = matches.filter { findings(ofSameKind: $0)?[finding] == true }
      groups.append((finding, try await search.candidates(having)))
    }
    withoutFinding = try await search.candidates(
      lists[plausible.count].filter { findings(ofSameKind: $0) != nil && lacksFindings($0) })
  }

  private func lacksFindings(_ match: Match?) -> Bool {
    guard let (series, findings) = match.flatMap({ known[$0.series] }) else { return false }
    return kind.lacksFindings(findings, isNormal: learned.readsAsNormal(series))
  }

  private func findings(ofSameKind match: Match) -> [Bool?]? {
    known[match.series].flatMap { $0.series.kind == kind.kind ? $0.findings : nil }
  }

  /// Notes the findings that these series have now. Only changed reports must be read.
  private mutating func read(_ numbers: [UInt32]) async throws {
    let all = Array(try await index.findingCases(Array(Set(numbers))).values)
    for series in all { learned.verdicts[series.reports] = cached[series.reports] }
    try await learned.read(all, for: kind.numbers, in: index)
    for series in all {
      known[series.mark.number] = (
        series, learned.verdicts(on: kind.numbers, of: series).map(\.isPresent)
      )
    }
  }

  private func name(_ finding: Int) -> String {
    learned.findings.active[kind.numbers[finding]].name
  }

  /// Arranges a ranking in groups. Leaves it alone unless some cases without a finding get a place.
  func arrange(
    _ ranking: inout Ranking, places: Int, admitted: ([Candidate]) -> [Candidate],
    facts: @escaping (Candidate, _ value: String?) -> Differential<Candidate>.Facts
  ) async throws {
    var shown = groups.map { (finding: $0.finding, cases: admitted($0.cases)) }
      .filter { !$0.cases.isEmpty }
    let others: Differential<Candidate>.Group = (
      FindingDefinition.noFinding, admitted(withoutFinding)
    )
    let fewest = max(1, min(places / 4, 2, others.cases.count))
    while true {
      let arranged = self.places(places, ranking.candidates, shown, others, facts)
      if arranged.prefix(places).count(where: { $0.group == others.value }) >= fewest {
        ranking.candidates = try await quoting(arranged)
        break
      }
      guard shown.count > 1 else { return }
      shown.removeLast()
    }
    let listed = Set(ranking.candidates.prefix(places).map(\.group))
    ranking.summary.head = HeadStatus(
      key: FindingDefinition.head, classes: UInt32(kind.series.count),
      pictures: UInt64(kind.marks.count))
    ranking.summary.findings = FindingGroups(
      kind: kind.card.kind, plausible: shown.map { name($0.finding) }.filter(listed.contains),
      used: kind.series.keys.sorted().map(name))
  }

  private func places(
    _ count: Int, _ nearest: [Candidate], _ shown: [(finding: Int, cases: [Candidate])],
    _ others: Differential<Candidate>.Group,
    _ facts: @escaping (Candidate, _ value: String?) -> Differential<Candidate>.Facts
  ) -> [Differential<Candidate>.Place] {
    // A list of nothing but cases without a finding would read as an all-clear.
    guard !shown.isEmpty else {
      return Differential(nearest: nearest) { facts($0, "") }
        .places(count, among: [("", nearest), others])
    }
    func value(of candidate: Candidate) -> String? {
      guard let findings = candidate.match.flatMap({ known[$0.series]?.findings }),
        findings.contains(where: { $0 != nil })
      else { return nil }
      if let group = shown.first(where: { findings[$0.finding] == true }) {
        return name(group.finding)
      }
      return lacksFindings(candidate.match) ? others.value : ""
    }
    return Differential(nearest: nearest) { facts($0, value(of: $0)) }
      .places(count, among: shown.map { (name($0.finding), $0.cases) } + [others])
  }

  /// Returns the candidates with their groups, and with the words that put them there.
  private func quoting(_ arranged: [Differential<Candidate>.Place]) async throws -> [Candidate] {
    var candidates = arranged.map(\.item)
    var quoted: [(at: Int, number: Int, series: FindingCase)] = []
    for (at, place) in arranged.enumerated() {
      candidates[at].group = place.group
      guard let group = groups.first(where: { name($0.finding) == place.group }),
        let series = place.item.match.flatMap({ known[$0.series]?.series })
      else { continue }
      quoted.append((at, kind.numbers[group.finding], series))
    }
    let texts = try await index.reportTexts(quoted.map(\.series.reports))
    let clauses = try await compute { [reader = learned.reader, quoted] in
      zip(quoted, texts).map { one, reports in
        guard let stated = reader.labels(on: [one.number], among: one.series.labels)[0] else {
          return reader.clause(on: one.number, in: reports)
        }
        return "label \(stated.label.key)=\(stated.label.value)"
      }
    }
    for (one, clause) in zip(quoted, clauses) {
      candidates[one.at].clause = try await index.marking(
        clause: clause, inReports: one.series.reports)
    }
    return candidates
  }
}
