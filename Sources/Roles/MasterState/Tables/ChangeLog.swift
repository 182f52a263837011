import Base
import Enrollment
import Keys
import Messages
import SQLite

/// A position in the masters' history of changes to objects: the index of a log entry, and a hash
/// that tells this log from that of another or a restored cluster.
package struct ChangeMark: Equatable, Sendable {
  /// The index of the log entry that made the change, or 0 before the first change.
  package var index: UInt64 = 0
  /// The first 8 bytes of the hash of all entries up to this index. Another cluster has a different
  /// hash, and so has a restored master.
  var history: [UInt8] = []
}

/// The position of a client in the stream of changed objects, with which it keeps its copy of the
/// records up to date. The position says whether the client next receives a part of the initial
/// list of all objects, or the changes after that list.
package enum ChangeCursor: Equatable, Sendable {
  /// A client that copies the masters' records next receives the objects with an id above `after`,
  /// in the order of ids, and then the changes after the position `since`. If `after` is nil, the
  /// list begins with the first object.
  case objects(after: ObjectID?, since: ChangeMark)
  /// A client that copies the masters' records next receives the changes of objects after the
  /// position `since`, up to the log index `through`.
  case changes(since: ChangeMark, through: UInt64)

  /// This position in the stream of changed objects as a protobuf message, which a client stores
  /// and sends back to continue.
  package var position: ChangePosition {
    switch self {
    case .objects(let id, let mark):
      ChangePosition(index: mark.index, history: mark.history, listedThrough: id?.bytes ?? [])
    case .changes(let mark, _): ChangePosition(index: mark.index, history: mark.history)
    }
  }
}

/// One page of the stream of changed objects, with the cursor for the next page.
package struct ChangePage: Sendable {
  /// The ids of the objects whose present state a client gets with this page of the stream of
  /// changed objects.
  package var objectIDs: [ObjectID] = []
  package var next: ChangeCursor
  /// Whether this is the last page of the stream of changed objects: with it the client has all
  /// changes that were committed when it began to read.
  package var isLast = false
  /// Whether this page belongs to the list of all objects with which a client begins its copy of
  /// the masters' records. Otherwise the page has later changes.
  package var isListing = false
  /// The number of files in each collection now, without removed files.
  package var files: [CollectionName: UInt64] = [:]
}

/// The table of recently changed objects, from which clients update their copies of the records.
package struct ChangeLog: StateTable {
  package let database: Database
  package let keptChanges: Int

  /// The number of changes in a page. It bounds how long a page blocks the state. A page may exceed
  /// it by the remaining changes of its last log entry.
  private static let pageRows = 500

  /// Adds a change and deletes the oldest one beyond ``keptChanges``. All masters do so at the same
  /// entry.
  ///
  /// - Parameter id: The changed object, or nil for the mark with which a restored state begins.
  func keep(_ id: ObjectID?, at mark: ChangeMark) throws(DatabaseError) {
    let object = DatabaseValue.blob(id?.bytes ?? [])
    let index = DatabaseValue.integer(Int64(mark.index))
    try database.query(
      "INSERT INTO changes VALUES (?, ?, ?)",
      [index, object, .blob(mark.history)])
    try database.query(
      "UPDATE epochs SET changed = ? WHERE object_id = ?", [index, object])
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

  /// Returns whether a client can continue the stream of changed objects from this position: the
  /// position comes from this state's log entries, and all changes after it are still stored.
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

  /// Returns the ids of the objects that have changed since `position`, and the present position in
  /// the history of changes. The ids are nil if `position` is nil, if the changes since then are no
  /// longer stored, or if they exceed one page of about 500 changes.
  package func changedObjects(after position: ChangePosition?) throws(DatabaseError) -> (
    ids: [ObjectID]?, position: ChangePosition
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
    after id: ObjectID?, since mark: ChangeMark
  ) throws(DatabaseError) -> ChangePage {
    let ids = try objectTable.ids(after: id, limit: Self.pageRows)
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
    var ids: [ObjectID] = []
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
      if row.integer(3) != 0, let id = ObjectID(row.blob(2)) { ids.append(id) }
      return true
    }
    return ChangePage(
      objectIDs: ids, next: .changes(since: reached, through: last),
      isLast: !isCut)
  }
}
