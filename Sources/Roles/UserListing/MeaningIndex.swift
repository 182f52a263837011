import Base
import Cases
import Catalogue
import SentenceModel
import Similarity
import UserCore
import Words

/// The vectors of the clauses that the latest reports affirm
/// (docs/design/search.md#the-search-by-meaning).
///
/// It is only in memory, and has no text. It proposes series; the catalogue then decides whether
/// each still has such a clause.
actor MeaningIndex {
  /// The related series of a search, and the number of series that were not compared.
  struct Answer {
    var rows: [SeriesRow] = []
    var unembedded = 0
  }

  /// The hash of a clause's wording.
  private typealias Key = UInt64

  private struct Clause {
    let vector: SentenceVector
    let sides: Affirmation.Sides
    /// The places in ``ListedMeanings/findings`` of those that the clause affirms.
    let findings: [Int]
  }

  /// The reports that the series of a study share.
  private final class Reports {
    let name: String
    var series: [UInt32] = []
    /// The affirmed clauses, or nil until they are embedded.
    var keys: [Key]?

    init(name: String) { self.name = name }
  }

  nonisolated let model: any SentenceEmbedder
  private let lists: WordLists
  /// Nil until the first clause is embedded.
  private var listed: ListedMeanings?
  /// The reader of the listed findings. It caches words of reports, so each scan drops it.
  private var reader: FindingReader?
  private var clauses: [Key: Clause] = [:]
  /// The reports, the latest first.
  private var reports: [Reports] = []
  /// The position before which all reports are embedded.
  private var firstWaiting = 0
  /// The index and its revision that `reports` describes.
  private var scannedIndex: VisibleIndex.Mark?
  private var scannedRevision = 0
  private var lastScan = (end: Instant.now, duration: Duration.zero)
  /// The number of scans that have begun, and that of the one which `reports` shows.
  private var scans = (begun: 0, applied: 0)

  private static let maximumSeries = 200_000
  private static let maximumClauses = 250_000
  /// The most clauses of the reports of one series.
  private static let clausesOfReports = 256
  /// The number of new clauses that share the products of the model.
  private static let batchClauses = 32
  private static let pageSeries = 1000
  /// The most proposals that the catalogue checks for each series of an answer.
  private static let checksForEachRow = 10
  /// The interval of scans if other daemons may change the index in PostgreSQL.
  private static let sharedInterval = Duration.seconds(30)

  init(_ model: any SentenceEmbedder, lists: WordLists) {
    self.model = model
    self.lists = lists
  }

  /// The number of series whose reports are known, but not yet embedded.
  var waitingSeries: Int {
    reports[firstWaiting...].reduce(0) { $0 + ($1.keys == nil ? $1.series.count : 0) }
  }

  // MARK: Changes

  /// Follows the changes of the catalogue, and embeds some reports. Returns whether more wait.
  func advance(with index: VisibleIndex) async throws -> Bool {
    let pause = lastScan.end.duration(to: .now)
    let hasChanged =
      try await index.revision != scannedRevision
      || index.isShared && pause > Self.sharedInterval
    // Scans take at most a tenth of the catalogue's time, even while files keep arriving.
    if scannedIndex?.isOf(index) != true || hasChanged && pause >= lastScan.duration * 9
      || clauses.count > Self.maximumClauses + Self.maximumClauses / 10
    {
      try await scan(index)
    }
    try await embedNext(of: index)
    return firstWaiting < reports.count
  }

  /// Reads which series have which reports, and forgets all that came from other reports, such as
  /// those of erased and withheld patients.
  func scan(_ index: VisibleIndex) async throws {
    let start = Instant.now
    scans.begun += 1
    let number = scans.begun
    let revision = try await index.revision
    var all: [ReportedSeries] = []
    while all.count < Self.maximumSeries {
      let page = try await index.reportedSeries(
        after: all.last?.position ?? 0, limit: Self.pageSeries)
      all += page
      if page.count < Self.pageSeries { break }
    }
    guard number > scans.applied else { return }
    scans.applied = number
    let known = Dictionary(reports.map { ($0.name, $0.keys) }) { $1 }
    var byName: [String: Reports] = [:]
    var kept: [Key: Clause] = [:]
    reports = []
    for series in all where kept.count < Self.maximumClauses {
      if byName[series.reports] == nil {
        let added = Reports(name: series.reports)
        added.keys = known[series.reports] ?? nil
        for key in added.keys ?? [] { kept[key] = clauses[key] }
        byName[series.reports] = added
        reports.append(added)
      }
      byName[series.reports]?.series.append(series.number)
    }
    clauses = kept
    reader = nil
    firstWaiting = reports.firstIndex { $0.keys == nil } ?? reports.count
    scannedIndex = index.mark
    scannedRevision = revision
    lastScan = (.now, min(start.duration(to: .now), .seconds(10)))
  }

  private func embedNext(of index: VisibleIndex) async throws {
    let applied = scans.applied
    var read: [(reports: Reports, keys: [Key])] = []
    var new: [Key: Affirmation] = [:]
    let waiting = reports[firstWaiting...].lazy.filter { $0.keys == nil }.prefix(Self.pageSeries)
    for next in Array(waiting) where new.count < Self.batchClauses {
      let found = try await index.affirmations(inReports: next.name).suffix(Self.clausesOfReports)
      let keys = found.map(Self.key)
      for (key, clause) in zip(keys, found) where clauses[key] == nil { new[key] = clause }
      read.append((next, keys))
    }
    let batch = Array(new)
    var embedded: [Clause] = []
    for start in stride(from: 0, to: batch.count, by: 2 * Self.batchClauses) {
      try Task.checkCancellation()
      embedded += try await embed(batch[start...].prefix(2 * Self.batchClauses).map(\.value))
    }
    // A purge may have removed these reports meanwhile.
    guard scans.applied == applied else { return }
    for ((key, _), clause) in zip(batch, embedded) { clauses[key] = clause }
    for (done, keys) in read { done.keys = keys }
    firstWaiting = reports[firstWaiting...].firstIndex { $0.keys == nil } ?? reports.count
  }

  private func embed(_ affirmations: [Affirmation]) async throws -> [Clause] {
    if listed == nil { listed = try await ListedMeanings(by: model) }
    let applied = scans.applied
    let (used, embedded) = await blocking { [model, lists, reader] in
      let used = reader ?? FindingReader(ListedMeanings.findings, lists: lists)
      let all = Array(used.findings.indices)
      let vectors = model.vectors(of: affirmations.map(\.wording))
      let embedded = zip(affirmations, vectors).map { clause, vector in
        let verdicts = used.verdicts(on: all, in: [clause.wording])
        return Clause(
          vector: vector, sides: clause.sides, findings: all.filter { verdicts[$0] == .affirmed })
      }
      return (used, embedded)
    }
    if scans.applied == applied { reader = used }
    return embedded
  }

  private static func key(of clause: Affirmation) -> Key {
    Key(bigEndian: sha256(Array(clause.wording.utf8)), at: 0) ?? 0
  }

  // MARK: Searches

  /// Returns the series whose reports affirm the findings of a condition in other words, the most
  /// similar first. The series of a study that share their reports appear once.
  func related(to condition: Condition, in index: VisibleIndex, limit: Int) async throws -> Answer {
    guard let query = try await index.meaningQuery(for: condition) else { return Answer() }
    var answer = Answer(unembedded: query.candidates.count)
    var candidates: [(number: UInt32, keys: [Key])] = []
    for one in scannedIndex?.isOf(index) == true ? reports : [] {
      let numbers = one.series.filter(query.candidates.contains)
      guard let keys = one.keys, let number = numbers.first else { continue }
      answer.unembedded -= numbers.count
      candidates.append((number, keys))
    }
    let (measures, proposals) = await blocking { [model, listed, clauses, candidates] in
      let keys = Set(candidates.lazy.flatMap(\.keys))
      let measures = query.findings.map {
        Measure(of: $0, by: model, listed, among: keys, clauses)
      }
      return (measures, Self.ranked(candidates, by: measures))
    }
    for proposal in proposals.prefix(Self.checksForEachRow * limit) where answer.rows.count < limit
    {
      guard let found = try await index.candidate(proposal, for: condition),
        let row = quoting(found.affirmations, in: found.row, by: measures)
      else { continue }
      answer.rows.append(row)
    }
    return answer
  }

  /// Returns the series that have a match or a related clause for each finding, the best first. The
  /// finding with the lowest score decides.
  private static func ranked(_ series: [(number: UInt32, keys: [Key])], by measures: [Measure])
    -> [UInt32]
  {
    series.compactMap { number, keys -> (number: UInt32, score: Float)? in
      let scores = measures.filter { !$0.matches.contains(number) }.map { measure in
        keys.compactMap { measure.scores[$0] }.max()
      }
      return scores.contains(nil) ? nil : scores.compactMap { $0 }.min().map { (number, $0) }
    }.sorted { $0.score > $1.score }.map(\.number)
  }

  /// Puts the most similar clause for each finding before the quotations of a row. Returns nil if a
  /// finding has none, because the report has changed.
  private func quoting(_ affirmations: [Affirmation], in row: SeriesRow, by measures: [Measure])
    -> SeriesRow?
  {
    var row = row
    for measure in measures.reversed() where !measure.matches.contains(row.number) {
      let rated = affirmations.compactMap { found in
        measure.scores[Self.key(of: found)].map { (clause: found.clause, score: $0) }
      }
      guard let best = rated.max(by: { $0.score < $1.score }) else { return nil }
      let clause = row.entry.reportLabels.marking(clause: best.clause)
      if row.entry.clauses.contains(clause) { continue }
      row.entry.clauses.insert(clause, at: 0)
      row.entry.clauseVerdicts.insert(Verdict.affirmed.rawValue, at: 0)
    }
    return row
  }

  /// The clauses that are related to one finding of a search.
  private struct Measure {
    /// The series that have the finding in the searched words, and need no related clause.
    let matches: SeriesSet
    var scores: [Key: Float] = [:]

    /// The number of most similar clauses that refine a search (Rocchio, 1971). They bring the
    /// words of reports into a search in lay words.
    private static let examples = 3

    init(
      of finding: MeaningQuery.Finding, by model: any SentenceEmbedder, _ listed: ListedMeanings?,
      among keys: Set<Key>, _ clauses: [Key: Clause]
    ) {
      matches = finding.matches
      let vectors = model.vectors(of: finding.wordings.map(\.text))
      let toListed = vectors.map { listed?.similarities(to: $0) ?? [] }
      var related: [(key: Key, vector: SentenceVector, similarity: Float)] = []
      for key in keys {
        guard let clause = clauses[key] else { continue }
        var best: Float = -1
        for at in vectors.indices where !finding.wordings[at].sides.contradicts(clause.sides) {
          let own = vectors[at].similarity(to: clause.vector)
          best = max(best, (own + clause.findings.reduce(own) { max($0, toListed[at][$1]) }) / 2)
        }
        if best >= model.leastSimilarity { related.append((key, clause.vector, best)) }
      }
      related.sort { ($0.similarity, $0.key) > ($1.similarity, $1.key) }
      let examples = related.prefix(Self.examples).map(\.vector)
      for (key, vector, similarity) in related {
        let sum = examples.reduce(0) { $0 + $1.similarity(to: vector) }
        scores[key] = similarity + sum / Float(examples.count)
      }
    }
  }
}
