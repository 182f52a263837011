import Base
import ImagePipeline
import Keys
import MasterState
import Messages

extension LaterDecisions {
  /// Reports the later holds and rules. Returns further versions of holds, with the studies whose
  /// pictures came under them only after the restored time, and so return to a place without one.
  func extendedHolds(at restored: RestoredSite, of filings: [LaterFiling]) throws -> [Fact] {
    var studiesByToken: [[UInt8]: [[UInt8]]] = [:]
    for filing in filings {
      guard let own = try restored.table.present(RowName(.study, filing.study))?.facts else {
        continue
      }
      let later = Set([filing.laterStudy, filing.patient] + filing.consents)
      for name in later.subtracting([filing.study, own.parent] + own.consents) {
        studiesByToken[Holds.token(for: name), default: []].append(filing.study)
      }
    }
    return try holds(at: restored.site, in: restored.state, restored.findings).flatMap { hold in
      let tokens = hold.facts?.tokens ?? []
      let missing = Set(tokens.flatMap { studiesByToken[$0] ?? [] })
        .filter { !tokens.contains(Holds.token(for: $0)) }.inOrder
      return hold.extended(by: missing, at: restored.site, keys: restored.keys, restored.findings)
    }
  }

  /// Returns the holds that will be in force at a site, and reports those that the state lacks.
  private func holds(at site: String, in state: StateBuilder, _ findings: Findings) throws
    -> [SealedRow]
  {
    let table = state.rowTable(of: site)
    var holds = try state.holdTable(of: site).all().compactMap {
      try table.present(RowName(.typed, $0))
    }
    for fact in objections where fact.key?.scope == site {
      guard case .row(let stated) = fact.value, let row = stated.row, let own = row.facts,
        own.effect == .hold, try table.present(row.name)?.version ?? 0 < row.version
      else { continue }
      guard !own.tokens.isEmpty else {
        findings.remark("a later rule of retention at the site \(site) stays in force")
        continue
      }
      holds = holds.filter { $0.id != row.id } + [row]
      findings.remark("the later legal hold \(row.id.shortID) at the site \(site) stays in force")
    }
    return holds
  }

  /// Reports the later holds whose subjects no source has.
  func reportEmptyHolds(in state: StateBuilder, _ findings: Findings) throws {
    for fact in objections {
      guard let site = fact.key?.scope, case .row(let stated) = fact.value, let row = stated.row,
        let own = row.facts, own.effect == .hold, !own.parent.isEmpty,
        try state.nameTable(of: site).matches(of: own.parent, samples: true).isEmpty
      else { continue }
      findings.remark(
        "the sources lack the subject \(own.parent.shortID) of the legal hold \(row.id.shortID)")
    }
  }
}

extension SealedRow {
  /// Returns the next version of this hold, which also covers the studies.
  func extended(by studies: [[UInt8]], at site: String, keys: KeyRing, _ findings: Findings)
    -> [Fact]
  {
    if studies.isEmpty { return [] }
    let cipher = RowCipher(site: site, keys: keys)
    let problem = "hold the studies \(studies.map(\.hex).joined(separator: ", ")) again"
    do {
      var row = try cipher.open(self).next(by: PlainRow.Command(.retain, by: "restore"))
      row.facts.tokens = (row.facts.tokens + studies.map(Holds.token)).inOrder
      guard row.facts.tokens.count <= RowLimits.tokens else {
        findings.report("\(problem): the hold \(id.shortID) has no room for them")
        return []
      }
      let time = row.content.writtenAtMilliseconds
      return try cipher.commit(of: [row]).rows.map {
        Fact(
          key: LaterDecisions.key(of: $0, at: site),
          value: .row(RowFact(row: $0, writtenAtMilliseconds: time)))
      }
    } catch {
      findings.report("\(problem): \(error)")
      return []
    }
  }
}
