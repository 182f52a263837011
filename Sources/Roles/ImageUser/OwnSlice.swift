import Base
import Catalogue
import Enrollment
import Messages
import RPC

/// Finds the query's own file in a pack. A ranking knows only key slices, so it has a neighbour.
struct OwnSlice {
  let query: Query
  let view: CatalogueView

  /// Replaces the first candidate if that is another slice of the pack that has the query.
  func replaceNeighbour(in ranking: inout Ranking) async throws {
    guard !query.digest.isEmpty, let own = query.tags.dicom, let first = ranking.candidates.first,
      let pack = first.place?.pack, let neighbour = try await view.index.slice(first.image)?.file,
      Identity.site(of: neighbour.owner) == view.user.site, let other = neighbour.tags?.dicom,
      other.seriesUid == own.seriesUid,
      // Echoes can share their instance numbers.
      other.instanceNumber != own.instanceNumber || first.likeness != .samePicture
    else { return }
    // If the pack cannot be read now, the neighbour is still a good result.
    let files = try? await view.user.listing.files(
      ofPack: pack.bytes, maximumAgeMilliseconds: view.maximumAgeMilliseconds, view.context)
    guard let id = FileID(files?.first { $0.tags?.fileDigest == query.digest }?.fileID ?? []),
      let slice = try? await view.slice(id)
    else { return }
    ranking.candidates[0] = Ranking.Candidate(
      image: id, slice: slice, likeness: .samePicture, percent: 100, isCopy: true)
  }
}
