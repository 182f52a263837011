import Base
import Enrollment
import Messages
import SQLite

/// The erasures, objections, holds and rules that a restored state may lack
/// (docs/design/archive.md, section 6).
package struct LaterDecisions: Sendable {
  /// The orders that masters have carried out, by their numbers. The reader must verify their
  /// signatures.
  package private(set) var orders: [UInt64: ErasureOrder] = [:]
  private var latestObjections: [[UInt8]: Fact] = [:]
  /// The rules that were removed. Unlike a hold, a rule can make studies due, so none returns.
  private var removedRules: Set<[UInt8]> = []
  private var latestStudies: [[UInt8]: Study] = [:]

  /// The patient and the consents that a study has got, for example by a move or a merge.
  package struct Study: Sendable {
    package let site: String
    package let name: RowName
    let version: UInt32
    package let patient: [UInt8]
    package let consents: [[UInt8]]
  }

  package init() {}

  /// The latest objection of each patient, and the holds and rules, as facts of the journal.
  package var objections: [Fact] {
    Set(latestObjections.keys).subtracting(removedRules).inOrder.compactMap { latestObjections[$0] }
  }

  /// The latest version of each study that was changed.
  package var studies: [Study] { latestStudies.keys.inOrder.compactMap { latestStudies[$0] } }

  /// A hash of the objections and the studies.
  package var digest: [UInt8] {
    sha256(
      objections.flatMap { $0.key?.encoded() ?? [] }
        + studies.flatMap { sha256($0.name.id + $0.patient + $0.consents.joined()) })
  }

  /// Keeps a fact if it is a signed order, an objection, a hold, a rule or a changed study.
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
      key == Self.key(of: row, at: key.scope)
    else { return }
    let name = row.id + key.scope.utf8
    if row.protects, key.number > latestObjections[name]?.key?.number ?? 0,
      isAuthentic(row, key.scope)
    {
      latestObjections[name] = fact
    } else if row.stated.effect == .hold, row.stated.deleted, row.stated.tokens.isEmpty,
      isAuthentic(row, key.scope)
    {
      removedRules.insert(name)
    } else if row.kind == .study, row.version > latestStudies[name]?.version ?? 1,
      isAuthentic(row, key.scope)
    {
      latestStudies[name] = Study(
        site: key.scope, name: row.name, version: row.version, patient: row.stated.parent,
        consents: row.stated.consents)
    }
  }

  package static func key(of row: SealedRow, at site: String) -> FactKey {
    FactKey(kind: .row, scope: site, rowKind: row.kind, id: row.id, number: UInt64(row.version))
  }

  /// Reads the orders, the present consent rows, holds and rules, and the rows of withheld studies
  /// from the file of a stopped master's state.
  ///
  /// - Parameter types: the types of further rows to read.
  package static func facts(inStateAt path: String, andRowsOf types: Set<UInt32> = []) throws
    -> [Fact]
  {
    let database = try Database(path: path)
    defer { database.close() }
    let orders = try database.all("SELECT body FROM orders", []) { $0.blob(0) }
    var rows = try database.all(
      """
      SELECT site, body, written_at FROM rows
      WHERE site IN (SELECT site FROM key_usage) AND kind = ? AND replaced_at = 0
      UNION ALL SELECT site, body, written_at FROM rows
      WHERE (site, kind, id) IN (SELECT site, ?, study FROM objects WHERE withheld)
        AND replaced_at = 0
      """, [.number(RowKind.consent.rawValue), .number(RowKind.study.rawValue)]
    ) { (site: $0.text(0), body: $0.blob(1), time: $0.time(2)) }
    let hasTypes = try database.level() >= ClusterLevel.ofTypedRows
    for key in [TypedRowIndex.Key.lasting] + types.sorted().map({ .type($0) }) where hasTypes {
      rows += try database.all(
        """
        SELECT site, body, written_at FROM rows WHERE replaced_at = 0 AND (site, kind, id) IN
          (SELECT site, ?, id FROM typed_keys
            WHERE site IN (SELECT site FROM key_usage) AND key = ?)
        """, [.number(RowKind.typed.rawValue), .blob(key.bytes)]
      ) { (site: $0.text(0), body: $0.blob(1), time: $0.time(2)) }
    }
    return try orders.map { Fact(value: .order(try database.decode($0))) }
      + rows.map { found in
        let row: SealedRow = try database.decode(found.body)
        return Fact(
          key: key(of: row, at: found.site),
          value: .row(RowFact(row: row, writtenAtMilliseconds: found.time.milliseconds)))
      }
  }
}

extension SealedRow {
  /// Whether the row is an objection, a hold or a rule that is in force.
  var protects: Bool { kind == .consent && stated.withheld || kind == .typed && stated.isHolding }
}
