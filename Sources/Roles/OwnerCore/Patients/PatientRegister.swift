import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Reads and writes the rows of patients in a draft (docs/use/patients.md).
package struct PatientRegister {
  package let draft: Draft
  package var naming: SiteNaming { draft.naming }

  /// The token of a row that was compared with all studies of its patient.
  package static let adoptedMark = PatientRecord.rowType.mark(ofVersion: 1)
  /// The token of a row with a doubt.
  package static let doubtMark = PatientRecord.rowType.mark(ofVersion: 0)
  /// The most studies that change their patient in one commit.
  package static let studiesAtOnce = 500

  package init(_ draft: Draft) { self.draft = draft }

  // MARK: Reading

  /// The patient's record after the commit, or nil if the draft has none.
  package subscript(id: PatientID) -> PatientRecord? { draft[.patient(id)].value() }

  package func isAdopted(_ id: PatientID) -> Bool {
    draft[.patient(id)].facts.tokens.contains(Self.adoptedMark)
      && (!draft.damaged.contains(.patient(id)) || draft.patients.examined.contains(id))
  }

  /// Returns the loaded patients whose rows have this token.
  package func holders(of token: [UInt8]) -> [PatientID] {
    draft.rows(withToken: token).filter { $0.facts.type == PatientRecord.rowType.number }
      .compactMap { PatientID($0.facts.parent) }
  }

  /// Returns the patient who has the studies of this one: another one after a merge.
  package func survivor(of id: PatientID) -> PatientID {
    if let record = self[id] { return PatientID(record.mergedInto) ?? id }
    return holders(of: id.bytes).first ?? id
  }

  /// Whether the patient has a study, also a removed one. The draft must have loaded the patient.
  package func hasStudies(_ id: PatientID) -> Bool {
    draft.surveys[id.bytes]?.patientIDs.isEmpty == false || draft.patients.placed[id] != nil
      || !draft.found.objects(of: .patient(id)).isEmpty
  }

  func isCrowded(_ token: [UInt8]) -> Bool { draft.surveys[token]?.isCrowded == true }

  /// Asks for those of these ids and tokens that the draft has not surveyed.
  package func survey(_ names: some Sequence<[UInt8]>) async throws {
    try await draft.load([], .samples, surveyed: names.filter { draft.surveys[$0] == nil })
  }

  /// Loads the rows of these patients, and whether they have studies.
  package func load(_ ids: some Sequence<PatientID>) async throws {
    let new = ids.filter { draft.surveys[$0.bytes] == nil }
    try await draft.load(
      [], .samples, typed: new.map { RowName.patient($0).id }, surveyed: new.map(\.bytes))
  }

  /// Loads all objects of these patients.
  package func loadObjects(of ids: some Sequence<PatientID>) async throws {
    let new = Set(ids).subtracting(draft.patients.loaded)
    try await draft.load(new.map(\.bytes), .objects)
    draft.patients.loaded.formUnion(new)
  }

  /// Returns the loaded objects of the studies that the patient will have after the commit.
  package func objects(of id: PatientID) -> [FoundObject] {
    draft.found.objects(of: .patient(id)).filter {
      draft[.study($0.lineage.study)].facts.parent == id.bytes
    }
  }

  /// Returns the studies that the patient will have. The draft must have the patient's objects.
  package func studies(of id: PatientID) -> Set<StudyID> {
    Set(objects(of: id).map(\.lineage.study)).union(draft.patients.placed[id] ?? [])
  }

  // MARK: Doubts

  /// Whether staff have declared the two to be different people.
  package func areStrangers(_ one: PatientID, _ other: PatientID) -> Bool {
    func excludes(_ one: PatientID, _ other: PatientID) -> Bool {
      let ids = [other.bytes] + (self[other]?.formerIDs ?? [])
      return self[one]?.strangers.contains(where: ids.contains) == true
    }
    return excludes(one, other) || excludes(other, one)
  }

  /// Returns the proposed merges that still need a decision. A row keeps a doubt although the other
  /// patient has been merged or erased, or has lost the alias.
  package func openDoubts(of id: PatientID) async throws -> [PatientDoubt] {
    guard let record = self[id] else { return [] }
    try await load(record.doubtedPatients)
    try await load(record.doubtedPatients.map(survivor))
    var seen: Set<PatientID> = [id]
    let announced = record.doubts.filter { $0.announced != nil }
    return (announced + record.doubts).compactMap { doubt -> PatientDoubt? in
      guard let other = PatientID(doubt.otherPatient).map(survivor), seen.insert(other).inserted,
        hasStudies(other)
      else { return nil }
      // A decision of staff ends such a doubt, so this one is later than any.
      if let values = doubt.announced {
        return PatientDoubt(reason: doubt.reason, otherPatient: other.bytes, announced: values)
      }
      guard !areStrangers(id, other), let theirs = self[other],
        let reason = PatientMatch.doubt(between: record, and: theirs)
          ?? (doubt.reason == .corrected ? .corrected : nil)
      else { return nil }
      return PatientDoubt(reason: reason, otherPatient: other.bytes)
    }
  }

  /// Returns the tokens of the rows that may be of the same person as these aliases.
  package func searchTokens(for aliases: [PatientAlias]) -> [[UInt8]] {
    aliases.flatMap { alias in
      let own = naming.tokens(of: alias)
      let other = naming.token(ofOtherID: PatientTraits.id(from: alias.id))
      return alias.isUnconfirmed
        ? [own.id, other] : own.all + [other, naming.token(ofNameIn: alias)]
    }.filter { !$0.isEmpty }
  }

  /// Surveys the tokens, and adopts the patients under them. The commit then fails if a further
  /// patient gets one of the aliases meanwhile.
  package func search(for aliases: [PatientAlias], and further: [[UInt8]] = []) async throws
    -> [PatientID]
  {
    let tokens = searchTokens(for: aliases)
    try await survey(tokens + further)
    let stored = (tokens + further).filter { !isCrowded($0) }
      .flatMap { draft.surveys[$0]?.patientIDs ?? [] }
    try await adopt(stored.compactMap { PatientID($0) })
    for alias in aliases {
      let own = naming.tokens(of: alias)
      let widest = alias.isUnconfirmed ? [own.id] : own.all
      let counted: [[UInt8]] = [
        widest.first { !isCrowded($0) } ?? [], naming.token(ofNameIn: alias),
        alias.isUnconfirmed ? [] : naming.token(ofOtherID: PatientTraits.id(from: alias.id)),
      ]
      for token in counted where !isCrowded(token) { draft.depend(onToken: token) }
    }
    // A value that many people have suggests nothing.
    return Set(tokens.filter { !isCrowded($0) }.flatMap(holders)).sorted()
  }

  /// Proposes merges with the patients who may be the same person, and extends objections to them.
  /// Call it when a patient has got an alias.
  package func relate(_ id: PatientID, searching further: [[UInt8]] = []) async throws {
    let others = try await search(for: self[id]?.aliases ?? [], and: further).filter { $0 != id }
    try await load(others)
    for other in others where hasStudies(other) {
      guard let own = self[id], let theirs = self[other],
        let reason = PatientMatch.doubt(between: own, and: theirs)
      else { continue }
      proposeMerge(of: id, and: other, because: reason)
    }
    guard let record = self[id], record.aliases.count > 1 || !record.doubtedPatients.isEmpty
    else { return }
    try await PatientObjections(self).extend(around: id)
  }

  func proposeMerge(of one: PatientID, and other: PatientID, because reason: DoubtReason) {
    if areStrangers(one, other) { return }
    edit(one) { $0.doubt(other, because: reason) }
    edit(other) { $0.doubt(one, because: reason) }
  }

  // MARK: Writing

  package func write(_ record: PatientRecord, of id: PatientID, isAdopted: Bool) {
    let marks: [[UInt8]] = [
      isAdopted ? Self.adoptedMark : [], record.hasDoubts ? Self.doubtMark : [],
    ]
    draft[.patient(id)].set(record, parent: .patient(id), tokens: naming.tokens(of: record) + marks)
  }

  /// Changes the record of a patient who has one. Returns whether its value has changed.
  @discardableResult
  package func edit(_ id: PatientID, _ change: (inout PatientRecord) -> Void) -> Bool {
    guard var record = self[id] else { return false }
    change(&record)
    if record == self[id] { return false }
    write(record, of: id, isAdopted: isAdopted(id))
    return true
  }

  /// Returns an id that no stored, merged or erased patient has.
  ///
  /// - Parameter values: what further ids are derived from, if `usual` is not free.
  package func freeID(_ usual: PatientID?, else values: [String]) async throws -> PatientID {
    func isFree(_ id: PatientID) -> Bool {
      self[id] == nil && !hasStudies(id) && holders(of: id.bytes).isEmpty
        && draft.surveys[id.bytes]?.erased != true
    }
    var ids = usual.map { [$0] } ?? []
    for first in stride(from: 0, to: 4096, by: 4) {
      try await load(ids)
      if let free = ids.first(where: isFree) { return free }
      ids = (first..<first + 4).map { naming.furtherPatientID(values, attempt: $0) }
    }
    throw RPCError(.internalError, "the master says that all ids for a new patient are in use")
  }

  /// Gives a study to a patient. The study keeps its Patient ID if the patient has that one, and
  /// keeps all its consents.
  ///
  /// - Parameter stated: the Patient ID that the study's files state from now on.
  package func assign(_ study: StudyID, to patient: PatientID, stating stated: String? = nil) throws
  {
    var row = draft[.study(study)]
    let ids = self[patient]?.patientIDs ?? []
    let own = stated ?? row.content.patient
    let isKept = ids.contains(own) || ids.isEmpty && PatientTraits.id(from: own).isEmpty
    row.facts.parent = patient.bytes
    row.content.patient = isKept ? own : ids.first ?? ""
    draft[row.name] = row
    draft.patients.placed[patient, default: []].insert(study)
    // A merge or an erasure of the patient must not miss this study.
    draft.depend(on: .patient(patient))
    draft.addOwnConsent(to: study)
    guard !row.content.patient.isEmpty else { return }
    let consent = PatientConsent(id: row.content.patient, naming)
    try draft.add(consents: [consent.token], to: study)
    if row.version > 0, draft[.consent(consent.token)].facts.withheld,
      !draft.before(row.name).facts.consents.contains(consent.token.bytes)
    {
      draft.patients.withheld.insert(consent)
    }
  }
}

/// What a draft has learned about patients, and what must follow its commit.
package struct PatientWork {
  /// The patients whose objects are all loaded.
  package var loaded: Set<PatientID> = []
  /// The patients whom the draft has tried to adopt.
  var examined: Set<PatientID> = []
  /// The most studies of one patient whose files an adoption reads.
  package var readStudies = Int.max
  var statedIDs: [ObjectID: StatedIDs] = [:]
  /// The studies that the draft gives to each patient.
  package var placed: [PatientID: Set<StudyID>] = [:]
  /// The studies to which a label gives another Patient ID, and which still need their patient.
  var labelled: [StudyID: PatientAlias] = [:]
  /// The merged patients, who may have further studies after the commit.
  var merged: [PatientID] = []
  /// The objections that reach further series, which must leave their collections.
  package var withheld: Set<PatientConsent> = []
  /// Whether the draft follows the hospital's announcements, or completes such a merge.
  package var isAnnounced = false
  /// The stored patients who are merged into another, lose a value, or get a Patient ID, by an
  /// announcement in this draft.
  package var rewritten: Set<PatientID> = []
}

/// Completes the merges and objections of a draft that was committed.
struct PatientRule: CommitRule {
  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    for patient in exchange(&draft.patients.merged, with: []) {
      try await PatientMerge.complete(
        patient, by: committer, isAnnounced: draft.patients.isAnnounced)
    }
    let consents = exchange(&draft.patients.withheld, with: [])
    if consents.isEmpty { return }
    let isAnnounced = draft.patients.isAnnounced
    try await committer.attempting { draft in
      draft.patients.isAnnounced = isAnnounced
      try await PatientObjections(PatientRegister(draft)).unshare(consents)
      try await committer.unattended.commit(draft)
    }
  }
}

extension RowName {
  package static func patient(_ id: PatientID) -> RowName {
    PatientRecord.rowType.name(for: id.bytes)
  }
}

extension Subject {
  package var patientID: PatientID? { level == .patient ? PatientID(bytes) : nil }
}

extension Sequence<PatientID> {
  /// The first ids, for a message.
  package var listed: String {
    let ids = sorted().map(\.shortID)
    return ids.prefix(20).joined(separator: ", ")
      + (ids.count > 20 ? " and \(ids.count - 20) more" : "")
  }
}
