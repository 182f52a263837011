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
  package var objectTable: ObjectTable { ObjectTable(database: database) }
  package var keyTable: KeyTable { KeyTable(database: database) }
  var moveTable: MoveTable { MoveTable(database: database) }
  package var siteTable: SiteTable { SiteTable(database: database) }
  package var fileTable: FileTable { FileTable(database: database) }
  package var fileIndex: FileIndex { FileIndex(database: database) }
  package var featureTable: FeatureTable { FeatureTable(database: database) }
  var placementTable: PlacementTable { PlacementTable(database: database) }
  package var pictureTable: PictureTable { PictureTable(database: database) }
  package var slaveTable: SlaveTable { SlaveTable(database: database) }
  package var rowHistory: RowHistory { RowHistory(database: database) }
  package var exclusionTable: ExclusionTable { ExclusionTable(database: database) }
  package var blockTable: BlockTable { BlockTable(database: database) }
  package var checkpoints: Checkpoints { Checkpoints(database: database) }
  package var rewrites: RewriteCandidates { RewriteCandidates(database: database) }
  package var uploadTable: UploadTable { UploadTable(database: database) }

  package func rowTable(of site: String) -> RowTable { RowTable(database: database, site: site) }
  package func nameTable(of site: String) -> NameTable { NameTable(database: database, site: site) }

  package func reader(for audience: Audience) -> RecordReader {
    RecordReader(database: database, audience: audience)
  }

  package func appliedIndex() throws(DatabaseError) -> UInt64 {
    UInt64(try database.meta("applied_index"))
  }
}

/// The result of an entry.
struct Applied {
  /// Nil for entries of the consensus itself.
  var outcome: LogOutcome?
  /// The objects whose files, pictures or rows have changed.
  var changed: Set<[UInt8]> = []
  /// An object with another threshold or shadow. Its site must open it again.
  var reshared: [UInt8]?
  /// What the entry has deleted for good.
  var erased: AuditEvent?
}

extension Sequence<[UInt8]> {
  /// Ids in the order of their bytes, which is the same on all masters.
  package var inOrder: [[UInt8]] { sorted { $0.lexicographicallyPrecedes($1) } }
}
