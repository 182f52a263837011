import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// The rules of an undo for patients' rows, which uploads keep changing
/// (docs/use/patients.md#decisions).
extension PatientRegister {
  /// Takes one change of a patient's row back, and keeps the later ones. Returns false if the row
  /// is no patient's, or if the patient has been merged since.
  func revert(_ after: PlainRow, to before: PlainRow) -> Bool {
    guard let id = PatientID(after.facts.parent), after.name == .patient(id),
      let present = self[id], let new: PatientRecord = after.value(), present != new,
      present.mergedInto == new.mergedInto
    else { return false }
    if let old: PatientRecord = before.value() {
      let isAdopted = before.facts.tokens.contains(Self.adoptedMark)
      write(present.reverting(new, to: old), of: id, isAdopted: isAdopted)
    } else {
      guard present.formerIDs == new.formerIDs else { return false }
      draft[after.name].delete()
    }
    return true
  }

  /// Follows an undo of patients' rows. A study that has joined a patient by an alias that is now
  /// gone is proposed for a split, and objections cover the doubts that have returned.
  func reviewUndo() async throws {
    let ids = draft.changes.filter { $0.facts.type == PatientRecord.rowType.number }
      .compactMap { PatientID($0.facts.parent) }.sorted()
    for id in ids {
      guard let record = self[id], record.mergedInto.isEmpty else { continue }
      let former: PatientRecord? = draft.before(.patient(id)).value()
      if let lost = former?.aliases(missingIn: record), !lost.isEmpty {
        try await loadObjects(of: [id])
        let studies = statements(in: objects(of: id))
        var strays = studies.filter { study in
          // An undo of a correction also brings the former files back.
          draft[study.witness.row].facts == draft.before(study.witness.row).facts
            && record.alias(fitting: study.alias) == nil
            && lost.contains { PatientMatch.fits($0, study.alias) }
        }
        let endsMerge = former?.formerIDs != record.formerIDs
        if !endsMerge, !strays.isEmpty, strays.count == studies.count, strays.splits.isEmpty {
          // The PACS has since corrected all studies, so a split would leave the patient none.
          try await read(&strays)
          edit(id) { record in
            for stray in strays.reversed() { record.add(stray.alias, isPresent: true) }
          }
        } else if !strays.isEmpty {
          let split = PatientDoubt(reason: .mixed, studyIDs: strays.map(\.study.bytes))
          edit(id) { record in
            record.propose(splits: [split])
            for stray in strays { record.add(stray.alias) }
          }
        }
      }
      draft.patients.placed[id] = draft.patients.placed[id] ?? []
    }
    for id in ids {
      guard let record = self[id], !record.doubtedPatients.isEmpty || record.doubtedChange != nil
      else { continue }
      try await PatientObjections(self).extend(around: id)
    }
  }
}
