import Base
import Messages
import SQLite

/// Reads the state as the facts of the journal (docs/formats/journal.md#facts).
///
/// Triggers note each change of a table, so that no rule can forget the journal.
struct FactSource: StateTable {
  let database: Database

  /// The changes of a table that concern one kind of facts.
  private struct Watch {
    let kind: FactKind
    let table: String
    var events = ["INSERT", "UPDATE", "DELETE"]
    /// The SQL that selects scope, row kind, id and number of the fact's key. "@" stands for the
    /// changed row.
    let key: String
  }

  private static let ofObject = "'', 0, @.object_id, 0"
  private static let byNumber = "'', 0, object_id, 0 FROM objects WHERE number = @.object"
  private static let watches = [
    Watch(
      kind: .row, table: "rows", events: ["INSERT", "DELETE"],
      key: "@.site, @.kind, @.id, @.version"),
    Watch(kind: .object, table: "objects", events: ["INSERT", "DELETE"], key: ofObject),
    Watch(kind: .object, table: "removals", key: byNumber),
    Watch(kind: .features, table: "features", events: ["INSERT", "DELETE"], key: byNumber),
    Watch(
      kind: .sharing, table: "objects",
      events: ["INSERT", "UPDATE OF encrypted_threshold", "DELETE"], key: ofObject),
    Watch(kind: .sharing, table: "placements", events: ["UPDATE"], key: ofObject),
    Watch(kind: .pictures, table: "pictures", key: byNumber),
    Watch(kind: .pictures, table: "objects", events: ["DELETE"], key: ofObject),
    Watch(kind: .tombstone, table: "tombstones", key: "@.site, 0, @.name, 0"),
    Watch(kind: .tombstone, table: "erased_names", key: "@.site, 0, @.name, @.number"),
    Watch(kind: .order, table: "orders", key: "'', 0, x'', @.number"),
    Watch(kind: .erased, table: "erasures", key: "'', 0, @.object_id, @.number"),
    Watch(kind: .garbage, table: "garbage", key: "@.slave, 0, @.name, 0"),
    Watch(kind: .slave, table: "roster", key: "@.slave, 0, x'', 0"),
    Watch(kind: .slave, table: "slaves", key: "@.slave, 0, x'', 0"),
    Watch(
      kind: .quota, table: "sites", events: ["INSERT", "UPDATE OF maximum, maximum_files"],
      key: "@.site, 0, x'', 0"),
  ]

  /// Installs the triggers that note all changes through this connection from now on.
  func watch() throws(DatabaseError) {
    var sql = """
      PRAGMA temp_store = MEMORY;
      CREATE TEMP TABLE touched (
        kind INTEGER, scope TEXT, row_kind INTEGER, id BLOB, number INTEGER);
      CREATE TEMP TABLE new_features (object_id BLOB PRIMARY KEY, fact BLOB);
      """
    for watch in Self.watches {
      for event in watch.events {
        let key = watch.key.split(separator: "@", omittingEmptySubsequences: false)
          .joined(separator: event == "DELETE" ? "old" : "new")
        sql += """
          CREATE TEMP TRIGGER "\(watch.kind.rawValue) \(watch.table) \(event)"
          AFTER \(event) ON main.\(watch.table)
          BEGIN INSERT INTO touched SELECT \(watch.kind.rawValue), \(key); END;
          """
      }
    }
    try database.execute(sql)
  }

  /// Returns the keys whose facts may have changed since the last call, in the same order on all
  /// masters.
  func takeTouched() throws -> [FactKey] {
    guard try database.hasRow("touched", []) else { return [] }
    let keys = try database.all(
      "SELECT * FROM touched GROUP BY 1, 2, 3, 4, 5 ORDER BY 1, 2, 3, 4, 5", []
    ) {
      FactKey(
        kind: FactKind(rawValue: UInt32($0.integer(0))), scope: $0.text(1),
        rowKind: RowKind(rawValue: UInt32($0.integer(2))), id: $0.blob(3),
        number: UInt64(bitPattern: $0.integer(4)))
    }
    try database.query("DELETE FROM touched")
    return keys
  }

  /// Returns the present fact for a key. The fact has no value if the state has none with this key.
  /// Features have a value only during the command that has brought them.
  func fact(_ key: FactKey) throws -> Fact {
    var fact = Fact(key: key)
    let named: [DatabaseValue] = [.text(key.scope), .blob(key.id)]
    switch key.kind {
    case .row: try readRow(key, into: &fact)
    case .object:
      guard let entry = try objectTable.entry(named: key.id) else { break }
      fact.position = UInt64(entry.number)
      fact.value = .object(
        ObjectFact(
          record: try objectTable.wholeRecord(of: entry), seriesID: entry.series?.bytes ?? []))
    case .sharing:
      guard let id = ObjectID(key.id), let sharing = try placementTable.sharing(of: id) else {
        break
      }
      let places = sharing.places.map {
        ShadowPlacement(index: $0.index, slave: $0.slave, name: $0.name)
      }
      fact.value = .sharing(
        SharingFact(
          epoch: sharing.epoch, encryptedThreshold: sharing.encryptedThreshold, placements: places))
    case .pictures:
      guard let entry = try objectTable.entry(named: key.id) else { break }
      let pictures = try pictureTable.pictures(of: entry)
      if !pictures.isEmpty { fact.value = .pictures(PicturesFact(pictures: pictures)) }
    case .features:
      guard let id = ObjectID(key.id) else { break }
      fact.value = try featureTable.takeNew(of: id).map { .features($0) }
    case .tombstone where key.number != 0:
      fact.value = try erasedNames(of: key.scope).fact(of: key.id, by: key.number)
        .map { .tombstone($0) }
    case .tombstone:
      fact.value = try database.first(
        "SELECT is_instance FROM tombstones WHERE site = ? AND name = ?", named
      ) {
        .tombstone(TombstoneFact(isInstance: $0.integer(0) != 0))
      }
    case .order:
      let order: ErasureOrder? = try database.message(
        "SELECT body FROM orders WHERE number = ?", [key.storedNumber])
      fact.value = order.map { .order($0) }
    case .erased:
      let ids = try database.all(
        "SELECT file_id FROM erasures WHERE number = ? AND object_id = ? ORDER BY file_id",
        [key.storedNumber, .blob(key.id)]
      ) { $0.blob(0) }
      if !ids.isEmpty { fact.value = .erased(ErasedFact(fileIDs: ids)) }
    case .garbage:
      fact.value = try database.first(
        "SELECT object_id, epoch, shadow FROM garbage WHERE slave = ? AND name = ?", named
      ) {
        .garbage(
          GarbageFact(
            objectID: $0.blob(0), epoch: UInt32($0.integer(1)), index: UInt32($0.integer(2))))
      }
    case .slave: fact.value = try slave(key.scope).map { .slave($0) }
    case .quota:
      guard let site = try siteTable.sites(named: key.scope).first,
        site.maximumBytes > 0 || site.maximumFiles > 0
      else { break }
      fact.value = .quota(
        QuotaFact(maximumBytes: site.maximumBytes, maximumFiles: site.maximumFiles))
    default: break
    }
    return fact
  }

  private func readRow(_ key: FactKey, into fact: inout Fact) throws {
    let found = try database.first(
      "SELECT number, written_at, body FROM rows"
        + " WHERE site = ? AND kind = ? AND id = ? AND version = ?",
      [.text(key.scope), .number(key.rowKind.rawValue), .blob(key.id), key.storedNumber]
    ) { (number: $0.integer(0), time: $0.integer(1), body: $0.blob(2)) }
    guard let found else { return }
    fact.position = UInt64(found.number)
    fact.value = .row(
      RowFact(row: try SealedRow(decoding: found.body), writtenAtMilliseconds: UInt64(found.time)))
  }

  private func slave(_ node: String) throws -> SlaveFact? {
    let roster = try slaveTable.roster()
    guard roster.slaves[node] != nil || roster.removed.contains(node) else { return nil }
    let decision = roster.decisions[node] ?? SlaveDecision()
    return SlaveFact(
      entry: roster.slaves[node]?.entry, configured: roster.recorded[node]?.entry,
      condition: decision.condition, replacement: decision.replacement)
  }
}

extension FactKey {
  var storedNumber: DatabaseValue { .integer(Int64(bitPattern: number)) }
}
