import CSQLite

/// Storage for the pages of an SQLite database. Pages have ``Database/memoryPageBytes`` bytes, and
/// are numbered from 0.
package protocol PageStore {
  func read(page number: Int) throws -> [UInt8]
  func write(_ bytes: [UInt8], page number: Int) throws
}

/// Copies an in-memory SQLite database to or from a ``PageStore``, with SQLite's backup API. The
/// stored pages contain no bytes of deleted rows.
///
/// The copy advances with each call of ``step()``. Until it is complete, the database must have no
/// open transaction, and may only be read.
package final class DatabaseCopy {
  private let memory: Database
  private let store: any PageStore
  private var stored: Database?
  private var backup: OpaquePointer?
  private var failure: (any Error)?

  private static let pagesInStep: Int32 = 256

  /// Begins to save the database `memory` to `store`, or to load it from there.
  ///
  /// - Parameter loadedPages: the ``pageCount`` of the saved copy to load, or nil to save one.
  package init(of memory: Database, in store: any PageStore, loadedPages: Int? = nil) throws {
    self.memory = memory
    self.store = store
    let pages = sfm_sqlite_pages(
      context: Unmanaged.passUnretained(self).toOpaque(),
      transfer: { context, writes, bytes, count, offset in
        Unmanaged<DatabaseCopy>.fromOpaque(context).takeUnretainedValue().transfer(
          UnsafeMutableRawBufferPointer(start: bytes, count: Int(count)), at: Int(offset),
          writes: writes != 0)
      }, size: Int64((loadedPages ?? 0) * Database.memoryPageBytes))
    let stored = try Database(name: "/pages", vfs: sfm_sqlite_pages_vfs(pages))
    self.stored = stored
    if loadedPages == nil { try stored.execute(Database.memorySettings) }
    let source = loadedPages == nil ? memory : stored
    let target = loadedPages == nil ? stored : memory
    backup = sqlite3_backup_init(target.connection, "main", source.connection, "main")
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

  private func transfer(_ bytes: UnsafeMutableRawBufferPointer, at offset: Int, writes: Bool)
    -> Int32
  {
    let (number, start) = offset.quotientAndRemainder(dividingBy: Database.memoryPageBytes)
    do {
      var page = writes ? Array(bytes) : try store.read(page: number)
      guard page.count == Database.memoryPageBytes, start + bytes.count <= page.count else {
        return SQLITE_IOERR
      }
      if writes {
        sfm_sqlite_wipe_page(&page, Int32(page.count))
        try store.write(page, page: number)
      } else {
        page[start..<start + bytes.count].withUnsafeBytes { bytes.copyMemory(from: $0) }
      }
      return SQLITE_OK
    } catch {
      failure = error
      return SQLITE_IOERR
    }
  }
}
