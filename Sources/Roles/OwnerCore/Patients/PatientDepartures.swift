import Base
import SiteRules

extension PatientRegister {
  /// The most studies of one person whose files are read to rebuild an alias.
  private static let readStudies = 100

  /// Takes from a patient's record what only these studies have stated, which have left. The draft
  /// must have the patient's objects.
  package func forget(_ studies: Set<StudyID>, of id: PatientID) async throws {
    guard var record = self[id] else { return }
    var left = statements(
      in: draft.found.objects(of: .patient(id)).filter { studies.contains($0.lineage.study) })
    var kept = statements(in: objects(of: id))
    try await read(&left)
    if record.hasSeveralPeople || kept.count <= Self.readStudies { try await read(&kept) }
    let isRead = kept.allSatisfy(\.isRead)
    if record.hasSeveralPeople, isRead { record.propose(splits: kept.splits) }
    let stated = kept.record
    for alias in exchange(&record.aliases, with: []) {
      if alias.isUnconfirmed {
        let isTheirs = left.contains { $0.otherIDs.contains(alias) }
        if !isTheirs || !isRead || stated.aliases.contains(alias) { record.add(alias) }
      } else if left.contains(where: { PatientMatch.fits($0.alias, alias) }) {
        for var own in stated.confirmed where PatientMatch.fits(own, alias) {
          if !isRead { own.issuer = alias.issuer }
          record.add(own)
        }
      } else {
        record.add(alias)
      }
    }
    // The hospital has said this of the Patient ID, whichever studies state it too.
    if let present = self[id]?.confirmed.first, present.isAnnounced,
      self[id]?.hasSeveralPeople == false, stated.patientIDs.contains(present.id)
    {
      record.add(present, isPresent: true)
    }
    // A record of very many people has had no room for all their aliases.
    if self[id]?.hasSeveralPeople == true { for alias in stated.confirmed { record.add(alias) } }
    if kept.isEmpty { record.aliases = [] }
    write(record, of: id, isAdopted: isAdopted(id))
    for study in kept.map(\.study)
    where !record.patientIDs.contains(draft[.study(study)].content.patient) {
      try assign(study, to: id)
    }
  }
}
