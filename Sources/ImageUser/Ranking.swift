import Base
import Catalogue
import Enrollment
import ImageCipher
import ImagePipeline
import Messages
import RPC
import Similarity

/// Stored pictures in the order of their similarity to a query, with a summary of the search.
struct Ranking: Sendable {
  struct Candidate: Sendable {
    var image: ImageID
    var frame: UInt32 = 0
    /// Hamming distance of codes, or distance of descriptors.
    var distance: Int
  }

  var summary = QuerySummary()
  /// More than requested, because an image may be deleted before it is fetched.
  var candidates: [Candidate] = []
  /// The index that has ranked them. Nil for a search by codes.
  var index: ImageIndex?
  /// Whether the index has all changes from before the query.
  var isCurrent = false
}

extension ImageUser {
  /// How long a query waits for the masters' latest changes.
  private static let catchUpTimeout = Duration.seconds(5)
  /// Number of candidates beyond the requested results.
  private static let spares = 32
  /// Number of records that the masters rank by code during the initial fill, and number of
  /// pictures whose regions are compared.
  private static let preselected = 1000
  private static let maximumResultBytes = 32 << 20

  func ranking(for query: Query, _ header: QueryImagesHeader, _ context: CallContext) async throws
    -> Ranking
  {
    let analysed = query.analysed
    var ranking = Ranking()
    ranking.summary.remarks = analysed.remarks
    ranking.summary.kind = analysed.kind?.name ?? ""
    ranking.summary.diagnosisByChance = analysed.kind?.isDiagnosisByChance ?? false
    if header.byCode {
      let spares = checks.hasSuspects ? Self.spares : 0
      let records = try await nearestByCode(
        analysed, min(Self.preselected, Int(header.count) + spares), header, context)
      ranking.summary.byCode = true
      ranking.candidates = records.compactMap { result in
        ImageID(result.record?.imageID ?? []).map {
          Ranking.Candidate(image: $0, distance: Int(result.distance))
        }
      }
      return ranking
    }
    var filter = header.filter ?? SeriesFilter()
    let kind = query.ownKind(for: header)
    (filter.modalities, filter.planes) = (
      filter.modalities + kind.modalities, filter.planes + kind.planes
    )
    var condition = try Condition(filter)
    if !header.anyKind, let dicom = query.tags.dicom { condition.prefer(regionOf: dicom) }
    let snapshot = await index.current(timeout: Self.catchUpTimeout)
    var index = snapshot.index
    ranking.summary.ownKind = kind
    ranking.summary.storedImages = max(snapshot.storedImages, UInt64(snapshot.images))
    ranking.summary.rankedImages = UInt64(snapshot.images)
    ranking.summary.unreadablePictures = snapshot.unreadablePictures
    ranking.summary.problem = snapshot.problem
    if !snapshot.isComplete {
      // The records that are nearest by code replace the index during the initial fill.
      let records = try await nearestByCode(analysed, Self.preselected, header, context)
      index = ImageIndex(codeSpaces: analysed.descriptors.map(\.codeSpace))
      let changes = records.compactMap(\.record).map {
        ImageChange(imageID: $0.imageID, record: $0)
      }
      ranking.summary.rankedImages = UInt64(
        try await index.apply(changes, keys: keys.ring).searchable)
    }
    (ranking.index, ranking.isCurrent) = (index, snapshot.problem.isEmpty)
    ranking.candidates = try await matches(for: query, condition, in: index, header, context).map {
      Ranking.Candidate(image: $0.image, frame: $0.frame, distance: $0.distance)
    }
    return ranking
  }

  private func matches(
    for query: Query, _ condition: Condition, in index: ImageIndex, _ header: QueryImagesHeader,
    _ context: CallContext
  ) async throws -> [DescriptorSet.Match] {
    let pictures = try await index.pictures(meeting: condition)
    let unit: ResultUnit = header.everySeries ? .series : .patient
    let count = Int(header.count) + Self.spares
    var matches = try await offload {
      query.analysed.region == nil
        ? pictures.nearest(count, oneFor: unit, to: query.analysed.descriptor)
        : pictures.nearest(Self.preselected, oneFor: .picture, to: query.analysed.descriptor)
    }
    if let stored = query.stored, let own = await index.picture(of: stored.image) {
      matches.removeAll {
        unit == .series ? $0.series == own.place.series : $0.patient == own.patient
      }
    }
    guard let region = query.analysed.region else { return matches }
    return unit.first(count, of: try await sorted(matches, by: region, header, context))
  }

  /// The search of the paper: the masters compare masked codes.
  private func nearestByCode(
    _ query: AnalysedQuery, _ count: Int, _ header: QueryImagesHeader, _ context: CallContext
  ) async throws -> [SearchResult] {
    let request = SearchImagesRequest(
      codes: query.codes, count: UInt32(count),
      maximumAgeMilliseconds: header.maximumAgeMilliseconds, translations: query.translations)
    return try await reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { master in
      let call = try await master.open(
        MasterCloudMethods.searchImages, CallOptions(within: context))
      try await call.sendLast(request)
      var (results, bytes) = ([SearchResult](), 0)
      while let result = try await call.receiveMessage() {
        guard results.count < count else {
          throw RPCError(.internalError, "the master sent more than \(count) results")
        }
        // A thousand records of the largest size could take a gigabyte.
        bytes += result.encoded().count
        if bytes > Self.maximumResultBytes { break }
        results.append(result)
      }
      return results
    }
  }

  /// Sorts pictures by the marked region. Pictures without regions are omitted.
  private func sorted(
    _ pictures: [DescriptorSet.Match], by region: RegionQuery, _ header: QueryImagesHeader,
    _ context: CallContext
  ) async throws -> [DescriptorSet.Match] {
    var request = FetchRegionsRequest(maximumAgeMilliseconds: header.maximumAgeMilliseconds)
    let known = Dictionary(pictures.map { ($0.image, $0) }) { first, _ in first }
    request.imageIDs = known.keys.map(\.bytes)
    let regions = try await reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { [request] master in
      let call = try await master.open(
        MasterCloudMethods.fetchRegions, CallOptions(within: context))
      try await call.sendLast(request)
      var regions: [DescribedRegions] = []
      while let message = try await call.receiveMessage() {
        regions += message.regions.filter {
          $0.sealedRegions.count == SealedDescriptor.Part.regions.sealedBytes
        }
        guard regions.count <= Self.preselected * RecordLimits.pictures else {
          throw RPCError(.internalError, "the master sent too many regions")
        }
      }
      return regions
    }
    let opener = DescriptorOpener(keys.ring)
    var found: [(match: DescriptorSet.Match, regions: PictureRegions)] = []
    for described in regions {
      guard let id = ImageID(described.imageID), var match = known[id],
        let text = try? opener.open(
          described.sealedRegions, .regions,
          of: .init(imageID: id, frame: described.frame, codeSpace: described.codeSpace),
          owner: described.owner, collection: described.collection),
        let regions = PictureRegions(bytes: text)
      else { continue }
      match.frame = described.frame
      found.append((match, regions))
    }
    let compared = found.map(\.regions)
    let distances = try await offload { region.distances(to: compared) }
    let ranked = found.indices.sorted { (distances[$0], $0) < (distances[$1], $1) }
    // The results keep the distance of the whole picture.
    return ranked.map { found[$0].match }
  }
}
