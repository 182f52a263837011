import Enrollment
import Messages
import RPC
import SQLite

/// Erasures of records, and the officers' orders that permitted them.
///
/// Applying must be deterministic, so the signature of an order and the age of a removal are
/// checked before a command enters a master's log.
package struct ErasureTable: StateTable {
  package let database: Database

  private static func value(_ order: ErasureOrder) -> DatabaseValue {
    .integer(Int64(bitPattern: order.number))
  }

  func apply(_ erase: EraseFiles) throws -> Applied {
    var applied = Applied(outcome: LogOutcome())
    // A restored key store may have given the number to another order since.
    if let order = erase.order, let done = try self.order(order.number),
      erase.completesOrder || done == order
    {
      return applied
    }
    let copies = try copies(erasedBy: erase)
    let byObject = Dictionary(grouping: copies, by: \.objectID)
    applied.changed = Set(byObject.keys)
    for entry in try applied.changed.inOrder.compactMap(objectTable.entry) {
      let files = byObject[entry.id, default: []].map(\.file)
      if let order = erase.order { try note(files, of: entry, by: order) }
      try fileTable.forget(files, of: entry, isOrdered: erase.order != nil)
    }
    if let order = erase.order, erase.completesOrder {
      try database.query(
        "INSERT INTO orders VALUES (?, ?)", [Self.value(order), .blob(order.encoded())])
      if order.wholeSite {
        try objectTable.refresh(applied.changed)
        try rowTable(of: order.site).dropAll()
      }
    }
    if copies.isEmpty { return applied }
    applied.erased = AuditEvent(
      action: "erased", files: Set(copies.map(\.file.fileID)).inOrder,
      detail: erase.order.map { "order \($0.number) of \($0.signers)" }
        ?? "the removal can no longer be undone")
    return applied
  }

  private func copies(erasedBy erase: EraseFiles) throws -> [FileTable.Copy] {
    var copies = try Set(erase.fileIDs).inOrder.flatMap(fileTable.copies(of:))
    guard let order = erase.order else {
      return copies.filter {
        $0.file.isKept && !$0.file.isVisible
          && $0.file.removedAtMilliseconds <= erase.removedUntilMilliseconds
      }
    }
    for entry in try Set(erase.objectIDs).inOrder.compactMap(objectTable.entry)
    where order.wholeSite {
      copies += try fileTable.files(of: entry).map {
        FileTable.Copy(objectID: entry.id, site: entry.site, file: $0)
      }
    }
    // An order also reaches a file that has expired, because its bytes remain.
    copies.removeAll { $0.file.erased || !order.covers($0.file.fileID, of: $0.site) }
    if erase.completesOrder || order.wholeSite { return copies }
    // An order that a slave has kept is old, and the file may have been stored again since.
    return try copies.filter {
      try objectTable.entry($0.objectID)?.storedAtMilliseconds ?? 0 <= order.orderedAtMilliseconds
    }
  }

  /// The files that the order covers, and has not erased in this state.
  package func files(awaiting order: ErasureOrder) throws -> [[UInt8]] {
    Set(try copies(erasedBy: EraseFiles(fileIDs: order.fileIDs, order: order)).map(\.file.fileID))
      .inOrder
  }

  private func note(_ files: [ObjectFile], of entry: ObjectEntry, by order: ErasureOrder) throws {
    for file in files {
      try database.query(
        "INSERT OR IGNORE INTO erasures VALUES (?, ?, ?)",
        [Self.value(order), .blob(entry.id), .blob(file.fileID)])
      try exclusionTable.keepTombstones(of: file, at: entry.site)
    }
  }

  package func isComplete(_ order: ErasureOrder) throws(DatabaseError) -> Bool {
    try database.hasRow("orders WHERE number = ?", [Self.value(order)])
  }

  /// The numbers of the complete orders, the newest first.
  package func numbers(limit: Int = .max) throws(DatabaseError) -> [UInt64] {
    try database.all(
      "SELECT number FROM orders ORDER BY number DESC LIMIT ?", [.integer(Int64(limit))]
    ) { UInt64(bitPattern: $0.integer(0)) }
  }

  package func order(_ number: UInt64) throws(DatabaseError) -> ErasureOrder? {
    try database.first(
      "SELECT body FROM orders WHERE number = ?", [.integer(Int64(bitPattern: number))]
    ) { try? ErasureOrder(decoding: $0.blob(0)) } ?? nil
  }

  /// The next objects of which an order has erased something.
  package func objectIDs(of order: ErasureOrder, after id: [UInt8], limit: Int)
    throws(DatabaseError) -> [[UInt8]]
  {
    try database.all(
      """
      SELECT DISTINCT object_id FROM erasures WHERE number = ? AND object_id > ?
      ORDER BY object_id LIMIT ?
      """, [Self.value(order), .blob(id), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  /// What an order has erased.
  package func outcome(of order: ErasureOrder) throws(DatabaseError) -> ErasureOutcome {
    var unknown = Set(order.fileIDs)
    try database.scan(
      "SELECT file_id FROM erasures WHERE number = ?", [Self.value(order)]
    ) { row in
      unknown.remove(row.blob(0))
      return !unknown.isEmpty
    }
    let count = try database.first(
      "SELECT count(DISTINCT file_id) FROM erasures WHERE number = ?", [Self.value(order)]
    ) { UInt64($0.integer(0)) }
    return ErasureOutcome(
      number: order.number, erasedFiles: count ?? 0,
      unknownIDs: order.fileIDs.filter(unknown.contains))
  }
}
