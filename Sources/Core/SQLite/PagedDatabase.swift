import CSQLite

/// Storage for the pages of an SQLite database. Pages have ``Database/memoryPageBytes`` bytes, and
/// are numbered from 0.
package protocol PageStore {
  func read(page number: Int) throws -> [UInt8]
  func write(_ bytes: [UInt8], page number: Int) throws
}

/// An SQLite database whose pages are in a ``PageStore``. A commit writes only the changed pages,
/// without bytes of deleted rows. It has no journal, so an interrupted commit destroys it.
package final class PagedDatabase {
  /// The connection, which works only as long as this object exists.
  package let database: Database
  private let pages: Pages

  /// The last error of the store.
  var failure: (any Error)? { pages.failure }

  /// Opens a database of `count` pages, or creates one if that is 0.
  package init(in store: any PageStore, pages count: Int) throws {
    pages = Pages(store)
    let file = sfm_sqlite_pages(
      context: Unmanaged.passUnretained(pages).toOpaque(),
      transfer: { context, writes, bytes, count, offset in
        Unmanaged<Pages>.fromOpaque(context).takeUnretainedValue().transfer(
          UnsafeMutableRawBufferPointer(start: bytes, count: Int(count)), at: Int(offset),
          writes: writes != 0)
      }, size: Int64(count * Database.memoryPageBytes))
    database = try Database(name: "/pages", vfs: sfm_sqlite_pages_vfs(file))
    do { try database.execute(Database.memorySettings) } catch { throw pages.failure ?? error }
  }

  deinit { database.close() }
}

/// Answers SQLite's reads and writes from a ``PageStore``.
private final class Pages {
  private let store: any PageStore
  private(set) var failure: (any Error)?

  init(_ store: any PageStore) { self.store = store }

  func transfer(_ bytes: UnsafeMutableRawBufferPointer, at offset: Int, writes: Bool)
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
