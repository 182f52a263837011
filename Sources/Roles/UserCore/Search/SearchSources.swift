import Base
import Catalogue
import DeepHash
import ImageCipher
import ImagePipeline
import Messages
import RPC
import Similarity

/// The steps of a search that need keys or the masters.
extension CaseAccess {
  private static let maximumResultBytes = 32 << 20

  /// Returns the forms of a hash code that the masters can compare.
  package func maskedCodes(of code: HashCode) throws -> [MaskedCode] {
    try CodeMasker(codeSpace: resources.models.model.codeSpace, keys: store.keys.ring).all(code)
  }

  /// Returns the current index or, during an outage, that of the last day.
  package func searchedIndex() async throws -> VisibleSnapshot {
    let snapshot = await currentIndex()
    guard resources.link.outage != nil else { return snapshot }
    if maximumAgeMilliseconds > 0, await resources.reads.reachesAnyMaster(within: context) {
      return snapshot
    }
    var saved = try await session.offlineIndex()
    // The summary states the age of the index instead of a problem.
    saved.problem = ""
    return saved.seen(through: self)
  }

  /// Returns an index of the records with the nearest codes, and the number of its files.
  package func index(of count: Int, nearestTo codes: [MaskedCode]) async throws -> (
    index: VisibleIndex, files: Int
  ) {
    let records = try await nearestByCode(codes, count).compactMap(\.record)
    let changes = records.map { ObjectChange(objectID: $0.objectID, record: $0) }
    let index = CatalogueIndex(for: resources.models, lists: resources.wordLists)
    let progress = try await index.apply(
      ObjectChanges(changes: changes), keys: store.keys.ring(opening: records))
    return (VisibleIndex(index, self), progress?.counts.searchable ?? 0)
  }

  /// Returns the admitted pictures with the nearest codes. A record with at least
  /// `idsOnlyFromFiles` files comes without its rows.
  package func candidates(_ count: Int, nearestTo codes: [MaskedCode], idsOnlyFromFiles: UInt32)
    async throws -> [Ranking.Candidate]
  {
    // Only its rows say whether a picture is painted.
    let records = try await nearestByCode(
      codes, count, idsOnlyFromFiles: isPseudonymised ? 0 : idsOnlyFromFiles)
    let ring = await store.keys.ring(opening: records.compactMap(\.record))
    let toOpen = records.count { $0.record?.rows.isEmpty == false }
    return try await compute(sizeBytes: toOpen << 12) {
      records.compactMap { Ranking.Candidate($0, nearestTo: codes, keys: ring) }
        .filter { admits($0.file.entry) }
    }
  }

  /// Returns the records with the nearest hash codes. This is the search of the paper: the masters
  /// compare masked codes.
  private func nearestByCode(
    _ codes: [MaskedCode], _ count: Int, idsOnlyFromFiles: UInt32 = 0
  ) async throws -> [SearchResult] {
    let request = SearchCodesRequest(
      codes: codes, count: UInt32(count),
      maximumAgeMilliseconds: maximumAgeMilliseconds, idsOnlyFromFiles: idsOnlyFromFiles)
    return try await resources.reads.ask(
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

  /// Fetches patch tokens from the masters. Omits those that are missing or damaged.
  package func patchCells(of wanted: Set<PicturePlace>, slot: UInt8) async throws -> [PicturePlace:
    PatchCells]
  {
    if wanted.isEmpty || isOffline { return [:] }
    let objects = Set(wanted.map(\.object))
    let request = FetchRegionsRequest(
      objectIDs: objects.map(\.bytes), maximumAgeMilliseconds: maximumAgeMilliseconds)
    let (sealed, keys) = try await resources.reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { master in
      let call = try await master.open(
        MasterCloudMethods.fetchRegions, CallOptions(within: context))
      try await call.sendLast(request)
      var sealed: [PicturePlace: DescribedRegions] = [:]
      var keys: [ObjectID: ObjectRecord] = [:]
      while let message = try await call.receiveMessage() {
        for regions in message.regions
        where regions.sealedRegions.count == SealedDescriptor.Part.regions.sealedBytes {
          if let place = PicturePlace(regions), wanted.contains(place) { sealed[place] = regions }
        }
        for record in message.keys where record.encodedByteCount <= RowLimits.sealedBytes {
          if let id = ObjectID(record.objectID), objects.contains(id) { keys[id] = record }
        }
      }
      return (sealed, keys)
    }
    let ring = await store.keys.ring(opening: Array(keys.values))
    let encoder = resources.models.encoders.all[Int(slot)].id
    return try await compute {
      let ciphers = keys.compactMapValues { try? PictureCipher(keysOf: $0, ring: ring) }
      var cells: [PicturePlace: PatchCells] = [:]
      for (place, regions) in sealed where regions.encoder == encoder {
        cells[place] = ciphers[place.object]?.regions(regions).flatMap(PatchCells.init(bytes:))
      }
      return cells
    }
  }

  /// Reports to the masters' audit, in one call, that the caller sees these files of other sites.
  package func reportSeen(_ ids: [[UInt8]]) async throws {
    _ = try await resources.reads.ask(
      maximumAgeMilliseconds: maximumAgeMilliseconds, within: context
    ) {
      try await $0.unary(
        MasterCloudMethods.reportResults, ReportResultsRequest(fileIDs: ids),
        CallOptions(within: context))
    }
  }
}

/// A frame of a file in an object.
package struct PicturePlace: Hashable, Sendable {
  let object: ObjectID
  let picture: PictureIndex

  package init(_ match: Match) {
    object = match.object
    picture = PictureIndex(file: UInt32(match.file), frame: match.frame)
  }

  package init(_ finding: MarkedFinding) {
    object = finding.file.object
    picture = PictureIndex(file: finding.file.number, frame: finding.frame)
  }

  init?(_ regions: DescribedRegions) {
    guard let id = ObjectID(regions.objectID) else { return nil }
    object = id
    picture = PictureIndex(file: regions.file, frame: regions.frame)
  }
}
