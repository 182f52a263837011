import Base
import Messages
import SQLite

/// Finds the legal holds that cover the objects of one site (docs/operate/retention.md).
///
/// It remembers what it has read, so it serves one command or one read of the state.
package final class HoldTable: StateTable {
  package let database: Database
  private let site: String
  /// Whether the site has no hold, not even a released one.
  package let isEmpty: Bool
  private var rowsByName: [[UInt8]: [SealedRow]] = [:]
  private var tokensByPatient: [PatientID: [[UInt8]]] = [:]

  private var rows: RowTable { rowTable(of: site) }

  init(database: Database, site: String) throws {
    self.database = database
    self.site = site
    isEmpty = try TypedRowIndex(database: database, site: site).names(.holds, limit: 1).isEmpty
  }

  /// Returns the ids of the site's first holds that are in force.
  package func all(limit: Int = .max) throws -> [[UInt8]] {
    var found: [[UInt8]] = []
    for name in try typedRowIndex(of: site).names(.holds) where found.count < limit {
      if try !rows.facts(.typed, name.id).deleted { found.append(name.id) }
    }
    return found
  }

  /// Returns the ids of the holds in force that cover any of the objects, in order.
  func ids(over objects: some Sequence<ObjectID>) throws -> [[UInt8]] {
    if isEmpty { return [] }
    let found = try objects.compactMap(objectTable.entry(_:)).flatMap(holds(over:))
    return Set(found.filter { !$0.stated.deleted }.map(\.id)).inOrder
  }

  /// Returns the ids of the holds in force that cover any file under an id or a token.
  package func ids(under name: [UInt8]) throws -> [[UInt8]] {
    try isEmpty ? [] : ids(over: nameTable(of: site).matches(of: name).map(\.objectID))
  }

  /// Returns the ids of the holds that refuse an order to erase.
  package func ids(against order: ErasureOrder) throws -> [[UInt8]] {
    if isEmpty { return [] }
    if order.wholeSite { return try all(limit: 1000) }
    var own = order
    own.site = site
    return try ids(over: ErasureScope(EraseFiles(), of: own, in: database).reachedObjects(self))
  }

  /// Whether the removed files of the object must not expire. A released hold counts for as long as
  /// masters keep its row, so that a mistaken release destroys nothing for `undo_days`.
  func stopsExpiry(of entry: ObjectEntry) throws -> Bool { try !holds(over: entry).isEmpty }

  private func holds(over entry: ObjectEntry) throws -> [SealedRow] {
    if isEmpty || entry.site != site { return [] }
    let ids: [[UInt8]?] = [entry.series?.bytes, entry.study?.bytes, entry.patient?.bytes]
    let names = try ids.compactMap { $0 } + entry.consents.map(\.bytes) + tokens(of: entry.patient)
    return try names.flatMap(holds(naming:))
  }

  /// Returns the tokens of a patient's aliases and former ids. So a hold follows a merge.
  private func tokens(of patient: PatientID?) throws -> [[UInt8]] {
    guard let patient else { return [] }
    if let known = tokensByPatient[patient] { return known }
    let found = try typedRowIndex(of: site).names(.attached(to: patient.bytes))
      .flatMap { try rows.facts(.typed, $0.id).tokens }
    tokensByPatient[patient] = found
    return found
  }

  private func holds(naming name: [UInt8]) throws -> [SealedRow] {
    if let known = rowsByName[name] { return known }
    let found = try typedRowIndex(of: site).names(.token(Holds.token(for: name)))
      .compactMap(rows.present).filter { $0.stated.effect == .hold }
    rowsByName[name] = found
    return found
  }
}

extension StateTable {
  package func holdTable(of site: String) throws -> HoldTable {
    try HoldTable(database: database, site: site)
  }

  /// Returns the names of the sites that have a hold in force.
  package func heldSites() throws -> [String] {
    try sitesWithKeys().filter { try !holdTable(of: $0).all(limit: 1).isEmpty }
  }

  package func sitesWithKeys() throws -> [String] {
    try database.all("SELECT DISTINCT site FROM key_usage ORDER BY site", []) { $0.text(0) }
  }

  /// Returns those of the objects whose removed files may expire.
  func expiring(_ entries: [ObjectEntry]) throws -> [ObjectEntry] {
    var tables: [String: HoldTable] = [:]
    var found: [ObjectEntry] = []
    for entry in entries {
      let table = try tables[entry.site] ?? holdTable(of: entry.site)
      tables[entry.site] = table
      if try !table.stopsExpiry(of: entry) { found.append(entry) }
    }
    return found
  }
}
