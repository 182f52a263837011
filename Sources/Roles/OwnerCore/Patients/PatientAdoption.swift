import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// How the files of one stored study name their patient.
package struct StudyStatement {
  package let study: StudyID
  package let values: StudyValues
  /// The object that says most about the patient.
  package let witness: FoundObject
  /// The alias. It has its issuer only if `isRead`.
  package var alias: PatientAlias
  var otherIDs: [PatientAlias] = []
  package var isRead = false
}

extension [FoundObject] {
  /// The values of the study that has these objects. Removed objects count only if all are removed.
  package var studyValues: StudyValues {
    let visible = filter { $0.view?.visibleFiles != 0 }
    let files = (visible.isEmpty ? self : visible).map { FileEntry(metadata: $0.common) }
    return StudyValues(chosenFrom: files.map { StudySource($0) })
  }
}

extension [StudyStatement] {
  /// The splits that the studies suggest: one for each person but the first.
  package var splits: [PatientDoubt] {
    PatientMatch.people(among: map(\.alias)).dropFirst().map { places in
      PatientDoubt(reason: .mixed, studyIDs: places.map { self[$0].study.bytes })
    }
  }

  /// The record that follows from the studies alone.
  package var record: PatientRecord {
    var record = PatientRecord()
    var last: PatientAlias?
    for at in PatientMatch.people(among: map(\.alias)).joined() {
      if exchange(&last, with: self[at].alias) != self[at].alias { record.add(self[at].alias) }
    }
    for other in flatMap(\.otherIDs) where !record.aliases.contains(other) { record.add(other) }
    record.propose(splits: splits)
    return record
  }
}

/// Gives rows to the patients of format 1 (docs/use/patients.md#archives-of-format-1).
extension PatientRegister {
  package static func unreadable(_ id: PatientID) -> RPCError {
    RPCError(
      .notEnoughShadows,
      "files of the patient \(id.shortID) cannot be read now, so it is in doubt whether they are of"
        + " one person; try again, or give the ids of the studies")
  }

  /// Commits the rows of the targets' patients, and completes their merges. An act that follows
  /// then has only its own changes in its history.
  package static func prepare(_ targets: [SubjectTarget], at owner: Owner, _ context: CallContext)
    async throws
  {
    let committer = Committer(.derive, at: owner, context)
    try await committer.attempting { draft in
      let register = PatientRegister(draft)
      let subjects = try await TargetResolver(draft).resolve(targets, .samples)
        .flatMap { (try? $0.get()) ?? [] }
      let ids = Set(subjects.flatMap(draft.found.objects(of:)).map(\.lineage.patient))
      for id in ids.sorted() where register.survivor(of: id) != id {
        try await register.resumeMerge(of: id)
      }
      try await register.adopt(ids.map(register.survivor))
      try await committer.commit(draft)
    }
  }

  /// Completes a merge that was cut off, as a part of its command.
  package func resumeMerge(of id: PatientID) async throws {
    let command = draft[.patient(id)].command
    try await PatientMerge.complete(
      id, by: Committer(.identify, id: command, at: draft.owner, draft.context))
  }

  /// Drafts the rows of those patients who lack them, with their doubts. If the files of a patient
  /// cannot be read, the row follows from the summaries, and the patient is not yet adopted.
  package func adopt(_ ids: [PatientID]) async throws {
    func needsRow(_ id: PatientID) -> Bool {
      !isAdopted(id) && !draft.patients.examined.contains(id) && survivor(of: id) == id
    }
    try await load(ids.filter(needsRow))
    let missing = Set(ids.filter(needsRow)).sorted()
    draft.patients.examined.formUnion(missing)
    try await loadObjects(of: missing)
    var adopted: [PatientID] = []
    for id in missing {
      var studies = statements(in: draft.found.objects(of: .patient(id)))
      if studies.isEmpty { continue }
      if studies.count <= draft.patients.readStudies { try await read(&studies) }
      let derived = studies.record
      var record = self[id] ?? PatientRecord()
      for alias in exchange(&record.aliases, with: derived.aliases) { record.add(alias) }
      record.propose(splits: derived.doubts)
      write(record, of: id, isAdopted: studies.allSatisfy(\.isRead))
      for study in studies.prefix(Self.studiesAtOnce) {
        draft.addOwnConsent(to: study.study)
      }
      adopted.append(id)
    }
    for id in Set(ids).subtracting(missing).sorted() { try await dropDeparted(from: id) }
    for id in adopted {
      // A corrected study has the tokens of its former ids, whose patients may be the same person.
      let former = studies(of: id).flatMap { draft[.study($0)].facts.consents }
      try await relate(id, searching: Array(Set(former)))
    }
  }

  /// Derives the aliases and the splits of a patient anew if one of its people has no study left.
  package func dropDeparted(from id: PatientID) async throws {
    guard var record = self[id], record.hasSeveralPeople,
      draft.patients.examined.insert(id).inserted
    else { return }
    try await loadObjects(of: [id])
    var kept = statements(in: objects(of: id))
    let present = Set(kept.map(\.study.bytes))
    let listed = Set(record.doubts.flatMap(\.studyIDs))
    let isOutdated =
      !listed.isStrictSubset(of: present)
      || record.confirmed.contains { alias in !kept.contains { PatientMatch.fits($0.alias, alias) }
      }
    guard isOutdated, !kept.isEmpty, kept.count <= draft.patients.readStudies else { return }
    try await read(&kept)
    guard kept.allSatisfy(\.isRead) else { return }
    let derived = kept.record
    record.aliases = derived.aliases
    record.propose(splits: derived.doubts)
    write(record, of: id, isAdopted: true)
  }

  /// Returns what the summaries of these objects say about each study, the latest study first.
  package func statements(in objects: [FoundObject]) -> [StudyStatement] {
    var known: [[String]: Int] = [:]
    func rank(_ object: FoundObject, _ id: String) -> [UInt64] {
      let dicom = object.common.dicom ?? DicomAttributes()
      let values = [dicom.patientName, dicom.birthDate, dicom.sex]
      let count = known[values] ?? PatientTraits(PatientAlias(id: "", of: dicom)).knownCount
      known[values] = count
      // Replaced copies and the files of a former patient count last. The latest file has the
      // latest correction.
      let flags = [object.view?.visibleFiles != 0, object.common.patientIDs.first == id]
      return flags.map { $0 ? 1 : 0 } + [UInt64(count), object.record.storedAtMilliseconds]
    }
    let all = Dictionary(grouping: objects, by: \.lineage.study).map { study, objects in
      let id = draft.before(.study(study)).content.patient
      let ranks = objects.map { rank($0, id) }
      let best = objects.indices.max { ranks[$0].lexicographicallyPrecedes(ranks[$1]) }
      let witness = objects[best ?? 0]
      let alias = PatientAlias(id: witness.common.patientIDs.first ?? id, of: witness.common.dicom)
      return StudyStatement(
        study: study, values: objects.studyValues, witness: witness, alias: alias)
    }
    return all.sorted { ($1.values.date, $0.study) < ($0.values.date, $1.study) }
  }

  /// Adds the issuers and the Other Patient IDs, which no summary has. It stops at the first study
  /// whose files cannot be read now.
  package func read(_ studies: inout [StudyStatement]) async throws {
    for at in studies.indices where !studies[at].isRead {
      let witness = studies[at].witness
      if draft.patients.statedIDs[witness.id] == nil {
        do {
          let set = try await draft.attributes(in: witness)
          draft.patients.statedIDs[witness.id] = set.map { StatedIDs($0) } ?? StatedIDs()
        } catch {
          try Task.checkCancellation()
          return
        }
      }
      let stated = draft.patients.statedIDs[witness.id] ?? StatedIDs()
      if !witness.common.patientIDs.isEmpty { studies[at].alias.issuer = stated.issuer }
      studies[at].otherIDs = stated.others
      studies[at].isRead = true
    }
  }
}
