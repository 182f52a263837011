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

  private static let restoreKey = "awaits_decisions"

  private static func value(_ order: ErasureOrder) -> DatabaseValue { .order(order.number) }

  /// The key in the table `meta` of an order that a restore has repeated. The key control entity
  /// must then lead it through its stages again, because the erased bytes are back.
  private static let repeatedPrefix = "repeated order "
  private static func repeatedKey(_ order: ErasureOrder) -> String {
    repeatedPrefix + "\(Int64(bitPattern: order.number))"
  }

  func apply(_ erase: EraseFiles) throws -> Applied {
    if let order = erase.order {
      let scope = try ErasureScope(erase, of: order, in: database)
      if try !isComplete(order) { return try order.lifts == 0 ? advance(scope) : lift(by: order) }
      try database.query("DELETE FROM meta WHERE key = ?", [.text(Self.repeatedKey(order))])
      if erase.forgetsLists {
        try scope.forgetLists()
        try scope.forgetConsents()
        try scope.forgetFormerAliases()
      }
      return Applied(outcome: LogOutcome())
    }
    if erase.endsRestore { try database.setMeta(Self.restoreKey, 0) }
    let ids = Set(erase.fileIDs.compactMap { FileID($0) }).sorted()
    let until = RunningTime(milliseconds: erase.removedUntilMilliseconds)
    var copies = try ids.flatMap(fileTable.copies(of:)).filter {
      try $0.file.isKept && fileTable.wasRemoved($0, before: until)
    }
    let entries = try Set(copies.map(\.objectID)).compactMap(objectTable.entry(_:))
    let unheld = try expiring(entries).reduce(into: [ObjectID: Set<FileID>]()) {
      $0[$1.id] = try datasetTable(of: $1.site).keptFiles(in: $1.series)
    }
    copies.removeAll { copy in
      FileID(copy.file.fileID).flatMap { unheld[copy.objectID]?.contains($0) } != false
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
    if isFirst, !scope.isRepeated, try scope.isRefused() {
      try noteVoid(order)
      return Applied(outcome: LogOutcome())
    }
    var copies = isFirst ? try begin(scope) : []
    copies += try scope.nextCopies()
    let ids = Set(copies.map(\.file.fileID)).inOrder
    let isLoss = try isLargePart(adding: ids.count) || isFirst && order.wholeSite
    for copy in copies { try note(copy.file.fileID, in: copy.objectID.bytes, by: order) }
    for set in try datasetTable(of: order.site).dropCases(with: copies) {
      try note(DatasetRows.name(ofCase: 0, in: set).id, in: DatasetRows.erasureKey, by: order)
    }
    let changed = try forget(copies, isOrdered: true)
    try objectTable.refresh(changed)
    for copy in copies { try exclusionTable.keepTombstones(of: copy, by: scope) }
    if try scope.nextCopies().isEmpty {
      try scope.dropRows()
      try complete(order)
      if try awaitsDecisions() { try database.setMeta(Self.repeatedKey(order), 1) }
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

  /// Notes what the order has found, and bars it. Returns copies that later steps would not find.
  private func begin(_ scope: ErasureScope) throws -> [FileTable.Copy] {
    let order = scope.order
    for id in order.subjectIDs where try scope.exists(id) {
      for found in try [id] + scope.departures(.study, from: id).map(\.id) {
        try note(found, in: id, by: order)
      }
    }
    guard scope.keepsNames else { return [] }
    for study in scope.namedStudies {
      for patient in try scope.parents(of: [study]) { try note(patient, in: study, by: order) }
    }
    try erasedNames(of: order.site).add(scope.barredNames(), by: order)
    if scope.reachesStatements { try scope.forgetDepartedLabels() }
    try scope.forgetFormerPatients()
    return try scope.formerPictures()
  }

  /// Lifts the next tombstones of an earlier order, or admits studies in spite of it.
  private func lift(by order: ErasureOrder) throws -> Applied {
    let names = erasedNames(of: order.site)
    try names.add(order.admittedStudies, by: order)
    guard try !order.liftsWhole || names.lift(order.lifts) else {
      return Applied(outcome: LogOutcome())
    }
    try complete(order)
    let event = AuditEvent(
      action: "lifted an erasure", files: order.admittedStudies,
      detail: "order \(order.number) of \(order.signers): \(order.liftedErasure)", isAlarm: true)
    return Applied(outcome: LogOutcome(), erased: event)
  }

  private func complete(_ order: ErasureOrder) throws {
    try database.query(
      "INSERT INTO orders VALUES (?, ?)", [Self.value(order), .blob(order.encoded())])
  }

  /// Whether the latest order that has found something is of this site, and needs further steps.
  func isUnderWay(at site: String) throws -> Bool {
    try database.hasRow(
      """
      erased_names INDEXED BY erased_names_by_order WHERE site = ? AND number = (
        SELECT latest FROM (SELECT max(number) latest FROM erasures)
        WHERE NOT EXISTS (SELECT 1 FROM orders WHERE orders.number = latest))
      """, [.text(site)])
  }

  /// Completes an order without any effect, so that nothing repeats it.
  private func noteVoid(_ order: ErasureOrder) throws {
    try complete(ErasureOrder(number: order.number, site: order.site))
  }

  // MARK: After a restore

  /// Gives a restored state the erasures that it lacks, and makes it wait for those that only the
  /// running cluster knows.
  func beginRestore(with erasures: [Erasure], as command: LogCommand) throws {
    try database.setMeta(Self.restoreKey, 1)
    for erasure in erasures {
      guard let order = erasure.order else { continue }
      while try !isComplete(order) {
        if erasure.isVoid {
          try noteVoid(order)
        } else {
          _ = try apply(EraseFiles(order: order, isRepeated: erasure.outcome != nil))
        }
        try blockTable.recordChanges(of: command)
      }
    }
  }

  /// Whether the state was restored, and may still lack erasures and objections that the key
  /// control entity or the slaves know.
  package func awaitsDecisions() throws(DatabaseError) -> Bool {
    try database.meta(Self.restoreKey) != 0
  }

  /// Whether the order is complete, and no restore has repeated it since its last stage.
  package func isSettled(_ order: ErasureOrder) throws(DatabaseError) -> Bool {
    guard try isComplete(order) else { return false }
    return try database.meta(Self.repeatedKey(order)) == 0
  }

  /// Whether masters have refused the order, or a restore has undone it.
  package func isVoid(_ order: ErasureOrder) throws -> Bool {
    let stored: ErasureOrder? = try database.message(
      "SELECT body FROM orders WHERE number = ?", [Self.value(order)])
    return stored == ErasureOrder(number: order.number, site: order.site)
  }

  // MARK: Counts and outcomes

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
  /// completed, the newest first. Those that a restore has repeated do not count yet.
  package func numbers(limit: Int = .max) throws(DatabaseError) -> [UInt64] {
    try database.all(
      """
      SELECT number FROM orders WHERE NOT EXISTS (SELECT 1 FROM meta WHERE key = ? || number)
      ORDER BY number DESC LIMIT ?
      """, [.text(Self.repeatedPrefix), .integer(Int64(limit))]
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
    outcome.keepsTombstones = try database.hasRow(
      "erased_names WHERE number = ?", [Self.value(order)])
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
    outcome.learners = try erasedNames(of: order.site).learners(erasedBy: order.number)
    outcome.learners += try database.all(
      "SELECT file_id FROM erasures WHERE number = ? AND object_id = ? ORDER BY file_id",
      [Self.value(order), .blob(DatasetRows.erasureKey)]
    ) { "each model that was trained on the data set \(DatasetRows.set(of: $0.blob(0)).hex)" }
    // The ids of files begin with f.
    outcome.erasedFiles =
      try database.first(
        "SELECT count(DISTINCT file_id) FROM erasures WHERE number = ? AND file_id >= x'f0'",
        [Self.value(order)]
      ) { UInt64($0.integer(0)) } ?? 0
    return outcome
  }
}
