import Base
import ImagePipeline
import Keys
import MasterState
import Messages

/// The rows of one site in a restored state, and the changes that the restore makes to them.
final class RestoredSite {
  let site: String
  let state: StateBuilder
  let keys: KeyRing
  let findings: Findings
  var endedTokens = 0
  private var edited: [RowName: (row: PlainRow, action: RowAction)] = [:]
  private var damaged: Set<RowName> = []

  var table: RowTable { state.rowTable(of: site) }
  var cipher: RowCipher { RowCipher(site: site, keys: keys) }

  init(_ site: String, in state: StateBuilder, keys: KeyRing, _ findings: Findings) {
    self.site = site
    self.state = state
    self.keys = keys
    self.findings = findings
  }

  /// Returns a row with its changes. An absent row is empty, and one that does not open is nil.
  func row(_ name: RowName) throws -> PlainRow? {
    if let known = edited[name] { return known.row }
    guard let sealed = try table.present(name) else { return PlainRow(name) }
    do { return try cipher.open(sealed) } catch {
      if damaged.insert(name).inserted {
        findings.report("site \(site): the row '\(name)' may lack a later protection: \(error)")
      }
      return nil
    }
  }

  /// Changes a row, and returns whether it differs then.
  @discardableResult
  func edit(_ name: RowName, as action: RowAction, _ change: (inout PlainRow) -> Void) throws
    -> Bool
  {
    guard let old = try row(name) else { return false }
    var new = old
    change(&new)
    guard new.facts != old.facts || new.content != old.content else { return false }
    edited[name] = (new, action)
    return true
  }

  /// The changed rows as facts of the journal.
  var facts: [Fact] {
    let rows = edited.values.map { $0.row.next(by: PlainRow.Command($0.action, by: "restore")) }
    return rows.sorted { $0.name.id.lexicographicallyPrecedes($1.name.id) }.flatMap { row in
      do { return try cipher.facts(of: row, at: site) } catch {
        findings.report("site \(site): the row '\(row.name)' lacks a later protection: \(error)")
        return [Fact]()
      }
    }
  }

  /// Returns the series that have a copy of an instance or of a file.
  func series(withFile name: [UInt8]) throws -> [SeriesID] {
    try name.isEmpty
      ? []
      : state.fileTable.copies(named: name, at: site).compactMap {
        try state.objectTable.entry($0.objectID)?.series
      }
  }

  /// Takes the objects of a study or a series away from other sites. The owner shares them again
  /// when the gate admits them.
  func unshare(_ subject: [UInt8]) throws {
    for match in try state.nameTable(of: site).matches(of: subject) {
      try edit(RowName(.object, match.objectID.bytes), as: .rewrap) { $0.facts.collection = "" }
    }
  }
}

extension RowCipher {
  /// Seals a row that a restore writes, and returns it as facts of the journal.
  func facts(of row: PlainRow, at site: String) throws -> [Fact] {
    try commit(of: [row]).rows.map {
      Fact(
        key: LaterDecisions.key(of: $0, at: site),
        value: .row(RowFact(row: $0, writtenAtMilliseconds: row.content.writtenAtMilliseconds)))
    }
  }
}
