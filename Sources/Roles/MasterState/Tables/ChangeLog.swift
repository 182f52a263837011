import Enrollment
import Keys
import Messages
import SQLite

/// A position in the history of changes.
package struct ChangeMark: Equatable, Sendable {
  /// The log index of a change; 0 before the first one.
  package var index: UInt64 = 0
  /// The first 8 bytes of the hash of all entries up to this index. Another cluster has a different
  /// hash, and so has a restored master.
  var history: [UInt8] = []
}

/// What a reader of changes receives next.
package enum ChangeCursor: Equatable, Sendable {
  /// All objects with a larger id, in the order of ids, then the changes since the mark.
  case objects(after: [UInt8], since: ChangeMark)
  /// The changes after the mark, up to this log index.
  case changes(since: ChangeMark, through: UInt64)

  /// The cursor in the form that its reader stores.
  package var position: ChangePosition {
    switch self {
    case .objects(let id, let mark):
      ChangePosition(index: mark.index, history: mark.history, listedThrough: id)
    case .changes(let mark, _): ChangePosition(index: mark.index, history: mark.history)
    }
  }
}

package struct ChangePage: Sendable {
  /// The reader gets the present state of these objects.
  package var objectIDs: [[UInt8]] = []
  package var next: ChangeCursor
  /// Whether the reader now has everything that was committed when it began.
  package var isLast = false
  /// Whether the page is part of a list of all objects.
  package var isListing = false
  /// How many files each collection has now.
  package var files: [CollectionName: UInt64] = [:]
}

/// The history of changed objects, for readers that keep a copy.
package struct ChangeLog: StateTable {
  package let database: Database
  package let keptChanges: Int

  /// Bounds how long a page blocks the state. A page exceeds it by the rest of its last entry.
  private static let pageRows = 500

  /// Adds a change and deletes the oldest one beyond ``keptChanges``. All masters do so at the same
  /// entry.
  func keep(_ id: [UInt8], at mark: ChangeMark)
    throws(DatabaseError)
  {
    let index = DatabaseValue.integer(Int64(mark.index))
    try database.query(
      "INSERT INTO changes VALUES (?, ?, ?)",
      [index, .blob(id), .blob(mark.history)])
    try database.query(
      "UPDATE epochs SET changed = ? WHERE object_id = ?", [index, .blob(id)])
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

  /// The present position, and the objects that have changed since another one. The ids are nil if
  /// they are unknown or more than a page.
  package func changedObjects(after position: ChangePosition?) throws(DatabaseError) -> (
    ids: [[UInt8]]?, position: ChangePosition
  ) {
    let last = try lastChange()
    let present = ChangePosition(index: last.index, history: last.history)
    let mark = position.map { ChangeMark(index: $0.index, history: $0.history) }
    if mark == last { return ([], present) }
    guard let mark, try continues(mark) else { return (nil, present) }
    let page = try changePage(since: mark, through: last.index)
    return (page.isLast && page.objectIDs.count <= Self.pageRows ? page.objectIDs : nil, present)
  }

  /// Returns the page at the cursor, or nil if the changes after it are no longer stored.
  func changePage(at cursor: ChangeCursor) throws(DatabaseError) -> ChangePage? {
    var page: ChangePage
    switch cursor {
    case .objects(let id, let mark):
      guard try continues(mark) else { return nil }
      page = try listingPage(after: id, since: mark)
      page.isListing = true
    case .changes(let mark, let last):
      guard try continues(mark) else { return nil }
      page = try changePage(since: mark, through: last)
    }
    page.files = try objectTable.fileCounts()
    return page
  }

  private func listingPage(
    after id: [UInt8], since mark: ChangeMark
  ) throws(DatabaseError) -> ChangePage {
    let ids = try database.all(
      "SELECT object_id FROM objects WHERE object_id > ? ORDER BY object_id LIMIT ?",
      [.blob(id), .number(Self.pageRows)]
    ) { $0.blob(0) }
    if ids.count == Self.pageRows, let last = ids.last {
      return ChangePage(objectIDs: ids, next: .objects(after: last, since: mark))
    }
    // Send the changes that happened during the listing, but only up to here. Otherwise a fast
    // writer would keep the reader busy forever.
    let end = try lastChange().index
    return ChangePage(
      objectIDs: ids, next: .changes(since: mark, through: end), isLast: mark.index >= end)
  }

  private func changePage(
    since mark: ChangeMark, through last: UInt64
  ) throws(DatabaseError) -> ChangePage {
    var reached = mark
    var ids: [[UInt8]] = []
    var rows = 0
    var isCut = false
    // Send an object only at its last change. If that is after `last`, send it at every change,
    // because this reader will not get there. CROSS JOIN prevents SQLite from starting with
    // `epochs`. A new object comes before those that it replaces, so a reader never lacks a file.
    try database.scan(
      """
      SELECT c.log_index, c.history, c.object_id, e.changed = c.log_index OR e.changed > ?2
      FROM changes c CROSS JOIN epochs e ON e.object_id = c.object_id
      WHERE c.log_index > ?1 AND c.log_index <= ?2
      ORDER BY c.log_index, NOT EXISTS (SELECT 1 FROM objects o WHERE o.object_id = c.object_id)
      """, [.integer(Int64(clamping: mark.index)), .integer(Int64(clamping: last))]
    ) { (row) throws(DatabaseError) in
      // A position names an entry, so a page has all changes of its last one.
      let index = UInt64(row.integer(0))
      isCut = index > reached.index && rows >= Self.pageRows
      if isCut { return false }
      reached = ChangeMark(index: index, history: row.blob(1))
      rows += 1
      if row.integer(3) != 0 { ids.append(row.blob(2)) }
      return true
    }
    return ChangePage(
      objectIDs: ids, next: .changes(since: reached, through: last),
      isLast: !isCut)
  }
}
