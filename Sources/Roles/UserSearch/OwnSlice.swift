import Base
import Catalogue
import Enrollment
import Messages
import RPC
import UserCore

/// Finds the query's own file in an object. A ranking knows only key slices, so it may have a
/// neighbouring slice instead.
struct OwnSlice {
  let query: Query
  let view: CatalogueView

  /// Replaces the first candidate if that is another slice of the object that has the query.
  func replaceNeighbour(in ranking: inout Ranking) async {
    guard !query.digest.isEmpty, let own = query.metadata.dicom,
      let first = ranking.candidates.first,
      first.file.isPartial, first.file.entry.site == view.access.site,
      let other = first.file.entry.metadata?.dicom,
      other.seriesUid == own.seriesUid,
      // Echoes can share their instance numbers.
      other.instanceNumber != own.instanceNumber || first.likeness != .samePicture
    else { return }
    // If the object cannot be read now, the neighbour is still a good result.
    let files = try? await view.admittedDescriptions(in: first.file.object)
    guard let id = FileID(files?.first { $0.metadata?.fileDigest == query.digest }?.fileID ?? []),
      let file = try? await view.file(id)
    else { return }
    ranking.candidates[0] = Ranking.Candidate(
      ownFile: file, replacing: first)
  }
}
