import Enrollment
import Keys
import Messages
import SQLite

/// A position in the history of changes.
package struct ChangeMark: Equatable, Sendable {
  /// The log index of a change; 0 before the first one.
  package var index: UInt64 = 0
  /// The first 8 bytes of the hash of all entries up to this index. Another cluster has a different
  /// hash, and so has a master that was restored from a backup.
  var history: [UInt8] = []
}

/// What a reader of changes receives next.
package enum ChangeCursor: Equatable, Sendable {
  /// All images with a larger id, in the order of ids, then the changes since the mark.
  case images(after: [UInt8], since: ChangeMark)
  /// The changes after the mark, up to this log index.
  case changes(since: ChangeMark, through: UInt64)

  /// The cursor in the form that its reader stores.
  package var position: ChangePosition {
    switch self {
    case .images(let id, let mark):
      ChangePosition(index: mark.index, history: mark.history, listedThrough: id)
    case .changes(let mark, _): ChangePosition(index: mark.index, history: mark.history)
    }
  }
}

package struct ChangePage: Sendable {
  package struct Item: Sendable {
    package var objectID: [UInt8]
    /// An encoded `ObjectRecord` without regions and remainder, or nil if the image was deleted.
    package var record: [UInt8]?
  }

  package var items: [Item] = []
  package var next: ChangeCursor
  /// Whether the reader now has everything that was committed when it began.
  package var isLast = false
  /// Whether the page is part of a list of all images.
  package var isListing = false
  /// How many images each collection has now.
  package var images: [CollectionName: UInt64] = [:]
}

/// The history of stored and deleted images, for readers that keep a copy.
package struct ChangeLog: StateTable {
  package let database: Database
  package let keptChanges: Int

  /// Bounds how long a page blocks the state. A page exceeds it by at most one record, or by the
  /// rest of an entry that changes many images.
  package static let pageBytes = 256 << 10
  private static let pageRows = 4096

  /// Adds a change and deletes the oldest one beyond ``keptChanges``. All masters do so at the same
  /// entry.
  func keep(_ change: ImageEvent, replacing replaced: [UInt8], at mark: ChangeMark)
    throws(DatabaseError)
  {
    let index = DatabaseValue.integer(Int64(mark.index))
    try database.query(
      "INSERT INTO changes VALUES (?, ?, ?, ?)",
      [index, .blob(change.objectID), .blob(mark.history), .blob(replaced)])
    try database.query(
      "UPDATE epochs SET changed = ? WHERE object_id = ?", [index, .blob(change.objectID)])
    if try database.meta("changes") < keptChanges {
      try database.addToMeta("changes", 1)
    } else {
      // Part of the oldest entry may stay. Its readers need only later ones.
      try database.query(
        """
        DELETE FROM changes WHERE (log_index, object_id) =
          (SELECT log_index, object_id FROM changes ORDER BY log_index, object_id LIMIT 1)
        """)
    }
  }

  func lastChange() throws(DatabaseError) -> ChangeMark {
    var mark = ChangeMark()
    try database.query(
      "SELECT log_index, history FROM changes ORDER BY log_index DESC LIMIT 1"
    ) { (row) throws(DatabaseError) in
      mark = ChangeMark(index: UInt64(row.integer(0)), history: row.blob(1))
    }
    return mark
  }

  /// Whether the mark belongs to this history and all changes after it are still stored.
  package func continues(_ mark: ChangeMark) throws(DatabaseError) -> Bool {
    if mark == ChangeMark() { return try database.meta("changes") < keptChanges }
    guard let index = Int64(exactly: mark.index) else { return false }
    var isKnown = false
    try database.query("SELECT history FROM changes WHERE log_index = ? LIMIT 1", [.integer(index)])
    {
      (row) throws(DatabaseError) in isKnown = row.blob(0) == mark.history
    }
    return isKnown
  }

  /// Returns the page at the cursor, or nil if the changes after it are no longer stored.
  func changePage(at cursor: ChangeCursor) throws(DatabaseError) -> ChangePage? {
    var page: ChangePage
    switch cursor {
    case .images(let id, let mark):
      guard try continues(mark) else { return nil }
      page = try imagePage(after: id, since: mark)
      page.isListing = true
    case .changes(let mark, let last):
      guard try continues(mark) else { return nil }
      page = try changePage(since: mark, through: last)
    }
    page.images = try imageTable.imageCounts()
    return page
  }

  private func imagePage(
    after id: [UInt8], since mark: ChangeMark
  ) throws(DatabaseError) -> ChangePage {
    var items: [ChangePage.Item] = []
    var bytes = 0
    try database.scan(
      """
      SELECT object_id, i.record, p.record FROM pictures p CROSS JOIN images i USING (object_id)
      WHERE p.object_id > ? AND removed_at = 0 ORDER BY p.object_id
      """, [.blob(id)]
    ) { (row) throws(DatabaseError) in
      items.append(ChangePage.Item(objectID: row.blob(0), record: row.blob(1) + row.blob(2)))
      bytes += row.byteCount(0) + row.byteCount(1) + row.byteCount(2)
      return bytes < Self.pageBytes
    }
    if bytes >= Self.pageBytes, let last = items.last {
      return ChangePage(items: items, next: .images(after: last.objectID, since: mark))
    }
    // Send the changes that happened during the listing, but only up to here. Otherwise a fast
    // writer would keep the reader busy forever.
    let end = try lastChange().index
    return ChangePage(
      items: items, next: .changes(since: mark, through: end), isLast: mark.index >= end)
  }

  private func changePage(
    since mark: ChangeMark, through last: UInt64
  ) throws(DatabaseError) -> ChangePage {
    var reached = mark
    var items: [ChangePage.Item] = []
    var (bytes, rows) = (0, 0)
    var isCut = false
    // Send an image only at its last change. If that is after `last`, send it at every change,
    // because this reader will not get there. CROSS JOIN prevents SQLite from starting with
    // `epochs`.
    try database.scan(
      """
      SELECT c.log_index, c.history, c.object_id, e.changed = c.log_index OR e.changed > ?2,
        p.object_id IS NULL, p.record, c.replaced,
        (SELECT record FROM images WHERE object_id = p.object_id)
      FROM changes c CROSS JOIN epochs e ON e.object_id = c.object_id
      LEFT JOIN pictures p ON p.object_id = c.object_id AND p.removed_at = 0
      WHERE c.log_index > ?1 AND c.log_index <= ?2 ORDER BY c.log_index
      """, [.integer(Int64(clamping: mark.index)), .integer(Int64(clamping: last))]
    ) { (row) throws(DatabaseError) in
      // A position names an entry, so a page has all changes of its last one.
      let index = UInt64(row.integer(0))
      isCut = index > reached.index && (bytes >= Self.pageBytes || rows >= Self.pageRows)
      if isCut { return false }
      reached = ChangeMark(index: index, history: row.blob(1))
      rows += 1
      if row.byteCount(6) > 0 {
        items.append(ChangePage.Item(objectID: row.blob(6), record: nil))
        bytes += row.byteCount(6)
      }
      if row.integer(3) != 0 {
        let isDeleted = row.integer(4) != 0
        items.append(
          ChangePage.Item(
            objectID: row.blob(2), record: isDeleted ? nil : row.blob(7) + row.blob(5))
        )
        bytes += row.byteCount(2) + row.byteCount(5) + row.byteCount(7)
      }
      return true
    }
    return ChangePage(
      items: items, next: .changes(since: reached, through: last),
      isLast: !isCut)
  }
}
