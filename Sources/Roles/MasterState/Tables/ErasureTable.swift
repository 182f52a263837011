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

  func apply(_ erase: EraseImages) throws(DatabaseError) -> Applied {
    var applied = Applied(outcome: LogOutcome())
    if let order = erase.order, try isComplete(order) { return applied }
    for id in erase.imageIDs {
      guard let row = try imageTable.row(id) else { continue }
      if let order = erase.order {
        guard order.covers(id, of: row.record.owner) else { continue }
        try database.query(
          "INSERT OR IGNORE INTO erasures VALUES (?, ?)", [Self.value(order), .blob(id)])
        guard database.changes == 1 else { continue }
        try tokenTable.keepTombstone(of: row.record)
      } else {
        guard row.record.isRemoved,
          row.record.removedAtMilliseconds <= erase.removedUntilMilliseconds
        else { continue }
      }
      try records.discard(row)
      applied.changes.append(.deleted(id))
    }
    if let order = erase.order, erase.completesOrder {
      try database.query(
        "INSERT INTO orders VALUES (?, ?)", [Self.value(order), .blob(order.encoded())])
    }
    guard !applied.changes.isEmpty else { return applied }
    applied.erased = AuditEvent(
      action: "erased", images: applied.changes.map(\.imageID),
      detail: erase.order.map { "order \($0.number) of \($0.signers)" }
        ?? "the removal can no longer be undone")
    return applied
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

  /// The next ids that an order has erased.
  package func imageIDs(of order: ErasureOrder, after id: [UInt8], limit: Int)
    throws(DatabaseError) -> [[UInt8]]
  {
    try database.all(
      "SELECT image_id FROM erasures WHERE number = ? AND image_id > ? ORDER BY image_id LIMIT ?",
      [Self.value(order), .blob(id), .integer(Int64(limit))]
    ) { $0.blob(0) }
  }

  /// What an order has erased.
  package func outcome(of order: ErasureOrder) throws(DatabaseError) -> ErasureOutcome {
    let erased = Set(try imageIDs(of: order, after: [], limit: order.imageIDs.count))
    let count = try database.first(
      "SELECT count(*) FROM erasures WHERE number = ?", [Self.value(order)]
    ) { UInt64($0.integer(0)) }
    return ErasureOutcome(
      number: order.number, erasedImages: count ?? 0,
      unknownIDs: order.imageIDs.filter { !erased.contains($0) })
  }
}
