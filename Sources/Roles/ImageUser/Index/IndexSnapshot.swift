import Base
import Catalogue

/// The state of the index for one search.
struct IndexSnapshot: Sendable {
  var index: CatalogueIndex
  var files: Int
  /// Whether the index can be searched: false during the initial fill or a database outage.
  var isComplete: Bool
  /// Number of stored files according to the masters, except those without a picture.
  var storedFiles: UInt64
  var unreadablePictures: UInt64
  var filesToRecode: Int
  var filesToEmbed: Int
  /// The reason why the last update failed, or empty if it succeeded.
  var problem = ""
  /// The time at which the index last had all changes, or nil if that is unknown.
  var asOf: Timestamp?
}
