import Base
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
}

extension ImageUser {
  /// How long a query waits for the masters' latest changes.
  private static let catchUpTimeout = Duration.seconds(5)
  /// Number of candidates beyond the requested results.
  private static let spares = 32
  /// Number of records that the masters rank by code during the initial fill, and number of
  /// pictures whose regions are compared.
  private static let preselected = 1000

  func ranking(
    for query: AnalysedQuery, _ header: QueryImagesHeader, _ context: CallContext
  ) async throws -> Ranking {
    var ranking = Ranking()
    ranking.summary.remarks = query.remarks
    ranking.summary.kind = query.kind?.name ?? ""
    ranking.summary.diagnosisByChance = query.kind?.isDiagnosisByChance ?? false
    if header.byCode {
      let spares = checks.hasSuspects ? Self.spares : 0
      let records = try await nearestByCode(
        query, min(Self.preselected, Int(header.count) + spares), header, context)
      ranking.summary.byCode = true
      ranking.candidates = records.compactMap { result in
        ImageID(result.record?.imageID ?? []).map {
          Ranking.Candidate(image: $0, distance: Int(result.distance))
        }
      }
      return ranking
    }
    let index = await index.current(timeout: Self.catchUpTimeout)
    var pictures = index.pictures
    ranking.summary.storedImages = max(index.storedImages, UInt64(index.images))
    ranking.summary.rankedImages = UInt64(index.images)
    ranking.summary.unreadablePictures = index.unreadablePictures
    ranking.summary.problem = index.problem
    if !index.isComplete {
      let table = try await candidatesByCode(query, header, context)
      ranking.summary.rankedImages = UInt64(table.imageCount)
      pictures = table.pictures
    }
    let count = Int(header.count) + Self.spares
    let everyPicture = header.everyPicture
    let searched = pictures
    let matches: [DescriptorSet.Match]
    if let region = query.region {
      let nearby = try await offload {
        searched.nearest(to: query, Self.preselected, everyPicture: true)
      }
      matches = try await nearest(to: region, among: nearby, count, header, context)
    } else {
      matches = try await offload {
        searched.nearest(to: query, count, everyPicture: everyPicture)
      }
    }
    ranking.candidates = matches.map {
      Ranking.Candidate(image: $0.image, frame: $0.frame, distance: $0.distance)
    }
    return ranking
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
      var results: [SearchResult] = []
      while let result = try await call.receiveMessage() {
        guard results.count < count else {
          throw RPCError(.internalError, "the master sent more than \(count) results")
        }
        results.append(result.reduced)
      }
      return results
    }
  }

  /// The descriptors of the records that are nearest by code. Replaces the index during the initial
  /// fill.
  private func candidatesByCode(
    _ query: AnalysedQuery, _ header: QueryImagesHeader, _ context: CallContext
  ) async throws -> SpaceTables {
    let results = try await nearestByCode(query, Self.preselected, header, context)
    let opener = DescriptorOpener(keys.ring)
    var table = SpaceTables(codeSpaces: query.descriptors.map(\.codeSpace))
    for record in results.compactMap(\.record) {
      guard let id = ImageID(record.imageID), !table.contains(id) else { continue }
      for picture in record.pictures.prefix(RecordLimits.pictures) {
        try? table.insert(
          DescribedPicture(picture), of: id, in: record.collectionName, opener: opener)
      }
    }
    return table
  }

  /// Ranks pictures by the marked region. Pictures without regions are omitted.
  private func nearest(
    to region: RegionQuery, among pictures: [DescriptorSet.Match], _ count: Int,
    _ header: QueryImagesHeader, _ context: CallContext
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
    let matches = ranked.map { found[$0].match }
    return header.everyPicture
      ? Array(matches.prefix(count)) : DescriptorSet.firstOfEachPatient(matches, count)
  }
}

extension SearchResult {
  /// The parts that a ranking needs. A thousand complete records could take a gigabyte.
  fileprivate var reduced: SearchResult {
    guard let record else { return self }
    let kept = ImageRecord(
      imageID: record.imageID,
      owner: record.owner,
      pictures: record.pictures.prefix(RecordLimits.pictures).map { picture in
        var descriptor = SearchablePicture(
          frame: picture.frame, codes: Array(picture.codes.prefix(2)))
        if picture.sealedDescriptor.count == SealedDescriptor.Part.whole.sealedBytes {
          descriptor.sealedDescriptor = picture.sealedDescriptor
        }
        if picture.secondDescriptor.count == SealedDescriptor.Part.whole.sealedBytes {
          descriptor.secondDescriptor = picture.secondDescriptor
        }
        return descriptor
      }, collection: record.collection)
    var result = self
    result.record = kept
    return result
  }
}
