import Similarity
import Words

/// Finds the series that meet a condition. FTS5 answers each part that needs only one of the two
/// indexes of a ``TextIndex``, and the answers are combined as sets.
final class TextSearch {
  /// What a search asks. Equal questions have equal answers.
  struct Question: Equatable {
    let facets: [[String]]
    let fragments: [String]
    let required: [TermQuery]
    let excluded: [TermQuery]
  }

  private indirect enum Plan {
    case series(TermQuery)
    case reports(TermQuery)
    /// An intersection. Invariant: at most one part is of `series`, and it is the last.
    case all([Plan])
    case any([Plan])
  }

  let question: Question
  private let index: TextIndex
  private let facets: TermQuery
  private let hasFilter: Bool
  private let fragments: [String]
  private let required: Plan?
  private let excluded: Plan?
  /// The last answer to each query of reports. Spans only ascend.
  private var reported: [TermQuery: (span: ClosedRange<Int64>, found: SeriesSet, next: Int64)] = [:]
  /// The position of the next series that is known to match each query.
  private var nextSeries: [TermQuery: Int64] = [:]

  /// The assumed cost of a lookup, in scanned rows.
  private static let rowsForEachLookup = 500
  /// The approximate number of series from which the spans of dates are chosen.
  private static let sampleSize = 1024

  /// Plans a search.
  ///
  /// - Parameters:
  ///   - facets: a series must have a token of each list.
  ///   - everything: the token that all series have.
  init(
    in index: TextIndex, facets: [[String]], everything: String, fragments: [String],
    words: WordQuery
  ) {
    question = Question(
      facets: facets, fragments: fragments, required: words.required, excluded: words.excluded)
    self.index = index
    self.facets = .all(
      (facets.isEmpty ? [[everything]] : facets).map { .any($0.map { .phrase([$0]) }) })
    self.fragments = fragments
    hasFilter = !facets.isEmpty || !fragments.isEmpty
    required = words.required.isEmpty ? nil : Self.plan(.all(words.required))
    excluded = words.excluded.isEmpty ? nil : Self.plan(.any(words.excluded))
  }

  /// Returns the first positions that match. It searches growing spans of dates, because a frequent
  /// word fills a page from the latest dates.
  func first(_ limit: Int, in range: ClosedRange<Int64>) throws -> [Int64] {
    var found: [Int64] = []
    for span in required == nil && excluded == nil ? [range] : growingSpans(of: range)
    where found.count < limit {
      try scan(span) {
        found.append($0)
        return found.count < limit
      }
    }
    return found
  }

  /// Returns all matching series in a range of positions.
  ///
  /// - Parameter range: must cover whole dates.
  func all(in range: ClosedRange<Int64>) throws -> SeriesSet {
    var found = SeriesSet()
    if required != nil, !hasFilter { return try byWords(in: range).wanted ?? found }
    try scan(range) {
      found.insert(Self.number(at: $0))
      return true
    }
    return found
  }

  private func growingSpans(of range: ClosedRange<Int64>) -> [ClosedRange<Int64>] {
    let all = index.positions
    let sample = stride(from: 0, to: all.count, by: 1 + all.count / Self.sampleSize).map { all[$0] }
      .filter(range.contains).sorted()
    let dates = [32, 6].compactMap { sample.dropFirst(sample.count / $0).first }
    let ends = Set(dates.map { min($0 | Int64(UInt32.max), range.upperBound) } + [range.upperBound])
      .sorted()
    return zip([range.lowerBound - 1] + ends, ends).map { $0 + 1...$1 }
  }

  private func byWords(in span: ClosedRange<Int64>) throws -> (
    wanted: SeriesSet?, unwanted: SeriesSet
  ) {
    var wanted = try required.map { try series($0, in: span) }
    let unwanted = try excluded.map { try series($0, in: span, among: wanted) } ?? SeriesSet()
    wanted?.subtract(unwanted)
    return (wanted, unwanted)
  }

  private func scan(_ span: ClosedRange<Int64>, _ take: (Int64) -> Bool) throws {
    guard try required == nil || occurs(facets, in: span) else { return }
    let (wanted, unwanted) = try byWords(in: span)
    let parts = parts(of: span, with: wanted)
    if let wanted, !hasFilter, parts != [span] {
      for position in positions(of: wanted, in: span) where !take(position) { break }
      return
    }
    try index.scan(facets, fragments: fragments, in: parts) {
      let number = Self.number(at: $0)
      return wanted?.contains(number) ?? !unwanted.contains(number) ? take($0) : true
    }
  }

  private func positions(of series: SeriesSet, in span: ClosedRange<Int64>) -> [Int64] {
    series.members.map { index.positions[Int($0)] }.filter(span.contains).sorted()
  }

  /// Returns the ranges to scan: the whole span, or short parts of it if there are few candidates.
  private func parts(of span: ClosedRange<Int64>, with candidates: SeriesSet?) -> [ClosedRange<
    Int64
  >] {
    guard let candidates, candidates.count <= 2 + index.positions.count / Self.rowsForEachLookup
    else { return [span] }
    var parts: [ClosedRange<Int64>] = []
    for position in positions(of: candidates, in: span) {
      let isNear = parts.last.map { position - $0.upperBound < Self.rowsForEachLookup } ?? false
      parts.append((isNear ? parts.removeLast().lowerBound : position)...position)
    }
    return parts
  }

  /// Returns the series in the span that match a plan. The result may also have series of the
  /// span's first and last date that lie outside the span.
  private func series(_ plan: Plan, in span: ClosedRange<Int64>, among candidates: SeriesSet? = nil)
    throws -> SeriesSet
  {
    var found = SeriesSet()
    if candidates?.count == 0 { return found }
    switch plan {
    case .series(let query):
      guard try occurs(query, in: span) else { break }
      try index.scan(query, in: parts(of: span, with: candidates)) {
        found.insert(Self.number(at: $0))
        return true
      }
    case .reports(let query):
      if let last = reported[query], last.span == span || last.next > span.upperBound {
        if last.span == span { found = last.found }
        break
      }
      let start = max(span.lowerBound, reported[query]?.next ?? 0)
      let answer = try index.series(reporting: query, in: start...span.upperBound)
      reported[query] = (span, answer.found, answer.next)
      found = answer.found
    case .any(let parts):
      for part in parts { found.formUnion(try series(part, in: span, among: candidates)) }
    case .all(let parts):
      // Most words of a query are in no description.
      if case .series(let query) = parts.last, try !occurs(query, in: span) { break }
      found = try parts.reduce(candidates) { try series($1, in: span, among: $0) } ?? found
    }
    return candidates?.intersection(found) ?? found
  }

  private func occurs(_ query: TermQuery, in span: ClosedRange<Int64>) throws -> Bool {
    var next = nextSeries[query] ?? .min
    if next < span.lowerBound {
      next = .max
      try index.scan(query, in: [span.lowerBound ... .max]) {
        next = $0
        return false
      }
      nextSeries[query] = next
    }
    return next <= span.upperBound
  }

  private static func number(at position: Int64) -> UInt32 {
    UInt32(SeriesPosition.number(at: position))
  }

  private static func plan(_ query: TermQuery) -> Plan {
    switch query {
    case .clause: return .reports(query)
    case .phrase(let phrase): return plan(query, ofTerms: phrase)
    case .prefix(let start): return plan(query, ofTerms: [start])
    case .all(let parts): return plan(parts, TermQuery.all, Plan.all)
    case .any(let parts): return plan(parts, TermQuery.any, Plan.any)
    }
  }

  private static func plan(_ query: TermQuery, ofTerms terms: [String]) -> Plan {
    let texts = TermQuery.texts(with: terms)
    guard texts.reports else { return .series(query) }
    return texts.descriptions ? .any([.reports(query), .series(query)]) : .reports(query)
  }

  /// Joins the parts for each index into one query.
  private static func plan(
    _ parts: [TermQuery], _ join: ([TermQuery]) -> TermQuery, _ combine: ([Plan]) -> Plan
  ) -> Plan {
    var ofSeries: [TermQuery] = []
    var ofReports: [TermQuery] = []
    var plans: [Plan] = []
    for part in parts.map(plan) {
      switch part {
      case .series(let query): ofSeries.append(query)
      case .reports(let query): ofReports.append(query)
      case .all, .any: plans.append(part)
      }
    }
    if !ofReports.isEmpty { plans.insert(.reports(join(ofReports)), at: 0) }
    if !ofSeries.isEmpty { plans.append(.series(join(ofSeries))) }
    return plans.count == 1 ? plans[0] : combine(plans)
  }
}
