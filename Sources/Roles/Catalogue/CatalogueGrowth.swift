import Base
import Messages
import SQLite

/// When some files of the own site were stored, with their modality and their size.
package struct StoredFiles: Sendable {
  package let storedAt: Timestamp
  package let modality: String
  package let count: UInt64
  package let bytes: UInt64
}

extension CatalogueIndex {
  /// Returns the files of the own site's next objects, and the row of the last one.
  package func storedFiles(after row: Int64, limit: Int) throws -> (
    files: [StoredFiles], last: Int64
  ) {
    var last = row
    let files = try committed().engine.all(
      "SELECT \(CatalogueObject.columns), bytes, rowid FROM objects WHERE rowid > ? AND own = 1"
        + " ORDER BY rowid LIMIT \(limit)", [.integer(row)]
    ) { found in
      last = found.integer(7)
      let object = CatalogueObject(found)
      return StoredFiles(
        storedAt: Timestamp(milliseconds: object?.common.storedAtMilliseconds ?? 0),
        modality: object?.common.metadata?.dicom?.modality ?? "",
        count: UInt64(object?.visibleFiles ?? 0), bytes: UInt64(clamping: found.integer(6)))
    }
    return (files, last)
  }
}
