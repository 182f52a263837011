import Base
import ImagePipeline
import Keys
import MasterState
import Messages

extension LaterDecisions {
  /// Returns the rows that keep all later objections, holds and rules in force in a restored state.
  ///
  /// A study may have come to an objector only after the restored time, by a move, a merge or a
  /// correction. It stays with its former patient, but its row gets the objector's consent.
  func rows(for state: StateBuilder, keys: KeyRing, _ findings: Findings) throws -> [Fact] {
    var facts = objections
    facts += try extendedHolds(for: state, keys: keys, findings)
    let objected = Set(facts.compactMap(\.key).map { $0.id + $0.scope.utf8 })
    let command = PlainRow.Command(.withhold, by: "restore")
    for study in studies {
      let table = state.rowTable(of: study.site)
      guard let sealed = try table.present(study.name) else { continue }
      func isWithheld(_ token: [UInt8]) throws -> Bool {
        try objected.contains(token + study.site.utf8)
          || table.present(RowName(.consent, token))?.facts?.withheld == true
      }
      let known = sealed.facts?.consents ?? []
      let missing = try study.consents.filter { try !known.contains($0) && isWithheld($0) }
      if missing.isEmpty { continue }
      let cipher = RowCipher(site: study.site, keys: keys)
      do {
        var row = try cipher.open(sealed).next(by: command)
        row.facts.consents = (known + missing).suffix(RowLimits.consents)
        facts += try cipher.facts(of: row, at: study.site)
      } catch {
        findings.report("withhold the study \(study.name.id.hex) again: \(error)")
      }
    }
    return facts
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
