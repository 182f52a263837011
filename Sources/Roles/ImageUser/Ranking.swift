import Base
import Catalogue
import Enrollment
import ImagePipeline
import Keys
import Messages
import RPC
import Similarity

/// Stored pictures in the order of their similarity to a query, with a summary of the search.
struct Ranking: Sendable {
  struct Candidate: Sendable {
    /// Invariant: its entry has a valid id.
    var file: CatalogueFile
    var frame: UInt32 = 0
    /// The Hamming distance, for a search by codes.
    var distance = 0
    /// These are for the other searches.
    var likeness = Messages.Likeness.unspecified
    var percent = 0
    var isCopy = false
  }

  var summary = QuerySummary()
  /// More than requested, because a file may be deleted before it is fetched.
  var candidates: [Candidate] = []
  /// The index that has ranked them. Nil for a search by codes.
  var index: CatalogueIndex?
  /// Whether the candidates have all changes from before the query.
  var isCurrent = false
}

extension Ranking.Candidate {
  /// Returns nil if its file was removed since the search.
  fileprivate init?(_ match: Match, in object: CatalogueObject?) {
    guard let file = object?.namedFile(UInt32(match.file)) else { return nil }
    self.init(
      file: file, frame: match.frame, likeness: .init(match.likeness), percent: match.percent,
      isCopy: match.isCopy)
  }

  /// Takes the picture of the object with the nearest code.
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
  /// How long a search by codes waits for the first counts of the index.
  private static let countTimeout = Duration.milliseconds(500)
  /// Number of candidates beyond the requested results.
  private static let spares = 32
  /// Number of records that the masters rank by code during the initial fill.
  private static let preselected = 1000
  private static let maximumResultBytes = 32 << 20

  func ranking(for query: Query, _ header: QueryImagesHeader, _ context: CallContext) async throws
    -> Ranking
  {
    let analysed = query.analysed
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    if header.byCode {
      // The masters cannot find the codes of another model. The index knows how many there are.
      var snapshot = await self.index.snapshot
      if !snapshot.isComplete { snapshot = await self.index.current(timeout: Self.countTimeout) }
      // The descriptions of several files are in the shadows, so such a result is always fetched.
      let records = try await nearestByCode(
        analysed, Int(header.count), idsOnlyFromFiles: header.needsFiles ? 1 : 2, header, context)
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
    var filter = header.filter ?? SeriesFilter()
    // A condition that nearly all series meet is slow, so CaseChoice applies this one.
    filter.consented = false
    let kind = query.ownKind(for: header)
    (filter.modalities, filter.planes) = (
      filter.modalities + kind.modalities, filter.planes + kind.planes
    )
    var condition = try Condition(filter)
    if !header.anyKind, let dicom = query.metadata.dicom { condition.prefer(regionOf: dicom) }
    let snapshot = await index.current(timeout: limits.catchUpTimeout)
    ranking.summary.ownKind = kind
    ranking.summary.storedFiles = max(snapshot.storedFiles, UInt64(snapshot.files))
    ranking.summary.rankedFiles = UInt64(snapshot.files)
    ranking.summary.filesToRecode = UInt64(snapshot.filesToRecode)
    ranking.summary.unreadablePictures = snapshot.unreadablePictures
    ranking.summary.problem = snapshot.problem
    if snapshot.isComplete {
      var whole = ranking
      (whole.index, whole.isCurrent) = (snapshot.index, snapshot.problem.isEmpty)
      do {
        try await rank(into: &whole, query, condition, snapshot, header, context)
        return whole
      } catch let error as RPCError where error.reason == .indexDatabaseFailed {
        ranking.summary.problem = error.message
      }
    }
    // The records that are nearest by code replace the index during its initial fill or an outage.
    let records = try await nearestByCode(analysed, Self.preselected, header, context)
    let changes = records.compactMap(\.record).map {
      ObjectChange(objectID: $0.objectID, record: $0)
    }
    let index = CatalogueIndex(for: models)
    let progress = try await index.apply(
      ObjectChanges(changes: changes), keys: keys.ring(opening: records.compactMap(\.record)))
    ranking.summary.rankedFiles = UInt64(progress?.counts.searchable ?? 0)
    (ranking.index, ranking.isCurrent) = (index, ranking.summary.problem.isEmpty)
    try await rank(into: &ranking, query, condition, snapshot, header, context)
    return ranking
  }

  private func rank(
    into ranking: inout Ranking, _ query: Query, _ condition: Condition,
    _ snapshot: IndexKeeper.Snapshot,
    _ header: QueryImagesHeader, _ context: CallContext
  ) async throws {
    let (analysed, index) = (query.analysed, ranking.index ?? snapshot.index)
    let view = CatalogueView(index: index, access: CaseAccess(for: header, at: self, context))
    let condition = try await view.narrowed(condition, to: header.filter?.ids ?? [])
    var pictures = try await index.pictures(meeting: condition)
    let unit: ResultUnit = header.everySeries ? .series : .patient
    if let stored = query.stored, let own = try await index.picture(of: stored.object) {
      if unit == .series {
        pictures.scope.omittedSeries = own.place.series
      } else {
        pictures.scope.omittedPatient = own.patient
      }
    }
    let encoder = models.encoder
    var head = try await head(for: analysed, header, snapshot)
    // Only the encoder compares regions.
    if header.region != nil, head?.ranksByDescriptors == true { head = nil }
    let encoded = analysed.embedding.flatMap { embedding in
      encoder.map {
        Search.Encoded(embedding, spread: $0.configuration.spread, head: head)
      }
    }
    let count = Int(header.count) + Self.spares
    let search = try await pictures.search(
      for: analysed.views, encoded?.embedding, count: count, of: unit)
    let result = try await compute { search.nearest(count, oneFor: unit, encoded: encoded) }
    var matches = result.matches
    if let region = analysed.region, let encoder, result.usesEmbeddings {
      let candidates = try await compute {
        search.nearest(RegionQuery.candidates, oneFor: .picture, encoded: encoded, isGuarded: false)
      }
      let sorted = try await RegionRanking(user: self, region: region, encoder: encoder.id)
        .sorted(candidates.matches, header, context)
      matches = unit.first(count, of: sorted + matches)
    } else if header.region != nil {
      ranking.summary.remarks.append(.regionIgnored)
    }
    if header.region == nil,
      let own = try await ownSeries(of: query, before: matches.first, condition, in: index, encoded)
    {
      matches = unit.first(count, of: [own] + matches)
    }
    ranking.candidates = zip(matches, try await index.objects(matches.map(\.object))).compactMap {
      Ranking.Candidate($0, in: $1)
    }
    if result.usesEmbeddings {
      (ranking.summary.encoder, ranking.summary.head) = (
        encoder?.configuration.name ?? "", head.map(HeadStatus.init)
      )
    }
    if !header.robust { ranking.summary.filesToEmbed = UInt64(snapshot.filesToEmbed) }
    let remarks: [(Bool, PictureRemark)] = [
      (result.mayBeManipulated, .mayBeManipulated), (result.hasNothingAlike, .nothingAlike),
      (analysed.embedding == nil && !header.robust, .noEncoder),
    ]
    ranking.summary.remarks += remarks.filter(\.0).map(\.1)
  }

  /// The nearest key slice of the query's own series, unless that is first. The query may be
  /// no key slice, and then another series could be nearer.
  private func ownSeries(
    of query: Query, before first: Match?, _ condition: Condition, in index: CatalogueIndex,
    _ encoded: Search.Encoded?
  ) async throws -> Match? {
    guard query.stored == nil, let uid = query.metadata.dicom?.seriesUid, !uid.isEmpty,
      case let own = condition.narrowed(toSeries: uid, at: site),
      let series = try await index.series(meeting: own, limit: 1).first,
      series.number != first?.series
    else { return nil }
    let search = try await index.pictures(meeting: own).search(
      for: query.analysed.views, encoded?.embedding, count: 1, of: .picture)
    return try await compute {
      search.nearest(1, oneFor: .picture, encoded: encoded, isGuarded: false).matches.first
    }
  }

  /// The head that the request names, or else the one that suits the query.
  private func head(
    for query: AnalysedQuery, _ header: QueryImagesHeader, _ snapshot: IndexKeeper.Snapshot
  )
    async throws -> Head?
  {
    guard !header.withoutHead, !header.robust, query.embedding != nil || !header.head.isEmpty else {
      return nil
    }
    let (heads, statuses) = await heads(of: snapshot)
    if header.head.isEmpty, let embedding = query.embedding {
      return try await compute {
        Head.choose(among: heads, for: embedding, preferring: Label.diagnosis)
      }
    }
    if let named = heads.first(where: { $0.key == header.head && $0.isUsable }) {
      return named
    }
    let obstacle =
      statuses.first { $0.key == header.head }?.obstacle
      ?? "nothing was learned from this label"
    throw RPCError(
      .noSuchHead, "there is no head for '\(header.head.shortened(toBytes: 64))': \(obstacle)")
  }

  /// The search of the paper: the masters compare masked codes.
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
      var (results, bytes) = ([SearchResult](), 0)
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
