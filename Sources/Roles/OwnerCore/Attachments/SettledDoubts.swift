import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// Ends a doubt in the commit that gives its study to the patient whom the doubt names, as a move,
/// a correction or a merge does.
struct SettledDoubts: CommitRule {
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws {
    for row in draft.rows(withToken: Draft.doubtfulStudyMark) {
      guard let study = StudyID(row.facts.parent) else { continue }
      let former = Self.personIDs(of: study, in: draft.before)
      let gained = Self.personIDs(of: study, in: { draft[$0] }).subtracting(former)
      for doubt in draft.doubts(of: study).open where gained.contains(doubt.otherPatient) {
        // An undo takes back what waits together with the rows that it has come from.
        if action == .undo, draft.owner.handler(for: doubt) != nil { continue }
        try await draft.end(doubt, of: study, accepting: true)
      }
    }
  }

  /// Returns the id of a study's patient, and those of the patients who were merged into that one.
  private static func personIDs(of study: StudyID, in row: (RowName) -> PlainRow) -> Set<[UInt8]> {
    guard let id = PatientID(row(.study(study)).facts.parent) else { return [] }
    let record: PatientRecord? = row(.patient(id)).value()
    return Set([id.bytes] + (record?.formerIDs ?? []))
  }
}
