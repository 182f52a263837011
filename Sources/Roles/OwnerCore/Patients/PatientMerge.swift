import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Makes two patients one (docs/use/patients.md#decisions).
///
/// The first commit has both rows, the labels, the objections, and as many studies as fit. Until
/// the others have followed, every act takes them as the survivor's.
package struct PatientMerge {
  let register: PatientRegister
  /// The most studies that the draft may give another patient.
  let studiesAtOnce: Int
  private var draft: Draft { register.draft }

  package init(register: PatientRegister, studiesAtOnce: Int) {
    self.register = register
    self.studiesAtOnce = studiesAtOnce
  }

  /// Throws `SeveralPatients` if the two cannot be merged as they are. The draft must have their
  /// objects.
  package func check(_ source: PatientID, into target: PatientID) throws {
    _ = try joinedRecord(source, target, keepsAliases: true)
    _ = try joinedLabels(source, target)
  }

  /// Drafts the merge. The draft must have the objects of both.
  ///
  /// - Parameter keepsAliases: whether the ids and names of `source` go on to name the person.
  package func merge(_ source: PatientID, into target: PatientID, keepsAliases: Bool = true)
    async throws
  {
    let record = try joinedRecord(source, target, keepsAliases: keepsAliases)
    let labels = try joinedLabels(source, target)
    let objections = PatientObjections(register)
    var hasObjected = false
    for id in [source, target] {
      let consents = try await objections.consents(of: id)
      try await register.survey(consents.map(\.token.bytes))
      for consent in consents {
        draft.depend(on: .consent(consent.token))
        if objections.isWithheld(consent) { hasObjected = true }
      }
    }
    let former = (register[source]?.formerIDs ?? []).compactMap { PatientID($0) }
    try await register.load(former)
    try await register.survey(record.patientIDs.map { draft.naming.consentToken($0).bytes })

    let moved = register.studies(of: source)
    let unnamed = register.studies(of: target).filter {
      !record.patientIDs.contains(draft[.study($0)].content.patient)
    }
    register.write(record, of: target, isAdopted: true)
    for id in [source] + former.filter({ register[$0] != nil }) {
      register.write(PatientRecord(mergedInto: target.bytes), of: id, isAdopted: false)
    }
    draft.depend(on: .labels(.patient(source)))
    if labels != draft.labels(of: .patient(target)) {
      draft[.labels(.patient(target))].content.labels = labels
    }
    // A study without an id comes first, because the person's objection reaches it only here.
    let first = moved.filter { PatientConsent(of: $0, in: draft).study != nil }.union(unnamed)
    let room = max(0, studiesAtOnce - draft.patients.placed.values.reduce(0) { $0 + $1.count })
    for study in first.sorted() + moved.subtracting(first).sorted().prefix(room) {
      try register.assign(study, to: target)
    }
    // An upload may commit a study of the source before this draft.
    draft.patients.merged.append(source)
    try await register.relate(target)
    try await objections.extend(around: target, hasObjected: hasObjected)
  }

  /// Gives the survivor all studies that a merged patient still has.
  package static func complete(
    _ source: PatientID, by committer: Committer, isAnnounced: Bool = false
  ) async throws {
    try await committer.attempting { draft in
      draft.patients.isAnnounced = isAnnounced
      let register = PatientRegister(draft)
      try await draft.load([source.bytes], .samples)
      let target = register.survivor(of: source)
      if target == source { return }
      try await register.load([target])
      draft.depend(on: .patient(source))
      for study in register.studies(of: source) { try register.assign(study, to: target) }
      try await committer.unattended.commit(draft)
    }
  }

  private func joinedRecord(_ source: PatientID, _ target: PatientID, keepsAliases: Bool)
    throws(RPCError) -> PatientRecord
  {
    for id in [source, target] {
      guard register.isAdopted(id) else { throw PatientRegister.unreadable(id) }
      guard register[id]?.hasSeveralPeople == true else { continue }
      throw RPCError(
        .severalPatients,
        "the studies of the patient \(id.shortID) may be of several people; decide that first")
    }
    var leaving = register[source] ?? PatientRecord()
    var record = register[target] ?? PatientRecord()
    let wasAnnounced = leaving.doubts.contains {
      $0.otherPatient == target.bytes && $0.announced != nil
    }
    if draft.patients.isAnnounced || wasAnnounced, let id = leaving.patientIDs.first {
      leaving.markAnnounced(id)
    }
    for alias in leaving.aliases where keepsAliases {
      guard record.add(alias, sparing: { register.statedAliases(of: [source, target]) }) else {
        throw RPCError(
          .severalPatients,
          "a patient may have \(PatientRecord.Limits.aliases) aliases; move the studies instead")
      }
    }
    record.formerIDs = (leaving.formerIDs + record.formerIDs + [source.bytes])
      .suffix(PatientRecord.Limits.formerIDs)
    for doubt in leaving.doubts where doubt.announced == nil {
      if let other = PatientID(doubt.otherPatient) { record.doubt(other, because: doubt.reason) }
    }
    let announced = (leaving.doubts + record.doubts).filter { $0.announced != nil }
    for other in leaving.strangers.compactMap({ PatientID($0) }) { record.separate(from: other) }
    for doubt in announced {
      guard let other = PatientID(doubt.otherPatient) else { continue }
      record.doubt(other, because: doubt.reason, announced: doubt.announced)
    }
    let own = record.formerIDs + [target.bytes]
    record.doubts.removeAll { own.contains($0.otherPatient) }
    record.strangers.removeAll(where: own.contains)
    return record
  }

  /// Returns the labels of both patients. A key with different values gets all of them.
  private func joinedLabels(_ source: PatientID, _ target: PatientID) throws(RPCError) -> [Label] {
    let own = draft.labels(of: .patient(target))
    let added = draft.labels(of: .patient(source)).filter { !own.contains($0) }
    if added.isEmpty { return own }
    let labels = (own + added).sorted { $0.key < $1.key }
    let statements = [own, draft.labels(of: .patient(source))].map { labels in
      labels.filter { Label.statementKeys.contains($0.key) }
    }
    let sources = statements.map { [$0[Label.source], $0[Label.date], $0[Label.withdrawn]] }
    // The source and the date of one diagnosis must not be given to another.
    guard statements.contains([]) || sources[0] == sources[1], (try? labels.check()) != nil else {
      throw RPCError(
        .unusableLabels,
        "the patients \([source, target].listed) have labels that cannot be joined, such as"
          + " diagnoses of different sources; set them on the studies, or remove one of them")
    }
    return labels
  }
}
