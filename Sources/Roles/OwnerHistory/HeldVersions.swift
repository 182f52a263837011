import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Shows the former reports that legal holds keep, also after the masters' history has expired.
struct HeldVersions {
  let draft: Draft
  /// The page and the HTTP API show nothing of a withheld patient.
  private var isForWeb: Bool { draft.context.standIn != nil }

  /// Returns an entry with the whole text of each selected report.
  ///
  /// - Parameter subjects: the loaded subjects of the selection's target.
  func entries(for selection: ChangeSelection, of subjects: [Subject]) async throws
    -> [HistoryEntry]
  {
    guard selection.commandDigits.isEmpty else { return [] }
    var rows: [KeptRow] = []
    if selection.target != nil {
      rows = try await self.rows(of: subjects)
    } else if selection.latestCommands == 0, !isForWeb {
      try await draft.owner.forEachPage(ofType: KeptStatements.rowType, draft.context) {
        page, cipher in
        rows += page.compactMap { try? cipher.open($0) }.compactMap { KeptRow($0) }
      }
    }
    let person = Identity.person(named: selection.person)
    var entries: [HistoryEntry] = []
    for value in rows.map(\.value) where value.state == .held {
      guard let report = value.labels.first, value.timeMilliseconds >= selection.sinceMilliseconds,
        selection.person.isEmpty || Identity.person(named: value.person) == person
      else { continue }
      let text = try await draft.owner.wholeText(of: report, draft.context)
      let change = "a legal hold keeps a former report on \(value.patientID.shortID): \(text)"
      entries.append(
        HistoryEntry(
          command: value.command, person: value.person, timeMilliseconds: value.timeMilliseconds,
          action: .label, subject: value.holderID, change: change))
    }
    return entries
  }

  /// Returns the rows of these subjects, and of the levels above and below them.
  private func rows(of subjects: [Subject]) async throws -> [KeptRow] {
    let lineages = subjects.flatMap(draft.found.objects(of:)).map(\.lineage)
      .filter { !isForWeb || !draft.isWithheld($0.study) }
    let anchors = Set(lineages.flatMap { [Subject.patient($0.patient), .study($0.study)] })
    let register = PatientRegister(draft)
    let patients = subjects.compactMap(\.patientID)
    let own = patients.flatMap { [$0.bytes] + (register[$0]?.formerIDs ?? []) }
    return try await draft.keptRows(under: anchors.map(\.bytes) + own).filter { kept in
      let isBelow = anchors.contains(kept.anchor)
      if patients.isEmpty { return isBelow }
      // A patient's history has the reports on that person, wherever their studies are.
      if own.contains(kept.value.patientID) { return isBelow || !isForWeb }
      return isBelow && kept.value.aliases.isEmpty
    }
  }
}
