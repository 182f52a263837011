import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Describes the patients of an erasure for its order: their studies, the tokens of their aliases,
/// and their replaced copies in other patients' studies (docs/design/archive.md, section 7).
struct ErasedPatients {
  let draft: Draft

  /// The most replaced files of one patient for which an order is sure to have room.
  private static let namedFiles = 8000

  /// Returns a description of each patient among the ids who has a study, or of whom only replaced
  /// copies are left.
  ///
  /// - Parameters:
  ///   - target: what the ids were resolved from.
  ///   - kept: the aliases of the patients of whom statements are left.
  func describe(
    _ ids: [[UInt8]], of target: SubjectTarget? = nil, kept: [[UInt8]: [PatientAlias]] = [:]
  ) async throws -> [ErasedPatient] {
    let patients = ids.filter { Subject($0)?.level == .patient }
    try await draft.load(patients, .objects)
    var described: [ErasedPatient] = []
    for id in patients {
      let objects = draft.found.objects(named: id).filter { $0.lineage.patient.bytes == id }
      let register = PatientRegister(draft)
      var aliases =
        try objects.isEmpty
        ? aliases(ofForgotten: id, target)
        : register[objects[0].lineage.patient]?.confirmed
          ?? register.statements(in: objects).map(\.alias)
      if aliases.isEmpty, PatientID(id).flatMap({ register[$0]?.confirmed.first }) == nil {
        aliases = kept[id] ?? []
      }
      guard !objects.isEmpty || !aliases.isEmpty else { continue }
      var patient = ErasedPatient(
        patientID: id, studyIDs: Set(objects.map(\.lineage.study)).sorted().map(\.bytes),
        tokens: Array(Set(aliases.flatMap(draft.naming.erasedTokens(of:)))))
      try await addRemovedFiles(of: formerObjects(of: id, named: aliases), to: &patient)
      described.append(patient)
    }
    return described
  }

  /// Returns the aliases in the replaced copies of a patient whose rows have expired. A data set or
  /// a hold keeps such copies for longer than the history by which masters would find them.
  private func aliases(ofForgotten id: [UInt8], _ target: SubjectTarget?) throws -> [PatientAlias] {
    guard case .patient(let typed) = target?.name, let patient = PatientID(id),
      PatientRegister(draft)[patient] == nil
    else { return [] }
    var aliases: [PatientAlias] = []
    for object in draft.found.objects(named: try draft.naming.consentToken(typed: typed).bytes)
    where draft.naming.patientID(object.common.patient, in: object.lineage.study) == patient {
      let alias = PatientAlias(id: object.common.patient.id, of: object.common.dicom)
      if !aliases.contains(alias) { aliases.append(alias) }
    }
    return aliases
  }

  /// Names the files themselves, because a restore can make them visible, and a rewrite gives their
  /// object another id. Only if they are too many does an object stand for all its files.
  private func addRemovedFiles(of objects: [FoundObject], to patient: inout ErasedPatient)
    async throws
  {
    try await draft.load(objects.map(\.id.bytes), .everything)
    for object in objects.sorted(by: { $0.id < $1.id }) {
      let all = draft.found.files(of: object)
      let removed = all.filter { !draft.isVisible($0) }.map(\.file.fileID)
      if removed.count == all.count, patient.formerFiles.count + all.count > Self.namedFiles {
        patient.formerObjects.append(object.id.bytes)
      } else {
        patient.formerFiles += removed
      }
    }
  }

  /// Returns the objects that name the patient, in studies that corrected files have given to
  /// somebody else. A study that staff have split off or moved has no such files.
  private func formerObjects(of patient: [UInt8], named aliases: [PatientAlias]) async throws
    -> [FoundObject]
  {
    func names(_ object: FoundObject, issuer: String = "") -> Bool {
      let stated = PatientAlias(
        id: object.common.patient.id, issuer: issuer, of: object.common.dicom)
      return aliases.contains { PatientMatch.fits($0, stated) }
    }
    let tokens = Set(aliases.map { draft.naming.tokens(of: $0).id }).subtracting([[]])
    try await draft.load(tokens, .objects)
    let others = tokens.flatMap(draft.found.objects(named:)).filter {
      $0.lineage.patient.bytes != patient && !$0.common.patient.id.isEmpty
    }
    var former: [FoundObject] = []
    for objects in Dictionary(grouping: others, by: \.lineage.study).values {
      let corrections = objects.filter { !names($0) }.map(\.record.storedAtMilliseconds)
      guard let correctedAt = corrections.max() else { continue }
      let replaced = objects.filter {
        names($0) && $0.record.storedAtMilliseconds <= correctedAt
          && !draft[$0.row].facts.removed.isEmpty
      }
      guard let first = replaced.first else { continue }
      if names(first, issuer: (try? await issuer(in: first)) ?? "") { former += replaced }
    }
    return former
  }

  private func issuer(in object: FoundObject) async throws -> String {
    try await draft.attributes(in: object)?.string(.issuer) ?? ""
  }
}

extension ErasedPatients {
  /// Answers `FindErasureSubjects`.
  func subjects(of target: SubjectTarget) async throws -> ErasureSubjects {
    if draft.context.caller?.roles.contains(.uploader) == false {
      // An officer must not learn the ids that belong to a name.
      guard case .id(let id) = target.name, target == SubjectTarget(name: .id(id)),
        Subject(id) != nil
      else { throw RPCError(.permissionDenied, "this needs the role uploader") }
    }
    let stored = try await TargetResolver(draft).erasedIDs(of: target)
    var kept = try await keptPeople(of: target, stored.compactMap { Subject($0)?.patientID })
    if stored.isEmpty, kept.isEmpty { kept = try await waitingPerson(of: target) }
    let ids = Set(stored).union(kept.keys).sorted { $0.lexicographicallyPrecedes($1) }
    try await requireLevel(toErase: ids)
    let described = try await describe(ids, of: target, kept: kept)
    return ErasureSubjects(subjectIDs: ids, erasedPatients: described)
  }

  /// Returns an unused id with the aliases of a person of whom the site has only waiting messages.
  /// The order leaves tombstones of these aliases, by which its purge finds the messages. Throws
  /// `SeveralPatients` if the messages give the Patient ID to different people.
  private func waitingPerson(of target: SubjectTarget) async throws -> [[UInt8]: [PatientAlias]] {
    guard case .patient(let typed) = target.name else { return [:] }
    let id = PatientTraits.id(from: typed)
    let messages = try await WaitingRoom(draft).messages(naming: [id])
    var aliases: [PatientAlias] = []
    for message in messages {
      let own = message.people.filter { PatientTraits.id(from: $0.id) == id }
      if own.isEmpty { continue }
      guard aliases.isEmpty || PatientMatch.areOnePerson(aliases, own) else {
        throw RPCError(
          .severalPatients,
          "messages wait for several people with this id; drop those of the one you mean with"
            + " 'sfmedir label --waiting --drop ID'")
      }
      for alias in own where !aliases.contains(alias) { aliases.append(alias) }
    }
    if aliases.isEmpty { return [:] }
    // The hospital has said that the two sides of a merge are one person.
    aliases += messages.filter { $0.isMerge && $0.trouble != .refused }.flatMap(\.people)
    let free = try await PatientRegister(draft).freeID(nil, else: ["waiting", id])
    return [free.bytes: aliases]
  }

  /// Throws `LevelTooLow` if masters would leave the history of statements that are kept for one of
  /// these patients.
  private func requireLevel(toErase ids: [[UInt8]]) async throws {
    let patients = ids.filter { Subject($0)?.level == .patient }
    let isKept = try await draft.keptRows(under: patients).contains {
      !$0.value.aliases.isEmpty && patients.contains($0.value.patientID)
    }
    guard isKept, try await draft.owner.rows.level(draft.context) < ClusterLevel.ofKeptStatements
    else { return }
    throw RPCError(
      .levelTooLow,
      "a study with this patient's report has gone to another person, and the cluster's level is"
        + " too low to erase that report; run 'sfmedir admin upgrade' first")
  }

  /// Returns the aliases of the target's patients who have no study, but statements that are kept
  /// apart from another person's. Throws `SeveralPatients` if a Patient ID names several people.
  ///
  /// - Parameter patients: those whom the target names by their studies or replaced copies.
  private func keptPeople(of target: SubjectTarget, _ patients: [PatientID]) async throws
    -> [[UInt8]: [PatientAlias]]
  {
    let register = PatientRegister(draft)
    try await register.load(patients)
    let known = patients.flatMap { register[$0]?.confirmed ?? [] }
    var ids = patients.map(\.bytes)
    var tokens = known.map { draft.naming.tokens(of: $0).id }
    var takesAll = false
    if case .id(let id) = target.name, Subject(id)?.level == .patient { ids.append(id) }
    if case .patient(let typed) = target.name, known.isEmpty {
      tokens.append(try draft.naming.consentToken(typed: typed).bytes)
      takesAll = true
    }
    func fit(_ one: [PatientAlias], _ other: [PatientAlias]) -> Bool {
      one.contains { alias in other.contains { PatientMatch.fits($0, alias) } }
    }
    var people: [[UInt8]: [PatientAlias]] = [:]
    for kept in try await draft.keptRows(under: ids + tokens) where !kept.value.aliases.isEmpty {
      guard let id = PatientID(kept.value.patientID),
        takesAll || ids.contains(id.bytes) || fit(kept.value.aliases, known)
      else { continue }
      try await register.load([id])
      guard !register.hasStudies(id), register.survivor(of: id) == id else { continue }
      people[id.bytes] = kept.value.aliases
    }
    if takesAll, let first = people.values.first, !people.values.allSatisfy({ fit($0, first) }) {
      let listed = people.keys.map(\.hex).sorted().joined(separator: ", ")
      throw RPCError(
        .severalPatients,
        "reports are kept for several people with this id: \(listed); give the id of one")
    }
    return people
  }
}
