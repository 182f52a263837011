import Base
import ImagePipeline
import MasterState
import Messages
import SiteMessages
import SiteRules

/// Where the pictures of a restored study were filed later, by a move, a merge or a correction.
struct LaterFiling: Hashable {
  /// The id of the restored study.
  let study: [UInt8]
  /// The id of the later study, which is another one after new UIDs.
  let laterStudy: [UInt8]
  let patient: [UInt8]
  let consents: [[UInt8]]
}

extension RestoredSite {
  /// Returns where the pictures of restored studies were filed later.
  ///
  /// - Parameter forEachFact: calls its argument for each fact in the later blocks.
  func filings(
    _ decisions: LaterDecisions, forEachFact: ((Fact, FactKey) throws -> Void) throws -> Void
  ) throws -> [LaterFiling] {
    var studies: [[UInt8]: [RowFacts]] = [:]
    var parents: [[UInt8]: Set<[UInt8]>] = [:]
    // The restored series that have instances of each later series.
    var origins: [[UInt8]: Set<SeriesID>] = [:]
    try forEachFact { fact, key in
      if case .object(let object) = fact.value, let record = object.record, record.site == site {
        for file in record.files {
          origins[object.seriesID, default: []].formUnion(try series(withFile: file.instanceToken))
        }
      }
      guard key.scope == site, case .row(let stated) = fact.value, let row = stated.row,
        [.study, .series].contains(row.kind), let facts = row.facts,
        try table.present(row.name)?.version ?? 0 < row.version, (try? cipher.open(row)) != nil
      else { return }
      if row.kind == .study { return studies[row.id, default: []].append(facts) }
      parents[row.id, default: []].insert(facts.parent)
      if let own = SeriesID(row.id) { origins[row.id, default: []].insert(own) }
    }
    var filings = Set(
      decisions.studies.filter { $0.site == site }.map {
        LaterFiling(
          study: $0.name.id, laterStudy: $0.name.id, patient: $0.patient, consents: $0.consents)
      })
    for (series, restored) in origins where !restored.isEmpty {
      let known = try table.present(RowName(.series, series))?.facts?.parent
      for later in parents[series] ?? Set([known ?? []]) {
        guard let facts = try studies[later]?.last ?? table.present(RowName(.study, later))?.facts
        else { continue }
        for study in try restored.compactMap({ try state.study(of: $0, at: site)?.id })
        where study != later {
          filings.insert(
            LaterFiling(
              study: study, laterStudy: later, patient: facts.parent, consents: facts.consents))
        }
      }
    }
    return filings.sorted { ($0.study + $0.laterStudy).hex < ($1.study + $1.laterStudy).hex }
  }

  /// Extends each later objection to the other Patient IDs that its patient has in the restored
  /// state, and to those who may be the same person there. A later move may have taken these away.
  func extendObjections(_ decisions: LaterDecisions) throws {
    let stated = decisions.objections.compactMap(\.key)
    let objected = Set(stated.filter { $0.scope == site && $0.rowKind == .consent }.map(\.id))
    var ids: Set<String> = []
    for token in objected {
      if try table.present(RowName(.consent, token))?.facts?.withheld == true { continue }
      for name in try state.typedRowIndex(of: site).names(.token(token)) {
        guard let record = try row(name)?.value(PatientRecord.self) else { continue }
        ids.formUnion(record.patientIDs)
        for other in record.doubtedPatients {
          let theirs = try row(PatientRecord.rowType.name(for: other.bytes))
          ids.formUnion(theirs?.value(PatientRecord.self)?.patientIDs ?? [])
        }
      }
    }
    if ids.isEmpty { return }
    let naming = try SiteNaming(site: site, keys: keys)
    for id in ids {
      let token = naming.consentToken(id).bytes
      if objected.contains(token) { continue }
      try edit(RowName(.consent, token), as: .withhold) { row in
        row.facts.withheld = true
        row.content.patient = id
      }
    }
  }

  /// Withholds the studies whose pictures came to an objector only after the restored time. They
  /// stay with their former patients, but their rows get the objector's consent.
  func keepObjections(_ decisions: LaterDecisions, of filings: [LaterFiling]) throws {
    let keys = decisions.objections.compactMap(\.key)
    let objected = Set(keys.filter { $0.scope == site }.map(\.id))
    for filing in filings {
      let name = RowName(.study, filing.study)
      let withheld = try filing.consents.filter {
        try objected.contains($0) || table.present(RowName(.consent, $0))?.facts?.withheld == true
      }
      guard !withheld.isEmpty, try table.present(name) != nil else { continue }
      try edit(name, as: .withhold) { row in
        let known = row.facts.consents
        let missing = withheld.filter { !known.contains($0) }
        row.facts.consents = (known + missing).suffix(RowLimits.consents)
      }
    }
  }
}
