import Base
import Enrollment
import Messages
import SQLite

/// The erasures and objections that a restored state may lack (docs/design/archive.md, section 6).
package struct LaterDecisions: Sendable {
  /// The orders that masters have carried out, by their numbers. The reader must verify their
  /// signatures.
  package private(set) var orders: [UInt64: ErasureOrder] = [:]
  private var latestObjections: [[UInt8]: Fact] = [:]

  package init() {}

  /// The latest objection of each patient, as facts of the journal.
  package var objections: [Fact] {
    latestObjections.keys.inOrder.compactMap { latestObjections[$0] }
  }

  /// Keeps a fact if it is a signed order or an objection.
  ///
  /// - Parameters:
  ///   - isSigned: whether an authority of the cluster has signed an order.
  ///   - isAuthentic: whether a site has sealed a row.
  package mutating func add(
    _ fact: Fact, isSigned: (ErasureOrder) -> Bool,
    isAuthentic: (SealedRow, _ site: String) -> Bool
  ) {
    if case .order(let order) = fact.value, orders[order.number] == nil, isSigned(order) {
      orders[order.number] = order
    }
    guard let key = fact.key, case .row(let stated) = fact.value, let row = stated.row,
      row.kind == .consent, row.stated.withheld, key == Self.key(of: row, at: key.scope),
      case let name = row.id + key.scope.utf8,
      key.number > latestObjections[name]?.key?.number ?? 0, isAuthentic(row, key.scope)
    else { return }
    latestObjections[name] = fact
  }

  private static func key(of row: SealedRow, at site: String) -> FactKey {
    FactKey(kind: .row, scope: site, rowKind: .consent, id: row.id, number: UInt64(row.version))
  }

  /// Reads the orders and the present consent rows from the file of a stopped master's state.
  package static func facts(inStateAt path: String) throws -> [Fact] {
    let database = try Database(path: path)
    defer { database.close() }
    let orders = try database.all("SELECT body FROM orders", []) { $0.blob(0) }
    let rows = try database.all(
      """
      SELECT site, body, written_at FROM rows
      WHERE site IN (SELECT site FROM key_usage) AND kind = ? AND replaced_at = 0
      """, [.number(RowKind.consent.rawValue)]
    ) { (site: $0.text(0), body: $0.blob(1), time: $0.time(2)) }
    return try orders.map { Fact(value: .order(try database.decode($0))) }
      + rows.map { found in
        let row: SealedRow = try database.decode(found.body)
        return Fact(
          key: key(of: row, at: found.site),
          value: .row(RowFact(row: row, writtenAtMilliseconds: found.time.milliseconds)))
      }
  }
}
