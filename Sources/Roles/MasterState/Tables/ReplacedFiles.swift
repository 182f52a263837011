import Base
import Messages
import SQLite

/// The kept files whose removal has left as many others in their place (docs/design/security.md).
///
/// No outcome depends on these tables, and the journal lacks them, so masters may differ in them.
/// A file that an older program has removed, or that a restore has brought, counts as only removed.
package struct ReplacedFiles: StateTable {
  package let database: Database

  /// The triggers also run in older programs, so no entry outlasts its removal.
  static let schema = """
    CREATE TABLE replaced_files (
      object INTEGER NOT NULL, number INTEGER NOT NULL, PRIMARY KEY (object, number)
    ) WITHOUT ROWID;
    CREATE TABLE replaced_count (files INTEGER NOT NULL);
    INSERT INTO replaced_count VALUES (0);
    CREATE TRIGGER replaced_file_added AFTER INSERT ON replaced_files BEGIN
      UPDATE replaced_count SET files = files + 1;
    END;
    CREATE TRIGGER replaced_file_dropped AFTER DELETE ON replaced_files BEGIN
      UPDATE replaced_count SET files = files - 1;
    END;
    CREATE TRIGGER removal_dropped AFTER DELETE ON removals BEGIN
      DELETE FROM replaced_files WHERE object = old.object AND number = old.number;
    END;
    CREATE TRIGGER removal_final AFTER UPDATE OF gone ON removals WHEN new.gone BEGIN
      DELETE FROM replaced_files WHERE object = old.object AND number = old.number;
    END;
    """

  package func count() throws(DatabaseError) -> UInt64 {
    try database.first("SELECT files FROM replaced_count", []) { UInt64(clamping: $0.integer(0)) }
      ?? 0
  }

  /// Whether the object has a replaced file; with a number, whether that file is one.
  func contains(_ number: UInt32? = nil, of id: ObjectID) throws(DatabaseError) -> Bool {
    try database.hasRow(
      """
      replaced_files WHERE object = (SELECT number FROM objects WHERE object_id = ?)
      AND number BETWEEN ? AND ?
      """, [.id(id), .number(number ?? 0), .number(number ?? UInt32.max)])
  }

  /// Notes that a file is replaced. It must be removed and kept.
  func add(_ number: UInt32, of id: ObjectID) throws(DatabaseError) {
    try database.query(
      "INSERT OR IGNORE INTO replaced_files SELECT number, ? FROM objects WHERE object_id = ?",
      [.number(number), .id(id)])
  }
}
