import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// Orders pictures by a region of the query: first the findings that people have marked, then the
/// best parts of the pictures that are nearest as a whole.
struct RegionRanking: Sendable {
  typealias Candidate = Ranking.Candidate
  private typealias Place = PicturePlace

  let parent: IndexSearch
  let region: RegionQuery
  /// The query's embedding, if the ranking may use the encoder.
  let encoded: Search.Encoded?
  /// The ranking by the reader's examples, or empty.
  let refined: [Match]

  private var header: QueryImagesHeader { parent.header }
  private var comparesLooks: Bool { encoded != nil && region.hasPatches }

  /// Returns the ordered candidates, or none if there is nothing to compare the region with.
  func candidates(_ count: Int, in search: Search) async throws -> [Candidate] {
    let marked = try await markedFindings()
    let units = Set(marked.compactMap(\.match).map(header.unit.name))
    guard comparesLooks, units.count < count else { return marked }
    return try await marked + parts(count, in: search)
  }

  private func markedFindings() async throws -> [Candidate] {
    // A box on another kind of picture is no answer.
    let series =
      try await parent
      .nearest(RegionQuery.candidates, of: .series, meeting: parent.condition.withFindings, encoded)
      .filter { !$0.isOfAnotherKind }
    let findings = zip(series, try await parent.view.index.findings(inSeries: series.map(\.series)))
      .flatMap { match, findings in findings.map { (match: match, finding: $0) } }
      .prefix(RegionQuery.candidates)
    let cells = try await cells(of: comparesLooks ? places(of: findings.map(\.finding)) : [])
    let sorted = try await compute {
      let distances = findings.map { _, finding in
        region.distance(to: .init(finding.box), of: finding.file.size, in: cells[Place(finding)])
      }
      return zip(distances, findings).filter { $0.0 < RegionQuery.unrelatedFrom }.sorted {
        $0.0 < $1.0
      }.map(\.1)
    }
    return steered(sorted, by: \.match).map { match, finding in
      var candidate = Candidate(match, at: finding.file, frame: finding.frame)
      candidate.part = finding.label
      return candidate
    }
  }

  /// Returns the places of those findings whose looks may be compared. A researcher's index has no
  /// picture of a painted file.
  private func places(of findings: [MarkedFinding]) async throws -> Set<Place> {
    guard parent.view.access.isPseudonymised else { return Set(findings.map { Place($0) }) }
    var places: Set<Place> = []
    for finding in findings {
      let known = try await parent.view.index.pictures(of: finding.file.object)
      if known.contains(where: { $0.file == finding.file.number }) { places.insert(Place(finding)) }
    }
    return places
  }

  private func parts(_ count: Int, in search: Search) async throws -> [Candidate] {
    let pictures = try await compute {
      search.nearest(RegionQuery.candidates, oneFor: .picture, encoded: encoded, isGuarded: false)
        .matches
    }
    let embedded = pictures.filter { $0.embeddingDistance != nil }
    let alike = embedded.filter { !$0.isOfAnotherKind }
    let cells = try await cells(of: Set((alike.isEmpty ? embedded : alike).map(Place.init)))
    let sorted = try await compute {
      region.sorted(pictures.compactMap { match in cells[Place(match)].map { (match, $0) } })
    }
    return try await parent.candidates(header.unit.first(count, of: steered(sorted) { $0 })).map {
      found in
      guard let cells = found.match.flatMap({ cells[Place($0)] }) else { return found }
      var found = found
      found.part = Label(box: PictureRegion(region.bestPart(of: cells, in: found.file.size)))
      return found
    }
  }

  /// Orders the items by the sum of their rank by the region and their rank by the examples.
  private func steered<Item>(_ items: [Item], by match: (Item) -> Match) -> [Item] {
    let series = Set(items.map { match($0).series })
    let ranks = Dictionary(
      zip(refined.map(\.series).filter(series.contains), 0...), uniquingKeysWith: min)
    let sums = items.indices.map { $0 + ranks[match(items[$0]).series, default: items.count] }
    return zip(sums, items).sorted { $0.0 < $1.0 }.map(\.1)
  }

  private func cells(of wanted: Set<Place>) async throws -> [Place: PatchCells] {
    try await parent.view.access.patchCells(of: wanted, slot: parent.query.analysed.slot)
  }
}

extension CatalogueFile {
  fileprivate var size: RegionQuery.Size {
    let shown = (entry.metadata ?? FileMetadata()).displayedSize
    return (Int(shown.width), Int(shown.height))
  }
}

extension PictureRegion {
  fileprivate init(_ area: RegionQuery.Area) {
    self.init(
      x: UInt32(area.x), y: UInt32(area.y), width: UInt32(area.width), height: UInt32(area.height))
  }
}
