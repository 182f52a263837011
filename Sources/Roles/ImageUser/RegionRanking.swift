import Base
import ImageCipher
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
    let images = Set(pictures.filter { $0.embeddingDistance != nil }.map(\.image))
    let request = FetchRegionsRequest(
      fileIDs: images.map(\.bytes), maximumAgeMilliseconds: header.maximumAgeMilliseconds)
    let wanted = Set(pictures.map { Place(image: $0.image.bytes, frame: $0.frame) })
    let sealed = try await user.reads.ask(
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, within: context
    ) { master in
      let call = try await master.open(
        MasterCloudMethods.fetchRegions, CallOptions(within: context))
      try await call.sendLast(request)
      var sealed: [Place: DescribedRegions] = [:]
      while let message = try await call.receiveMessage() {
        for regions in message.regions
        where regions.sealedRegions.count == SealedDescriptor.Part.regions.sealedBytes {
          let place = Place(image: regions.fileID, frame: regions.frame)
          if wanted.contains(place) { sealed[place] = regions }
        }
      }
      return sealed
    }
    return try await compute {
      let opener = DescriptorOpener(user.keys.ring)
      var (compared, others): ([(Match, PatchCells)], [Match]) = ([], [])
      for match in pictures {
        let text = sealed[Place(image: match.image.bytes, frame: match.frame)].flatMap {
          try? opener.open(
            $0.sealedRegions, .regions,
            of: .init(fileID: match.image, frame: match.frame, encoder: encoder),
            owner: $0.owner, collection: $0.collection)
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
    let image: [UInt8]
    let frame: UInt32
  }
}
