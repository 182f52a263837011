import Base
import Messages
import SQLite

/// The kept files whose removal has left as many others in their place (docs/design/security.md).
///
/// No command reads this table, and the journal does not have it. So it may differ between masters.
/// A file that an older program has removed, or that a restore has brought, counts as only removed.
package struct ReplacedFiles: StateTable {
  package let database: Database

  /// The triggers also run in older programs, so no entry outlasts its removal.
  static let schema = """
    CREATE TABLE replaced_files (
      object INTEGER NOT NULL, number INTEGER NOT NULL, PRIMARY KEY (object, number)
    ) WITHOUT ROWID;
    CREATE TRIGGER replaced_file_added AFTER INSERT ON replaced_files BEGIN
      INSERT INTO meta VALUES ('replaced_files', 1)
      ON CONFLICT (key) DO UPDATE SET value = value + 1;
    END;
    CREATE TRIGGER replaced_file_dropped AFTER DELETE ON replaced_files BEGIN
      UPDATE meta SET value = value - 1 WHERE key = 'replaced_files';
    END;
    CREATE TRIGGER removal_dropped AFTER DELETE ON removals BEGIN
      DELETE FROM replaced_files WHERE object = old.object AND number = old.number;
    END;
    CREATE TRIGGER removal_final AFTER UPDATE OF gone ON removals WHEN new.gone BEGIN
      DELETE FROM replaced_files WHERE object = old.object AND number = old.number;
    END;
    """

  package func count() throws(DatabaseError) -> UInt64 {
    UInt64(clamping: try database.meta("replaced_files"))
  }

  /// Whether the object has a replaced file; with a number, whether that file is one.
  func contains(_ number: UInt32? = nil, of entry: ObjectEntry) throws(DatabaseError) -> Bool {
    try database.hasRow(
      "replaced_files WHERE object = ? AND number BETWEEN ? AND ?",
      [.integer(entry.number), .number(number ?? 0), .number(number ?? UInt32.max)])
  }

  /// Notes that a file is replaced. It must be removed and kept.
  func add(_ number: UInt32, of id: ObjectID) throws(DatabaseError) {
    try database.query(
      "INSERT OR IGNORE INTO replaced_files SELECT number, ? FROM objects WHERE object_id = ?",
      [.number(number), .id(id)])
  }
}
