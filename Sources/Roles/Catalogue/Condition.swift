import Dicom
import Enrollment
import ImagePipeline
import Messages
import RPC
import Similarity
import Words

/// A valid filter, in a form that does not depend on the engine of the catalogue.
package struct Condition: Sendable {
  /// A series must have a facet of each group.
  private(set) var groups: [[Facet]] = []
  /// For a ``WordQuery``. Invariant: it is empty, or has a word.
  private(set) var text = ""
  /// Further words, which may be names or beginnings. The same invariant holds.
  private(set) var find = ""
  /// In lower case. Each must be a part of the names of a series.
  private(set) var fragments: [String] = []
  /// Study dates as YYYYMMDD. Nil also admits series without a date.
  private(set) var dates: ClosedRange<UInt32>?
  /// A series can have slices in several planes, so a ranking checks each. Nil admits all.
  private(set) var planes: Set<UInt8>?
  /// A ranking puts pictures with one of these traits last, unless their likeness speaks for them.
  private(set) var doubted: Traits = []

  static let lastDate: UInt32 = 99_999_999
  private static let maximumBytes = 4096
  private static let maximumWords = 64
  private static let maximumAge: UInt32 = 149

  /// Throws INVALID_ARGUMENT with the reason `UnusableFilter`.
  /// - Parameters:
  ///   - filter: its ids need an index; see ``CatalogueIndex/narrowed(_:to:)``.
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
    if filter.modalities.contains("") { doubted = .noModality }
    let lists: [(Facet.Kind, [String])] = [
      (.modality, filter.modalities), (.plane, filter.planes), (.bodyPart, filter.bodyParts),
      (.sex, filter.sexes), (.collection, filter.collections), (.patient, filter.patients),
      (.name, filter.names), (.site, filter.sites), (.site, site.map { [$0] } ?? []),
    ]
    groups = lists.map { kind, values in values.map { Facet(kind, $0) } }
    groups += Dictionary(grouping: filter.labels, by: \.key).values.map { $0.map(Facet.init) }
    if let ages = filter.ages {
      try require(ages.least <= min(ages.most, Self.maximumAge), "the range of ages is empty")
      groups.append(Self.facets(ofAges: ages.least...min(ages.most, Self.maximumAge)))
    }
    if filter.consented { groups.append([Facet(.consented)]) }
    if filter.searchable { groups.append([Facet(.searchable)]) }
    groups.removeAll(where: \.isEmpty)
    if !filter.planes.isEmpty { planes = Set(filter.planes.map(Self.number(ofPlane:))) }
    if filter.since > 0 || filter.until > 0 {
      let last = filter.until == 0 ? Self.lastDate : min(filter.until, Self.lastDate)
      try require(filter.since <= last, "the range of dates is empty")
      dates = max(1, filter.since)...last
    }
    fragments = filter.fragments.map { $0.lowercased() }
    text = filter.text
    if filter.find.count(where: { $0 == "." }) >= 2, filter.find.count > 16,
      DicomUID.isValid(filter.find)
    {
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

  /// Doubts the pictures that name another region of the body than the query does.
  package mutating func prefer(regionOf query: DicomAttributes) {
    let own = Traits(query).intersection([.head, .belowHead])
    if !own.isEmpty { doubted.formUnion(own == .head ? .belowHead : .head) }
  }

  /// Admits only this series of this site.
  package func narrowed(toSeries uid: String, at site: String) -> Condition {
    var condition = self
    condition.groups += [[Facet(.name, uid)], [Facet(.site, site)]]
    return condition
  }

  package func narrowed(toSite site: String) -> Condition { narrowed(toAny: [Facet(.site, site)]) }

  /// Admits only the series with this label.
  package func narrowed(to label: Label) -> Condition { narrowed(toAny: [Facet(label)]) }

  /// Admits only the series in which a person has drawn a box.
  package var withFindings: Condition { narrowed(toAny: [Facet(.finding)]) }

  /// Admits only the series with one of these facets.
  func narrowed(toAny facets: [Facet]) -> Condition {
    var condition = self
    condition.groups.append(facets.isEmpty ? [Facet(.nothing)] : facets)
    return condition
  }

  var hasWords: Bool { !text.isEmpty || !find.isEmpty }

  var admitsAll: Bool { groups.isEmpty && !hasWords && fragments.isEmpty && dates == nil }

  /// 0 if the plane is unknown.
  static func number(ofPlane name: String) -> UInt8 {
    UInt8(ImagePlane.allCases.firstIndex { $0.rawValue == name.lowercased() }.map { $0 + 1 } ?? 0)
  }

  /// Whole decades keep the number of alternatives small.
  private static func facets(ofAges ages: ClosedRange<UInt32>) -> [Facet] {
    ages.compactMap { age in
      let first = age / 10 * 10
      guard ages.contains(first), ages.contains(first + 9) else { return Facet(.age, "\(age)") }
      return age == first ? Facet(.ageDecade, "\(age / 10)") : nil
    }
  }
}
