import Base
import Catalogue
import Enrollment
import ImagePipeline
import Keys
import Messages
import RPC
import Similarity
import SiteMessages

/// Stored pictures in the order of their similarity to a query, with a summary of the search.
struct Ranking: Sendable {
  struct Candidate: Sendable {
    /// The candidate's file. Invariant: its entry has a valid id.
    var file: CatalogueFile
    var frame: UInt32 = 0
    /// The Hamming distance, for a search by codes.
    var distance = 0
    /// The likeness term. A search by codes sets neither it nor the next three fields.
    var likeness = SiteMessages.Likeness.unspecified
    var percent = 0
    var isCopy = false
    var match: Match?
    /// The group and the matched part, as in `QueryResult`.
    var group = ""
    var part: Label?
    /// The words that put the case into the group of a finding.
    var clause = ""
  }

  var summary = QuerySummary()
  /// The ranked files. There are more than requested, because a file may be deleted before it is
  /// fetched.
  var candidates: [Candidate] = []
  /// The head that groups the results, and the nearest cases of its plausible values.
  var head: Head?
  var groups: [Differential<Candidate>.Group] = []
  /// The groups by the findings of reports, if no head of labels groups the results.
  var findings: FindingDifferential?
  /// The index that has ranked the candidates, or nil for a search by codes.
  var index: CatalogueIndex?
  /// Whether the candidates have all changes from before the query.
  var isCurrent = false

  /// Lowers each likeness term that is better than one before it in its group. Pictures with and
  /// without an embedding have different scales.
  mutating func alignTermsWithOrder() {
    var last: [String: Candidate] = [:]
    for at in candidates.indices where candidates[at].likeness != .samePicture {
      if let earlier = last[candidates[at].group],
        earlier.likeness.rawValue > candidates[at].likeness.rawValue
      {
        candidates[at].likeness = earlier.likeness
        candidates[at].percent = min(candidates[at].percent, earlier.percent)
      }
      last[candidates[at].group] = candidates[at]
    }
  }
}

extension Ranking.Candidate {
  /// Creates the candidate for a match. Returns nil if its file was removed since the search.
  init?(_ match: Match, in object: CatalogueObject?) {
    guard let file = object?.namedFile(UInt32(match.file)) else { return nil }
    self.init(match, at: file, frame: match.frame)
  }

  init(_ match: Match, at file: CatalogueFile, frame: UInt32) {
    self.init(
      file: file, frame: frame, likeness: .init(match.likeness), percent: match.percent,
      isCopy: match.isCopy, match: match)
  }

  /// Creates the candidate for the object's picture with the nearest code.
  fileprivate init?(_ result: SearchResult, nearestTo codes: [MaskedCode], keys: KeyRing) {
    guard let record = result.record, let id = ObjectID(record.objectID) else { return nil }
    if record.rows.isEmpty {
      // These are only ids. `ResultRelay` fetches and verifies the rest.
      guard let file = record.files.first, FileID(file.fileID) != nil,
        let picture = record.pictures.first
      else { return nil }
      let entry = FileEntry(of: file, in: record)
      self.init(
        file: CatalogueFile(object: id, number: file.number, entry: entry, isPartial: true),
        frame: picture.frame, distance: Int(result.distance))
      return
    }
    let object = OpenedRecord(record, id: id, keys: keys).object
    let named = record.pictures.filter { object.namedFile($0.file) != nil }
    guard let nearest = named.nearest(to: codes) else { return nil }
    self.init(file: object.file(nearest.file), frame: nearest.frame, distance: Int(result.distance))
  }
}

extension ImageUser {
  /// The time for which a search by codes waits for the first counts of the index.
  private static let countTimeout = Duration.milliseconds(500)
  /// Number of records that the masters rank by code during the initial fill.
  private static let preselected = 1000
  private static let maximumResultBytes = 32 << 20

  func ranking(for query: Query, _ header: QueryImagesHeader, _ access: CaseAccess) async throws
    -> Ranking
  {
    let analysed = query.analysed
    if header.byCode { return try await rankingByCode(analysed, header, access) }
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    var filter = header.filter ?? SeriesFilter()
    // A condition that nearly all series meet is slow, so CaseChoice applies this one.
    filter.consented = false
    let kind = query.ownKind(for: header)
    filter.modalities += kind.modalities
    filter.planes += kind.planes
    var condition = try self.condition(filter)
    if !header.anyKind, let dicom = query.metadata.dicom { condition.prefer(regionOf: dicom) }
    let snapshot = try await searchedIndex(access)
    ranking.summary.asOfMilliseconds = access.asOf?.milliseconds ?? 0
    ranking.summary.ownKind = kind
    if !header.robust { ranking.summary.filesToEmbed = UInt64(snapshot.filesToEmbed) }
    ranking.summary.storedFiles = max(snapshot.storedFiles, UInt64(snapshot.files))
    ranking.summary.rankedFiles = UInt64(snapshot.files)
    ranking.summary.filesToRecode = UInt64(snapshot.filesToRecode)
    ranking.summary.unreadablePictures = snapshot.unreadablePictures
    ranking.summary.problem = snapshot.problem
    func rank(_ ranking: Ranking, in index: CatalogueIndex) async throws -> Ranking {
      try ranking.summary.requireRankedFiles(isComplete: snapshot.isComplete)
      let view = CatalogueView(index: index, access: access)
      var ranking = ranking
      ranking.summary.coverage = try await index.coverage(of: filter, condition)
      ranking.summary.notCompared = try await index.notCompared(
        meeting: view.narrowed(condition, to: filter.ids), withWithheld: access.purpose == .care)
      return try await EncoderChoice(
        query: query, header: header, condition: condition, view: view, snapshot: snapshot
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
      } catch let error as RPCError where snapshot.index.damage.cause != nil {
        // A small index is fetched again within the time of a query.
        let again = await currentIndex(timeout: limits.catchUpTimeout)
        whole.index = again.index
        if again.isComplete, again.index.damage.cause == nil {
          return try await rank(whole, in: again.index)
        }
        ranking.summary.problem = error.message
      }
    }
    // The records that are nearest by code replace the index during its initial fill or an outage.
    let records = try await nearestByCode(analysed, Self.preselected, header, access.context)
    let changes = records.compactMap(\.record).map {
      ObjectChange(objectID: $0.objectID, record: $0)
    }
    let index = CatalogueIndex(for: models, lists: self.index.lists)
    let progress = try await index.apply(
      ObjectChanges(changes: changes), keys: keys.ring(opening: records.compactMap(\.record)))
    ranking.summary.rankedFiles = UInt64(progress?.counts.searchable ?? 0)
    ranking.index = index
    ranking.isCurrent = ranking.summary.problem.isEmpty
    return try await rank(ranking, in: index)
  }

  private func rankingByCode(
    _ analysed: AnalysedQuery, _ header: QueryImagesHeader, _ access: CaseAccess
  ) async throws -> Ranking {
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    // The masters cannot find the codes of another model. The index knows how many there are.
    var snapshot = await self.index.snapshot
    if !snapshot.isComplete { snapshot = await self.index.current(timeout: Self.countTimeout) }
    // The descriptions of several files are in the shadows, so such a result is always fetched.
    let records = try await nearestByCode(
      analysed, Int(header.count), idsOnlyFromFiles: header.needsFiles ? 1 : 2, header,
      access.context)
    ranking.summary.filesToRecode = UInt64(snapshot.filesToRecode)
    if !snapshot.isComplete { ranking.summary.problem = snapshot.problem }
    ranking.summary.byCode = true
    ranking.isCurrent = true
    let ring = await keys.ring(opening: records.compactMap(\.record))
    let toOpen = records.count { $0.record?.rows.isEmpty == false }
    ranking.candidates = try await compute(sizeBytes: toOpen << 12) {
      records.compactMap { Ranking.Candidate($0, nearestTo: analysed.codes, keys: ring) }
    }
    return ranking
  }

  private func searchedIndex(_ access: CaseAccess) async throws -> IndexSnapshot {
    let snapshot = await currentIndex(timeout: limits.catchUpTimeout)
    guard link.outage != nil else { return snapshot }
    if access.maximumAgeMilliseconds > 0, await reads.reachesAnyMaster(within: access.context) {
      return snapshot
    }
    var saved = try await access.offlineIndex()
    // The summary states the age of the index instead of a problem.
    saved.problem = ""
    return saved
  }

  /// Returns the records with the nearest hash codes. This is the search of the paper: the masters
  /// compare masked codes.
  private func nearestByCode(
    _ query: AnalysedQuery, _ count: Int, idsOnlyFromFiles: UInt32 = 0,
    _ header: QueryImagesHeader, _ context: CallContext
  ) async throws -> [SearchResult] {
    let request = SearchCodesRequest(
      codes: query.codes, count: UInt32(count),
      maximumAgeMilliseconds: header.maximumAgeMilliseconds, idsOnlyFromFiles: idsOnlyFromFiles)
    return try await reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { master in
      let call = try await master.open(
        MasterCloudMethods.searchCodes, CallOptions(within: context))
      try await call.sendLast(request)
      var results = [SearchResult]()
      var bytes = 0
      while let result = try await call.receiveMessage() {
        guard results.count < count else {
          throw RPCError(.internalError, "the master sent more than \(count) results")
        }
        // A thousand records of the largest size could take a gigabyte.
        bytes += result.encodedByteCount
        if bytes > Self.maximumResultBytes { break }
        results.append(result)
      }
      return results
    }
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
