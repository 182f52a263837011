import Base
import Messages
import RPC
import SQLite

/// A part of the masters' replicated state, with the rules for changing it. Each part reaches the
/// others through the properties in this protocol's extension.
package protocol StateTable {
  var database: Database { get }
}

extension StateTable {
  package var erasureTable: ErasureTable { ErasureTable(database: database) }
  package var objectTable: ObjectTable { ObjectTable(database: database) }
  package var keyTable: KeyTable { KeyTable(database: database) }
  var moveTable: MoveTable { MoveTable(database: database) }
  package var siteTable: SiteTable { SiteTable(database: database) }
  package var fileTable: FileTable { FileTable(database: database) }
  package var replacedFiles: ReplacedFiles { ReplacedFiles(database: database) }
  package var fileIndex: FileIndex { FileIndex(database: database) }
  package var featureTable: FeatureTable { FeatureTable(database: database) }
  var placementTable: PlacementTable { PlacementTable(database: database) }
  package var pictureTable: PictureTable { PictureTable(database: database) }
  package var slaveTable: SlaveTable { SlaveTable(database: database) }
  package var rowHistory: RowHistory { RowHistory(database: database) }
  package var exclusionTable: ExclusionTable { ExclusionTable(database: database) }
  package var auditTable: AuditTable { AuditTable(database: database) }
  package var blockTable: BlockTable { BlockTable(database: database) }
  package var checkpoints: Checkpoints { Checkpoints(database: database) }
  package var rewrites: RewriteCandidates { RewriteCandidates(database: database) }
  package var uploadTable: UploadTable { UploadTable(database: database) }

  package func rowTable(of site: String) -> RowTable { RowTable(database: database, site: site) }
  package func nameTable(of site: String) -> NameTable { NameTable(database: database, site: site) }

  package func erasedNames(of site: String) -> ErasedNames {
    ErasedNames(database: database, site: site)
  }

  package func typedRowIndex(of site: String) -> TypedRowIndex {
    TypedRowIndex(database: database, site: site)
  }

  package func reader(for audience: Audience) -> RecordReader {
    RecordReader(database: database, audience: audience)
  }

  package func appliedIndex() throws(DatabaseError) -> UInt64 {
    UInt64(try database.meta("applied_index"))
  }
}

/// The result of applying one command.
struct Applied {
  /// The answer to the command.
  var outcome: LogOutcome?
  /// The objects whose files, pictures or rows have changed.
  var changed: Set<ObjectID> = []
  /// The id of an object whose encrypted threshold or placement has changed. Its site must check
  /// again that it can read the object.
  var reshared: ObjectID?
  /// The audit event for the files that the command has deleted for good.
  var erased: AuditEvent?
}

extension Sequence<[UInt8]> {
  /// The ids sorted by their bytes. This order is the same on all masters.
  package var inOrder: [[UInt8]] { sorted { $0.lexicographicallyPrecedes($1) } }
}
