import Base
import Keys
import Messages
import SQLite

/// Finds the versions of rows by their time or by the command that wrote them, and deletes versions
/// that newer ones have replaced.
package struct RowHistory: StateTable {
  package let database: Database

  /// The writing of one version of a row. Writes are ordered by their time, and then by a serial
  /// number of the database.
  package struct Write: Sendable {
    package let name: RowName
    let time: Timestamp
    let number: Int64
  }

  /// The type of the row that exists while an import of labels may still be taken back
  /// (docs/formats/rows.md#open-imports).
  package static let importLeaseType: UInt32 = 41

  private static let versionsAtOnce = 1000

  /// Returns whether an import of labels is open at the site, or at any site for nil.
  package func hasOpenImport(at site: String? = nil) throws -> Bool {
    let key = DatabaseValue.blob(TypedRowIndex.Key.type(Self.importLeaseType).bytes)
    guard let site else {
      return try database.hasRow(
        "sites s CROSS JOIN typed_keys t ON t.site = s.site AND t.key = ?", [key])
    }
    return try database.hasRow("typed_keys WHERE site = ? AND key = ?", [.text(site), key])
  }

  /// Returns up to 100 ids of the site's commands that begin with the prefix. Honest daemons choose
  /// random ids, so they stay below that limit.
  package func commands(startingWith prefix: IDPrefix, at site: String) throws -> [CommandID] {
    try database.all(
      "SELECT DISTINCT command FROM rows WHERE site = ? AND command BETWEEN ? AND ? LIMIT 100",
      [.text(site), .blob(prefix.first), .blob(prefix.last)]
    ) { $0.blob(0) }.compactMap { CommandID($0) }
  }

  /// Returns the range of dates in which changes of rows can be undone. The range covers the last
  /// `undoDays` days and the next day. Unless `undoDays` is 0, it also covers every change that
  /// replaced a version which is still kept. Such a change can lie outside these days after a
  /// downtime, after a wrong date, or while an alarm stops the deletion of old versions.
  package func dates(undoDays: Int, at now: Timestamp) throws -> ClosedRange<Timestamp> {
    var dates: [Timestamp] = [now - .days(undoDays), now + .days(1)]
    for order in ["ASC", "DESC"] where undoDays > 0 {
      dates += try database.all(
        "SELECT replaced_at FROM rows WHERE replaced_at > 0 ORDER BY replaced_at \(order) LIMIT 1",
        []
      ) { $0.time(0) }
    }
    return (dates.min() ?? now)...(dates.max() ?? now)
  }

  /// Returns up to 1,000 writes of the site's rows between two dates, oldest first.
  ///
  /// - Parameters:
  ///   - command: The id of the command whose writes are wanted, or nil for all writes.
  ///   - last: The last write of the previous page, or nil for the first page.
  ///   - limit: A lower limit for the number of writes.
  package func writes(
    by command: CommandID?, at site: String, since: Timestamp, until: Timestamp, after last: Write?,
    limit: Int = .max
  )
    throws -> [Write]
  {
    try database.all(
      """
      SELECT kind, id, written_at, number FROM rows
      WHERE site = ? AND (written_at, number) > (?, ?) AND written_at <= ?
        \(command == nil ? "" : "AND command = ?")
      ORDER BY written_at, number LIMIT ?
      """,
      [.text(site), .time(last?.time ?? since), .integer(last?.number ?? 0), .time(until)]
        + (command.map { [DatabaseValue.id($0)] } ?? []) + [
          .number(min(limit, Self.versionsAtOnce))
        ]
    ) { Write(name: RowName($0), time: $0.time(2), number: $0.integer(3)) }
  }

  /// Returns the commands of up to 1,000 writes of the site, the latest first. Settings do not
  /// count, because no history shows them.
  ///
  /// - Parameter next: The write with which this page begins, or nil for the first page.
  /// - Returns: The ids, and the write with which the next page begins, if there is one.
  package func latestCommands(at site: String, in dates: ClosedRange<Timestamp>, from next: Write?)
    throws -> (ids: [[UInt8]], next: Write?)
  {
    let page = """
      FROM rows INDEXED BY rows_by_time
      WHERE site = ? AND written_at >= ? AND (written_at, number) <= (?, ?)
      ORDER BY written_at DESC, number DESC
      """
    let values: [DatabaseValue] = [
      .text(site), .time(dates.lowerBound), .time(next?.time ?? dates.upperBound),
      .integer(next?.number ?? .max),
    ]
    let ids = try database.all(
      """
      SELECT command FROM (
        SELECT command, kind, written_at, number \(page) LIMIT \(Self.versionsAtOnce))
      WHERE kind != \(RowKind.setting.rawValue)
      GROUP BY command ORDER BY max(written_at) DESC, max(number) DESC
      """, values
    ) { $0.blob(0) }
    let following = try database.first(
      "SELECT kind, id, written_at, number \(page) LIMIT 1 OFFSET \(Self.versionsAtOnce)", values
    ) { Write(name: RowName($0), time: $0.time(2), number: $0.integer(3)) }
    return (ids, following)
  }

  /// Returns the rows of objects that a command has written in the series of the object `name`.
  package func objects(besides name: RowName, by command: CommandID, at site: String) throws
    -> [RowName]
  {
    guard name.kind == .object else { return [] }
    let series = try rowTable(of: site).facts(.object, name.id).parent
    return try database.all(
      """
      SELECT kind, id FROM rows INDEXED BY rows_by_parent
      WHERE site = ? AND kind = ? AND parent = ? AND parent != x'' AND command = ?
      """, [.text(site), .number(name.kind.rawValue), .blob(series), .id(command)], RowName.init)
  }

  private struct Former {
    let name: RowName
    let site: String
    let parent: [UInt8]
    let number: Int64
    let version: Int64
  }

  /// Returns whether the log entry `forget` would delete anything. Such an entry deletes former
  /// versions of rows that have expired, or that are sealed under a key which is being taken out of
  /// use.
  package func hasVersions(for forget: ForgetHistory) throws -> Bool {
    try !versions(for: forget, limit: 1).isEmpty
  }

  /// Returns the former versions that the command deletes. The order is total, so that all masters
  /// delete the same versions.
  private func versions(for forget: ForgetHistory, limit: Int) throws -> [Former] {
    func select(_ condition: String, _ values: [DatabaseValue]) throws -> [Former] {
      try database.all(
        "SELECT kind, id, site, parent, number, version FROM rows WHERE replaced_at > 0"
          + " AND \(condition) LIMIT ?", values + [.number(limit)]
      ) {
        Former(
          name: RowName($0), site: $0.text(2), parent: $0.blob(3), number: $0.integer(4),
          version: $0.integer(5))
      }
    }
    let expired = try select(
      "replaced_after < ? ORDER BY replaced_after, number",
      [.number(forget.replacedUntilMilliseconds)])
    guard expired.isEmpty, let key = forget.retiredKey, let collection = key.name.collection,
      collection.name == CollectionName.defaultName
    else { return expired }
    return try select(
      "site = ? AND key_version = ? ORDER BY number",
      [.text(collection.site), .number(key.version)])
  }

  func apply(_ forget: ForgetHistory) throws {
    for former in try versions(for: forget, limit: Self.versionsAtOnce) {
      let rows = rowTable(of: former.site)
      try database.query("DELETE FROM rows WHERE number = ?", [.integer(former.number)])
      try rowReferences(of: former.site).remove(former.name, version: former.version)
      try rows.dropIfEmpty(former.parent, of: former.name.kind)
      if former.name.kind.canBeDeleted, try rows.versions(of: former.name).count == 1,
        try rows.present(former.name)?.stated.deleted == true
      {
        try rows.drop(former.name)
      }
    }
  }
}
