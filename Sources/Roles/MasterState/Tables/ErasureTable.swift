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

  func apply(_ erase: EraseFiles) throws(DatabaseError) -> Applied {
    var applied = Applied(outcome: LogOutcome())
    // A restored key store may have given the number to another order since.
    if let order = erase.order, let done = try self.order(order.number),
      erase.completesOrder || done == order
    {
      return applied
    }
    var (erased, members): ([[UInt8]], [PackTable.Member]) = ([], [])
    for id in erase.objectIDs {
      let copies = try packTable.copies(of: id)
      for member in copies where try permits(erase, member) {
        members.append(member)
        erased.append(id)
      }
      // An order from a slave is about the copy in a pack, not about a later upload.
      if !copies.isEmpty, erase.order?.owner == "", !erase.completesOrder { continue }
      guard let row = try imageTable.row(id), try permits(erase, row.record) else { continue }
      erased += try row.record.isPack ? packTable.members(of: id).map(\.file.objectID) : [id]
      try records.discard(row)
      applied.changes.append(.deleted(id))
    }
    let packs = Dictionary(grouping: members, by: \.packID)
    for id in packs.keys.sorted(by: { $0.lexicographicallyPrecedes($1) })
    where try imageTable.owner(of: id) != nil {
      applied.changes += try packTable.forget(packs[id] ?? [], isOrdered: erase.order != nil)
    }
    if let order = erase.order, erase.completesOrder {
      try database.query(
        "INSERT INTO orders VALUES (?, ?)", [Self.value(order), .blob(order.encoded())])
    }
    guard !applied.changes.isEmpty else { return applied }
    applied.erased = AuditEvent(
      action: "erased", images: Set(erased).sorted { $0.lexicographicallyPrecedes($1) },
      detail: erase.order.map { "order \($0.number) of \($0.signers)" }
        ?? "the removal can no longer be undone")
    return applied
  }

  /// Whether the command may erase a whole image. Notes what an order erases.
  private func permits(_ erase: EraseFiles, _ record: ObjectRecord) throws(DatabaseError) -> Bool {
    guard let order = erase.order else {
      return record.isRemoved && record.removedAtMilliseconds <= erase.removedUntilMilliseconds
    }
    guard order.covers(record.objectID, of: record.owner) else { return false }
    let alone = ObjectFile(objectID: record.objectID, instanceToken: record.tokens?.instance ?? [])
    var isNew = false
    for file in try record.isPack ? packTable.members(of: record.objectID).map(\.file) : [alone]
    where try note(file, in: record.objectID, by: order) { isNew = true }
    return isNew
  }

  /// The same for a file of a pack. An order also reaches one that has expired, whose bytes remain.
  private func permits(_ erase: EraseFiles, _ member: PackTable.Member) throws(DatabaseError)
    -> Bool
  {
    let file = member.file
    guard let order = erase.order else {
      return !member.isGone && !file.isVisible
        && file.removedAtMilliseconds <= erase.removedUntilMilliseconds
    }
    // An order that a slave has kept is old, and the file may have been stored again since.
    guard try isCovered(member, by: order, checksTime: !erase.completesOrder) else { return false }
    return try note(file, in: member.packID, by: order)
  }

  private func isCovered(
    _ member: PackTable.Member, by order: ErasureOrder, checksTime: Bool = true
  )
    throws(DatabaseError) -> Bool
  {
    guard !member.file.erased, let pack = try imageTable.row(member.packID)?.record else {
      return false
    }
    return order.covers(member.file.objectID, of: pack.owner)
      && (!checksTime || pack.storedAtMilliseconds <= order.orderedAtMilliseconds)
  }

  /// The files of packs that the order covers, and has not erased in this state.
  package func packedFiles(awaiting order: ErasureOrder) throws(DatabaseError) -> [[UInt8]] {
    var ids: [[UInt8]] = []
    for id in order.objectIDs {
      for member in try packTable.copies(of: id) where try isCovered(member, by: order) {
        ids.append(id)
      }
    }
    return ids
  }

  /// Returns false if the order has erased this file before.
  private func note(_ file: ObjectFile, in storedID: [UInt8], by order: ErasureOrder)
    throws(DatabaseError) -> Bool
  {
    try database.query(
      "INSERT OR IGNORE INTO erasures VALUES (?, ?, ?)",
      [Self.value(order), .blob(storedID), .blob(file.objectID)])
    guard database.changes == 1 else { return false }
    try tokenTable.keepTombstone(file.instanceToken, of: file.objectID)
    return true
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

  /// The next images and packs of which an order has erased something.
  package func objectIDs(of order: ErasureOrder, after id: [UInt8], limit: Int)
    throws(DatabaseError) -> [[UInt8]]
  {
    try database.all(
      """
      SELECT DISTINCT stored_id FROM erasures WHERE number = ? AND stored_id > ?
      ORDER BY stored_id LIMIT ?
      """, [Self.value(order), .blob(id), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  /// The packs in which an order has erased files.
  package func packs(of order: ErasureOrder) throws(DatabaseError) -> [[UInt8]] {
    try database.all(
      "SELECT DISTINCT stored_id FROM erasures WHERE number = ? AND stored_id != object_id",
      [Self.value(order)]
    ) { $0.blob(0) }
  }

  /// What an order has erased.
  package func outcome(of order: ErasureOrder) throws(DatabaseError) -> ErasureOutcome {
    var unknown = Set(order.objectIDs)
    try database.scan(
      "SELECT stored_id, object_id FROM erasures WHERE number = ?", [Self.value(order)]
    ) { row in
      unknown.subtract([row.blob(0), row.blob(1)])
      return !unknown.isEmpty
    }
    let count = try database.first(
      "SELECT count(DISTINCT object_id) FROM erasures WHERE number = ?", [Self.value(order)]
    ) { UInt64($0.integer(0)) }
    return ErasureOutcome(
      number: order.number, erasedImages: count ?? 0,
      unknownIDs: order.objectIDs.filter(unknown.contains))
  }
}
