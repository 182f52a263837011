import Messages
import RPC
import SQLite

/// A part of the replicated state, with the rules for changing it. Each part reaches the others
/// through these properties.
package protocol StateTable {
  var database: Database { get }
}

extension StateTable {
  package var erasureTable: ErasureTable { ErasureTable(database: database) }
  package var imageTable: ImageTable { ImageTable(database: database) }
  package var keyTable: KeyTable { KeyTable(database: database) }
  var moveTable: MoveTable { MoveTable(database: database) }
  package var ownerTable: OwnerTable { OwnerTable(database: database) }
  package var packTable: PackTable { PackTable(database: database) }
  var placementTable: PlacementTable { PlacementTable(database: database) }
  package var records: RecordCommands { RecordCommands(database: database) }
  package var slaveTable: SlaveTable { SlaveTable(database: database) }
  package var supersededTable: SupersededTable { SupersededTable(database: database) }
  package var tokenTable: TokenTable { TokenTable(database: database) }
  var uploadTable: UploadTable { UploadTable(database: database) }

  package func appliedIndex() throws(DatabaseError) -> UInt64 {
    UInt64(try database.meta("applied_index"))
  }
}

/// The result of an entry.
struct Applied {
  /// Nil for entries of the consensus itself.
  var outcome: LogOutcome?
  /// At most one for each image.
  var changes: [ImageEvent] = []
  /// The id of the image that the change has removed, or empty.
  var replaced: [UInt8] = []
  /// What the entry has deleted for good.
  var erased: AuditEvent?
}

/// A change of the stored images.
enum ImageEvent {
  case stored(ObjectRecord)
  case resealed(ObjectRecord)
  case deleted([UInt8])

  var objectID: [UInt8] {
    switch self {
    case .stored(let record), .resealed(let record): record.objectID
    case .deleted(let id): id
    }
  }
}
