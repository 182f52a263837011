import Base
import ImageCipher
import ImagePipeline
import Messages
import RPC
import Similarity

/// Orders the pictures that are nearest as a whole by a marked region, with patch tokens from the
/// masters.
struct RegionRanking: Sendable {
  let user: ImageUser
  let region: RegionQuery
  let encoder: UInt64

  /// Pictures without patch tokens come last.
  func sorted(_ pictures: [Match], _ header: QueryImagesHeader, _ context: CallContext) async throws
    -> [Match]
  {
    let objects = Set(pictures.filter { $0.embeddingDistance != nil }.map(\.object.bytes))
    let request = FetchRegionsRequest(
      objectIDs: Array(objects), maximumAgeMilliseconds: header.maximumAgeMilliseconds)
    let wanted = Set(pictures.map(Place.init))
    let (sealed, keys) = try await user.reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { master in
      let call = try await master.open(
        MasterCloudMethods.fetchRegions, CallOptions(within: context))
      try await call.sendLast(request)
      var sealed: [Place: DescribedRegions] = [:]
      var keys: [[UInt8]: ObjectRecord] = [:]
      while let message = try await call.receiveMessage() {
        for regions in message.regions
        where regions.sealedRegions.count == SealedDescriptor.Part.regions.sealedBytes {
          if wanted.contains(Place(regions)) { sealed[Place(regions)] = regions }
        }
        for record in message.keys
        where objects.contains(record.objectID) && record.encodedByteCount <= RowLimits.sealedBytes
        {
          keys[record.objectID] = record
        }
      }
      return (sealed, keys)
    }
    let ring = await user.keys.ring(opening: Array(keys.values))
    return try await compute {
      let ciphers = keys.compactMapValues { try? PictureCipher(keysOf: $0, ring: ring) }
      var compared: [(Match, PatchCells)] = []
      var others: [Match] = []
      for match in pictures {
        let text = sealed[Place(match)].flatMap {
          $0.encoder == encoder ? ciphers[$0.objectID]?.regions($0) : nil
        }
        if let cells = text.flatMap(PatchCells.init(bytes:)) {
          compared.append((match, cells))
        } else {
          others.append(match)
        }
      }
      return region.sorted(compared) + others
    }
  }

  private struct Place: Hashable {
    let object: [UInt8]
    let picture: PictureIndex

    init(_ match: Match) {
      object = match.object.bytes
      picture = PictureIndex(file: UInt32(match.file), frame: match.frame)
    }

    init(_ regions: DescribedRegions) {
      object = regions.objectID
      picture = PictureIndex(file: regions.file, frame: regions.frame)
    }
  }
}
