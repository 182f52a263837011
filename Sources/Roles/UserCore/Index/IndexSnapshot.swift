import Base
import Catalogue

/// The state of the index for one search.
package struct IndexState<Index: Sendable>: Sendable {
  package var index: Index
  package var files: Int
  /// Whether the index can be searched: false during the initial fill or a database outage.
  package var isComplete: Bool
  /// Number of stored files according to the masters, except those without a picture.
  package var storedFiles: UInt64
  package var unreadablePictures: UInt64
  package var filesToRecode: Int
  package var filesToEmbed: Int
  /// The reason why the last update failed, or empty if it succeeded.
  package var problem = ""
  /// The time at which the index last had all changes, or nil if that is unknown.
  package var asOf: Timestamp?

  var missingFiles: Int { max(0, Int(clamping: storedFiles) - files) }
}

typealias IndexSnapshot = IndexState<CatalogueIndex>
package typealias VisibleSnapshot = IndexState<VisibleIndex>

extension IndexState where Index == CatalogueIndex {
  func seen(through access: CaseAccess) -> VisibleSnapshot {
    VisibleSnapshot(
      index: VisibleIndex(index, access), files: files, isComplete: isComplete,
      storedFiles: storedFiles, unreadablePictures: unreadablePictures,
      filesToRecode: filesToRecode, filesToEmbed: filesToEmbed, problem: problem, asOf: asOf)
  }
}
