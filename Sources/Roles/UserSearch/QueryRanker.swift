import Base
import Catalogue
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages
import UserCore

/// Ranks the stored pictures for a query, by the index or by the masters' codes.
struct QueryRanker {
  let access: CaseAccess
  let aids: SearchAids

  /// The time for which a search by codes waits for the first counts of the index.
  private static let countTimeout = Duration.milliseconds(500)
  /// Number of records that the masters rank by code during the initial fill.
  private static let preselected = 1000

  func ranking(for query: Query, _ header: QueryImagesHeader) async throws
    -> Ranking
  {
    let analysed = query.analysed
    if header.byCode { return try await rankingByCode(analysed, header) }
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    var filter = header.filter ?? SeriesFilter()
    // The purpose of the access decides about withheld patients.
    filter.consented = false
    let kind = query.ownKind(for: header)
    filter.modalities += kind.modalities
    filter.planes += kind.planes
    var condition = try access.condition(filter)
    if !header.anyKind, let dicom = query.metadata.dicom { condition.prefer(regionOf: dicom) }
    let snapshot = try await access.searchedIndex()
    ranking.summary.asOfMilliseconds = access.asOf?.milliseconds ?? 0
    ranking.summary.ownKind = kind
    if !header.robust { ranking.summary.filesToEmbed = UInt64(snapshot.filesToEmbed) }
    ranking.summary.storedFiles = max(snapshot.storedFiles, UInt64(snapshot.files))
    ranking.summary.rankedFiles = UInt64(snapshot.files)
    ranking.summary.filesToRecode = UInt64(snapshot.filesToRecode)
    ranking.summary.unreadablePictures = snapshot.unreadablePictures
    ranking.summary.problem = snapshot.problem
    func rank(_ ranking: Ranking, in index: VisibleIndex) async throws -> Ranking {
      try ranking.summary.requireRankedFiles(isComplete: snapshot.isComplete)
      let view = CatalogueView(index: index, access: access)
      var ranking = ranking
      ranking.summary.coverage = try await index.coverage(of: filter, condition)
      ranking.summary.notCompared = try await index.notCompared(
        meeting: view.narrowed(condition, to: filter.ids))
      return try await EncoderChoice(
        query: query, header: header, condition: condition, view: view, snapshot: snapshot,
        aids: aids
      ).completed(ranking)
    }
    if snapshot.isComplete {
      var whole = ranking
      whole.index = snapshot.index
      whole.isCurrent = snapshot.problem.isEmpty
      do {
        return try await rank(whole, in: snapshot.index)
      } catch let error as RPCError where error.reason == .indexDatabaseFailed {
        ranking.summary.problem = error.message
      } catch let error as RPCError where snapshot.index.isDamaged {
        // A small index is fetched again within the time of a query.
        let again = await access.currentIndex()
        whole.index = again.index
        if again.isComplete, !again.index.isDamaged {
          return try await rank(whole, in: again.index)
        }
        ranking.summary.problem = error.message
      }
    }
    // The records that are nearest by code replace the index during its initial fill or an outage.
    let (index, files) = try await access.index(of: Self.preselected, nearestTo: analysed.codes)
    ranking.summary.rankedFiles = UInt64(files)
    ranking.index = index
    ranking.isCurrent = ranking.summary.problem.isEmpty
    return try await rank(ranking, in: index)
  }

  private func rankingByCode(
    _ analysed: AnalysedQuery, _ header: QueryImagesHeader
  ) async throws -> Ranking {
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    // The masters cannot find the codes of another model. The index knows how many there are.
    var snapshot = await access.snapshot
    if !snapshot.isComplete { snapshot = await access.currentIndex(timeout: Self.countTimeout) }
    // The descriptions of several files are in the shadows, so such a result is always fetched.
    ranking.candidates = try await access.candidates(
      Int(header.count), nearestTo: analysed.codes, idsOnlyFromFiles: header.needsFiles ? 1 : 2)
    ranking.summary.filesToRecode = UInt64(snapshot.filesToRecode)
    if !snapshot.isComplete { ranking.summary.problem = snapshot.problem }
    ranking.summary.byCode = true
    ranking.isCurrent = true
    return ranking
  }

}

extension QuerySummary {
  /// Throws `CatalogueBehind` if an index that lacks changes has no file to rank. An empty answer
  /// would claim that the archive has no such case.
  fileprivate func requireRankedFiles(isComplete: Bool) throws(RPCError) {
    guard rankedFiles == 0, storedFiles > 0, !isComplete || !problem.isEmpty else { return }
    let cause = problem.isEmpty ? "it is being filled" : problem
    throw RPCError(.catalogueBehind, "the index has no file to compare yet: \(cause)")
  }
}
