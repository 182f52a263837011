import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages

/// Keeps the checks of pixels and the decisions of the review in line with each change, so that no
/// file leaves before the gate has decided about it.
struct PixelRule: CommitRule {
  /// New files outdate the check of their series, unless they are synthetic.
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  {
    file.isSynthetic ? [] : [RowName.check(series).id]
  }

  func add(_ files: [PreparedFile], to series: SeriesID, replacing replaced: Int, in draft: Draft) {
    if files.allSatisfy(\.metadata.isSynthetic) { return }
    draft.outdateCheck(of: series)
    // The job must not mark the series between this lookup and this commit.
    draft.depend(on: .check(series))
  }

  func refresh(_ series: SeriesID, in draft: Draft) async throws {
    try await draft.updatePixelChecks(of: series)
  }

  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    // An upload neither decides nor restores.
    guard record == nil else { return }
    if [.review, .undo].contains(action) { try await draft.followDecisions() }
    draft.holdRestoredFiles()
  }

  func conclude(_ draft: Draft) async throws {
    try await ReviewJob(owner: draft.owner).complete(draft.pendingReviewWork)
  }
}
