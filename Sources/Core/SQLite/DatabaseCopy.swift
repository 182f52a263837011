import CSQLite

/// Copies an in-memory SQLite database to or from a ``PageStore``, with SQLite's backup API. The
/// stored pages contain no bytes of deleted rows.
///
/// The copy advances with each call of ``step()``. Until it is complete, the database must have no
/// open transaction, and may only be read.
package final class DatabaseCopy {
  private let memory: Database
  private var stored: PagedDatabase?
  private var backup: OpaquePointer?

  private static let pagesInStep: Int32 = 256

  /// Begins to save the database `memory` to `store`, or to load it from there.
  ///
  /// - Parameters:
  ///   - name: the name of the database in the connection `memory`.
  ///   - loadedPages: the ``pageCount`` of the saved copy to load, or nil to save one.
  package init(
    of memory: Database, named name: String = "main", in store: any PageStore,
    loadedPages: Int? = nil
  ) throws {
    self.memory = memory
    let stored = try PagedDatabase(in: store, pages: loadedPages ?? 0)
    self.stored = stored
    let target = loadedPages == nil ? stored.database : memory
    backup =
      loadedPages == nil
      ? sqlite3_backup_init(target.connection, "main", memory.connection, name)
      : sqlite3_backup_init(target.connection, name, stored.database.connection, "main")
    if backup == nil { throw target.failure("copy") }
  }

  deinit { close() }

  /// The number of pages of the copied database. It is valid after the first ``step()``.
  package private(set) var pageCount = 0

  /// Copies the next pages of the database. Returns false if the copy is complete.
  package func step() throws -> Bool {
    precondition(backup != nil, "the copy has ended")
    let code = sqlite3_backup_step(backup, Self.pagesInStep)
    pageCount = Int(sqlite3_backup_pagecount(backup))
    if code == SQLITE_OK { return true }
    let failure = stored?.failure
    close()
    if code == SQLITE_DONE { return false }
    throw failure
      ?? DatabaseError(
        code: code, description: "SQLite: copy: \(String(cString: sqlite3_errstr(code)))")
  }

  private func close() {
    sqlite3_backup_finish(backup.take())
    stored = nil
  }
}
