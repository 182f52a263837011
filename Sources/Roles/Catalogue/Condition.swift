import Cases
import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import Words

/// A validated filter for series, in a form that both the catalogue in memory and the one in
/// PostgreSQL can evaluate.
package struct Condition: Sendable {
  /// The groups of alternative facets. A series must have one facet of each group.
  private(set) var groups: [[Facet]] = []
  /// The searched words, for a ``WordQuery``. Invariant: the text is empty, or has a word.
  private(set) var text = ""
  /// Further searched words, which may be names or beginnings of words. Invariant: the text is
  /// empty, or has a word.
  private(set) var find = ""
  /// What the reports must say about the findings of `text` and `find`.
  package internal(set) var verdicts: Set<Verdict> = [.affirmed]
  var wordPart = WordPart.all
  /// Texts in lower case, each of which must be a part of the names of a series.
  private(set) var fragments: [String] = []
  /// The admitted study dates as YYYYMMDD, or nil to admit all series, even those without a date.
  private(set) var dates: ClosedRange<UInt32>?
  /// The admitted planes, or nil for all. A series can have slices in several planes, so a ranking
  /// checks each slice.
  private(set) var planes: Set<UInt8>?
  /// The encoders whose pictures a ranking compares, as in `SearchScope.encoders`.
  package var encoders = UInt16.max
  /// The traits for which a ranking puts a picture last, unless it is alike enough.
  private(set) var penalisedTraits: Traits = []
  /// The places in `groups` of the conditions on derived attributes, each with the facet of the
  /// series whose value is not known.
  private var derived: [(group: Int, uncompared: Facet)] = []

  static let lastDate: UInt32 = 99_999_999
  private static let maximumBytes = 4096
  private static let maximumWords = 64
  private static let maximumAge: UInt32 = 149

  /// Validates a filter and converts it to a condition. Throws INVALID_ARGUMENT with the reason
  /// `UnusableFilter` if it is invalid.
  ///
  /// - Parameters:
  ///   - filter: the filter of a request. Its ids are ignored; add them with
  ///     ``CatalogueIndex/narrowed(_:to:)``.
  ///   - site: admits only the series of this site.
  package init(_ filter: SeriesFilter, site: String? = nil) throws(RPCError) {
    func require(_ holds: Bool, _ rule: String) throws(RPCError) {
      guard holds else { throw RPCError(.unusableFilter, rule) }
    }
    var filter = filter
    filter.ids = []
    try require(
      filter.encodedByteCount <= Self.maximumBytes, "a filter may have \(Self.maximumBytes) bytes")
    try require(
      !filter.labels.contains { $0.key == Label.report && !$0.value.isEmpty },
      "a report can be found only by its words")
    if filter.modalities.contains("") { penalisedTraits = .noModality }
    let lists: [(Facet.Kind, [String])] = [
      (.collection, filter.collections), (.patient, filter.patients),
      (.name, filter.names), (.site, filter.sites), (.site, site.map { [$0] } ?? []),
    ]
    groups = lists.map { kind, values in values.map { Facet(kind, $0) } }
    groups += Dictionary(grouping: filter.labels.flatMap(\.spellings), by: \.key).values.map {
      $0.map(Facet.init)
    }
    if let ages = filter.ages {
      try require(ages.least <= min(ages.most, Self.maximumAge), "the range of ages is empty")
      groups.append(Self.facets(ofAges: ages.least...min(ages.most, Self.maximumAge)))
    }
    if filter.consented { groups.append([Facet(.consented)]) }
    if filter.searchable { groups.append([Facet(.searchable)]) }
    groups.removeAll(where: \.isEmpty)
    try addAttributes(of: filter)
    if !filter.planes.isEmpty { planes = Set(filter.planes.map(Self.number(ofPlane:))) }
    if filter.since > 0 || filter.until > 0 {
      let last = filter.until == 0 ? Self.lastDate : min(filter.until, Self.lastDate)
      try require(filter.since <= last, "the range of dates is empty")
      dates = max(1, filter.since)...last
    }
    fragments = filter.fragments.map { $0.lowercased() }
    text = filter.text
    if !filter.verdicts.isEmpty {
      try require(
        filter.verdicts.allSatisfy(Filter.verdicts.contains),
        "a verdict must be \(Filter.verdicts.joined(separator: " or "))")
      verdicts = Set(filter.verdicts.compactMap(Verdict.init))
    }
    if filter.find.count > 16, DicomUID.isMeant(by: filter.find) {
      groups.append([Facet(.name, filter.find)])
    } else {
      find = filter.find
    }
    for typed in [text, find] where !typed.isEmpty {
      let words = Word.all(in: typed)
      try require(!words.isEmpty, "the text has no letter and no digit")
      try require(words.count <= Self.maximumWords, "the text may have \(Self.maximumWords) words")
    }
  }

  private mutating func addAttributes(of filter: SeriesFilter) throws(RPCError) {
    for condition in filter.attributes where !condition.values.isEmpty {
      guard let attribute = Attribute(named: condition.name) else {
        if condition.admitsUncompared { continue }
        throw RPCError(.unanswerableFilter, "there is no filter '\(condition.name.prefix(64))'")
      }
      var group = condition.values.map {
        Facet(attribute, key: attribute.matching.key(ofTyped: $0))
      }
      let uncompared = Facet(.uncompared, attribute.name)
      if condition.admitsUncompared {
        group.append(uncompared)
      } else if attribute.summary == nil {
        derived.append((groups.count, uncompared))
      }
      groups.append(group)
    }
  }

  /// The condition for the series that may meet this one, but whose attributes have not been read
  /// yet. Nil if there can be no such series.
  var uncompared: Condition? {
    if derived.isEmpty { return nil }
    var condition = narrowed(toAny: derived.map(\.uncompared))
    for (group, facet) in derived { condition.groups[group].append(facet) }
    return condition
  }

  /// Makes a search rank a picture last if its DICOM attributes state another region of the body
  /// than those of the query, and it is far from the query. The two regions are the head and
  /// everything below it. Does nothing if the query states no region.
  package mutating func prefer(regionOf query: DicomAttributes) {
    let own = Traits(query).intersection([.head, .belowHead])
    if !own.isEmpty { penalisedTraits.formUnion(own == .head ? .belowHead : .head) }
  }

  /// Returns a condition that also requires this Series Instance UID and this site.
  package func narrowed(toSeries uid: String, at site: String) -> Condition {
    var condition = self
    condition.groups += [[Facet(.name, uid)], [Facet(.site, site)]]
    return condition
  }

  package func narrowed(toSite site: String) -> Condition { narrowed(toAny: [Facet(.site, site)]) }

  /// A copy of this condition that admits no series of a withheld patient.
  package var withoutWithheld: Condition {
    groups.contains([Facet(.consented)]) ? self : narrowed(toAny: [Facet(.consented)])
  }

  /// Returns a condition that also requires a series to have this label.
  package func narrowed(to label: Label) -> Condition { narrowed(toAny: [Facet(label)]) }

  /// A copy of this condition that admits only series in which a person has drawn a box.
  package var withFindings: Condition { narrowed(toAny: [Facet(.finding)]) }

  /// Returns a condition that also requires one of these facets.
  func narrowed(toAny facets: [Facet]) -> Condition {
    var condition = self
    condition.groups.append(facets.isEmpty ? [Facet(.nothing)] : facets)
    return condition
  }

  package var hasWords: Bool { !text.isEmpty || !find.isEmpty }

  var admitsAll: Bool { groups.isEmpty && !hasWords && fragments.isEmpty && dates == nil }

  /// Returns the number of a plane, from 1, or 0 if the plane is unknown.
  static func number(ofPlane name: String) -> UInt8 {
    UInt8(ImagePlane.allCases.firstIndex { $0.rawValue == name.lowercased() }.map { $0 + 1 } ?? 0)
  }

  /// Returns the facets for a range of ages. Whole decades keep the number of alternatives small.
  private static func facets(ofAges ages: ClosedRange<UInt32>) -> [Facet] {
    ages.compactMap { age in
      let first = age / 10 * 10
      guard ages.contains(first), ages.contains(first + 9) else { return Facet(.age, "\(age)") }
      return age == first ? Facet(.ageDecade, "\(age / 10)") : nil
    }
  }
}
