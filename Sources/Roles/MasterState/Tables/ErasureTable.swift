import Base
import Enrollment
import Messages
import RPC
import SQLite

/// Erases files from the masters' state, either because officers have ordered that or because their
/// removal can no longer be undone. It also records the officers' orders.
///
/// Applying must be deterministic, so the signature of an order and the age of a removal are
/// checked before a command enters a master's log.
package struct ErasureTable: StateTable {
  package let database: Database

  private static func value(_ order: ErasureOrder) -> DatabaseValue {
    .integer(Int64(bitPattern: order.number))
  }

  func apply(_ erase: EraseFiles) throws -> Applied {
    if let order = erase.order {
      let scope = ErasureScope(database: database, order: order)
      if try !isComplete(order) { return try advance(scope) }
      if erase.forgetsLists { try scope.forgetLists() }
      return Applied(outcome: LogOutcome())
    }
    let ids = Set(erase.fileIDs.compactMap { FileID($0) }).sorted()
    let until = RunningTime(milliseconds: erase.removedUntilMilliseconds)
    let copies = try ids.flatMap(fileTable.copies(of:)).filter {
      try $0.file.isKept && fileTable.wasRemoved($0, before: until)
    }
    let event = AuditEvent(
      action: "erased", files: Set(copies.map(\.file.fileID)).inOrder,
      detail: "the removal can no longer be undone")
    return Applied(
      outcome: LogOutcome(), changed: try forget(copies, isOrdered: false),
      erased: copies.isEmpty ? nil : event)
  }

  /// Erases the next files of an order, and completes it if none is left.
  private func advance(_ scope: ErasureScope) throws -> Applied {
    let order = scope.order
    let isFirst = try !database.hasRow("erasures WHERE number = ?", [Self.value(order)])
    for id in order.subjectIDs where try isFirst && scope.exists(id) {
      for found in try [id] + scope.movedStudies(of: id).map(\.id) {
        try note(found, in: id, by: order)
      }
    }
    let copies = try scope.nextCopies()
    let ids = Set(copies.map(\.file.fileID)).inOrder
    let isLoss = try isLargePart(adding: ids.count) || isFirst && order.wholeSite
    for copy in copies { try note(copy.file.fileID, in: copy.objectID.bytes, by: order) }
    let changed = try forget(copies, isOrdered: true)
    try objectTable.refresh(changed)
    for copy in copies { try exclusionTable.keepTombstones(of: copy.file, at: copy.site) }
    if try scope.nextCopies().isEmpty {
      try scope.dropRows()
      try database.query(
        "INSERT INTO orders VALUES (?, ?)", [Self.value(order), .blob(order.encoded())])
    }
    let extent =
      order.wholeSite
      ? ": the site \(order.site)"
      : isLoss ? ": with earlier orders a large part of the archive" : ""
    let event = AuditEvent(
      action: "erased", files: ids, detail: "order \(order.number) of \(order.signers)\(extent)",
      isAlarm: isFirst || isLoss, isLoss: isLoss)
    return Applied(outcome: LogOutcome(), changed: changed, erased: event)
  }

  /// Counts erased files, and returns whether orders have erased a large part of the archive since
  /// this last returned true: a tenth of all files, but at least 20 and at most 10,000. So many
  /// small orders are noticed too.
  private func isLargePart(adding count: Int) throws -> Bool {
    let total = try siteTable.sites().reduce(0) { $0 + $1.files }
    let sum = try database.meta("erased_files") + Int64(count)
    let isLarge = sum >= min(max(20, total / 10), 10_000)
    try database.setMeta("erased_files", isLarge ? 0 : sum)
    return isLarge
  }

  /// Deletes the salts and pictures of these copies for good, and returns the ids of their objects.
  private func forget(_ copies: [FileTable.Copy], isOrdered: Bool) throws -> Set<ObjectID> {
    let byObject = Dictionary(grouping: copies, by: \.objectID)
    for entry in try byObject.keys.sorted().compactMap(objectTable.entry(_:)) {
      try fileTable.forget(
        byObject[entry.id, default: []].map(\.file), of: entry, isOrdered: isOrdered)
    }
    return Set(byObject.keys)
  }

  private func note(_ id: [UInt8], in parent: [UInt8], by order: ErasureOrder) throws {
    try database.query(
      "INSERT OR IGNORE INTO erasures VALUES (?, ?, ?)",
      [Self.value(order), .blob(parent), .blob(id)])
  }

  /// Returns whether all files that an officers' order to erase files covers are erased from the
  /// masters' state.
  package func isComplete(_ order: ErasureOrder) throws(DatabaseError) -> Bool {
    try database.hasRow("orders WHERE number = ?", [Self.value(order)])
  }

  /// Returns the numbers of the officers' orders to erase files that the masters' state has
  /// completed, the newest first.
  package func numbers(limit: Int = .max) throws(DatabaseError) -> [UInt64] {
    try database.all(
      "SELECT number FROM orders ORDER BY number DESC LIMIT ?", [.integer(Int64(limit))]
    ) { UInt64(bitPattern: $0.integer(0)) }
  }

  /// Returns the ids of up to ten objects that still contain bytes of files that the erasure order
  /// has erased. An owner's daemon must replace each with a new object without these files.
  package func objects(awaitedBy order: ErasureOrder) throws(DatabaseError) -> [ObjectID] {
    try database.objectIDs(
      """
      SELECT DISTINCT object_id FROM erasures e CROSS JOIN objects USING (object_id)
      WHERE e.number = ? LIMIT 10
      """, [Self.value(order)])
  }

  /// Returns the result of an officers' order to erase files: the number of erased files, and the
  /// ids in the order that matched nothing. It also lists up to 100 studies that were not erased,
  /// because they once belonged to a patient in the order but now belong to another patient.
  package func outcome(of order: ErasureOrder) throws -> ErasureOutcome {
    var outcome = ErasureOutcome(number: order.number)
    for id in order.subjectIDs {
      let found = try database.all(
        "SELECT file_id FROM erasures WHERE number = ? AND object_id = ?",
        [Self.value(order), .blob(id)]
      ) { $0.blob(0) }
      if found.isEmpty { outcome.unknownIDs.append(id) }
      outcome.movedStudies += try found.filter {
        try $0 != id && rowTable(of: order.site).hasChild(.series, of: $0)
      }
      .prefix(100 - outcome.movedStudies.count)
    }
    // The ids of files begin with f.
    outcome.erasedFiles =
      try database.first(
        "SELECT count(DISTINCT file_id) FROM erasures WHERE number = ? AND file_id >= x'f0'",
        [Self.value(order)]
      ) { UInt64($0.integer(0)) } ?? 0
    return outcome
  }
}
