import Cases
import Similarity
import SiteMessages

/// Groups the results of searches by what a feature has learned. The wiring gives it to the
/// search, so that neither feature imports the other.
package protocol ResultGrouper: Sendable {
  /// Returns the groups for a query, or nil if there are none, and whether some are being learned.
  /// `slot` is the place of the embedding's encoder.
  func groups(for kind: PictureKind, _ embedding: Embedding, slot: UInt8, in view: CatalogueView)
    async -> (groups: (any ResultGroups)?, arePending: Bool)
}

/// The groups of one search.
package protocol ResultGroups: Sendable {
  /// The cases of all groups.
  var cases: [Ranking.Candidate] { get }

  /// Looks up the cases of each group.
  ///
  /// - Parameter result: the search without groups. Most groups find their cases in its shortlist.
  mutating func fill(
    _ search: any CandidateSearch, _ encoded: Search.Encoded, _ result: Search.Result,
    nearest: [Ranking.Candidate]) async throws

  /// Arranges a ranking in groups, or leaves it alone.
  ///
  /// - Parameters:
  ///   - admitted: returns the candidates that the call may see.
  ///   - facts: returns the facts of a candidate that has a value.
  func arrange(
    _ ranking: inout Ranking, places: Int, admitted: ([Ranking.Candidate]) -> [Ranking.Candidate],
    facts: @escaping (Ranking.Candidate, _ value: String?) -> Differential<Ranking.Candidate>.Facts)
    async throws
}

/// One search, as its groups see it.
package protocol CandidateSearch: Sendable {
  var header: QueryImagesHeader { get }

  /// Returns the best picture of each of the nearest units among some series.
  func nearest(_ count: Int, among series: SeriesSet, _ encoded: Search.Encoded) async throws
    -> [Match]

  func candidates(_ matches: [Match]) async throws -> [Ranking.Candidate]
}
