import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Refuses a target that may cover several people, or only a part of one
/// (docs/use/patients.md#acts-on-a-person).
///
/// It judges records. A patient without a row gets the record that follows from its studies.
/// Refusals name no person, because the audit keeps them and no erasure reaches it.
struct PersonCheck {
  enum Purpose {
    /// An erasure or a removal. Every doubt counts.
    case destruction
    /// A label or a share. An equal name and birth date outweigh another id or issuer.
    case change
  }

  /// A patient, as far as the target covers it.
  private struct Person {
    let id: PatientID
    let record: PatientRecord
  }

  let draft: Draft
  let purpose: Purpose
  private var register: PatientRegister { PatientRegister(draft) }

  /// Returns the resolutions, with a refusal in place of each doubtful one. The draft must have all
  /// objects of the subjects.
  func confirm(_ resolutions: [TargetResolver.Resolution], of targets: [SubjectTarget]) async throws
    -> [TargetResolver.Resolution]
  {
    var confirmed = resolutions
    for (index, target) in targets.enumerated() {
      guard case .success(let subjects) = resolutions[index] else { continue }
      do {
        confirmed[index] = .success(try await confirm(subjects, of: target))
      } catch let refusal as RPCError {
        confirmed[index] = .failure(refusal)
      }
    }
    return confirmed
  }

  /// Returns the subjects, without those of whom the target's description does not speak.
  private func confirm(_ subjects: [Subject], of target: SubjectTarget) async throws -> [Subject] {
    let whole = Set(subjects.compactMap(\.patientID).map(register.survivor))
    let objects = subjects.filter { $0.level != .file }.flatMap(draft.found.objects(of:))
    let hasSeveralStudies = Set(objects.map(\.lineage.study)).count > 1
    if case .patient(let typed) = target.name { try requireConfirmed(typed, subjects) }
    guard hasSeveralStudies || !whole.isEmpty || target.described != nil, !objects.isEmpty else {
      return subjects
    }
    if purpose == .destruction {
      draft.patients.loaded.formUnion(subjects.compactMap(\.patientID))
      try await register.adopt(Array(whole))
    }
    var people: [Person] = []
    let groups = Dictionary(grouping: objects) { register.survivor(of: $0.lineage.patient) }
    for (id, own) in groups.sorted(by: { $0.key < $1.key }) {
      let needsIssuers = purpose == .destruction && hasSeveralStudies
      people.append(
        Person(id: id, record: try await record(of: id, own, target, needsIssuers: needsIssuers)))
    }
    people = try described(by: target, among: people)
    try requireOnePerson(people)
    let ids = Set(people.map(\.id))
    for id in whole.intersection(ids).sorted() where purpose == .destruction {
      guard register[id]?.doubtedChange == nil else {
        throw RPCError(
          .severalPatients,
          "an announced change of the patient \(id.shortID) may mean another person; accept or"
            + " reject it with 'sfmedir patient decide'")
      }
      let doubts = try await register.openDoubts(of: id)
      let others = Set(doubts.compactMap { PatientID($0.otherPatient) }).subtracting(ids)
      guard !others.isEmpty else { continue }
      throw RPCError(
        .severalPatients,
        "the patient \(id.shortID) may be the same person as \(others.listed); merge them, or"
          + " confirm that they are different people")
    }
    return subjects.filter { subject in
      draft.found.objects(of: subject).contains {
        ids.contains(register.survivor(of: $0.lineage.patient))
      }
    }
  }

  /// Throws if a typed Patient ID has found a patient only by an unconfirmed alias.
  private func requireConfirmed(_ typed: String, _ subjects: [Subject]) throws(RPCError) {
    if purpose == .destruction, let study = subjects.first(where: { $0.level == .study }) {
      let patients = draft.found.objects(of: study).prefix(1).map(\.lineage.patient)
      throw RPCError(
        .severalPatients,
        "the study \(study.bytes.hex.prefix(IDPrefix.shownDigits)) has this id only as its label"
          + " 'patient', and is of another patient, \(patients.listed); correct the label, or give"
          + " the patient's id")
    }
    let id = Patient.id(from: typed)
    let mentioning = subjects.compactMap(\.patientID).filter { patient in
      guard let record = register[patient] else { return false }
      return !record.patientIDs.contains(id) && record.possibleIDs.contains { $0.id == id }
    }
    guard !mentioning.isEmpty else { return }
    throw RPCError(
      .severalPatients,
      "this id is only among the Other Patient IDs of \(mentioning.listed), or in a doubt; give the"
        + " patient's id")
  }

  /// Returns the patient's row. If that is missing or in doubt, the covered studies speak instead.
  private func record(
    of id: PatientID, _ objects: [FoundObject], _ target: SubjectTarget, needsIssuers: Bool
  ) async throws -> PatientRecord {
    if register.isAdopted(id), let record = register[id], !record.hasSeveralPeople { return record }
    var studies = register.statements(in: objects)
    let lacksProof = target.described.map { described in
      described.issuers.contains { !$0.isEmpty }
        && !studies.allSatisfy { PatientTraits($0.alias).isConfirmed(by: PatientTraits(described)) }
    }
    guard needsIssuers || lacksProof == true else { return studies.record }
    try await register.read(&studies)
    guard studies.allSatisfy(\.isRead) else { throw PatientRegister.unreadable(id) }
    return studies.record
  }

  /// Returns the people whom nothing in the target's description contradicts. Throws if none is.
  private func described(by target: SubjectTarget, among people: [Person]) throws(RPCError)
    -> [Person]
  {
    guard let described = target.described else { return people }
    func difference(from person: Person) -> String? {
      let named = person.record.confirmed.filter { target.patientIDs.contains($0.id) }
      // A result may state a former id with a present name, or the reverse.
      let mixed = named.filter(\.isAnnounced).prefix(1).flatMap { number in
        person.record.confirmed.filter(\.isAnnounced).map {
          PatientAlias(
            issuer: number.issuer, id: number.id, birthDate: $0.birthDate, name: $0.name,
            sex: $0.sex)
        }
      }
      let differences = (named.isEmpty ? person.record.confirmed : named + mixed).map { alias in
        let stored = PatientTraits(alias)
        var stated = PatientTraits(described)
        let issuers = zip(target.patientIDs, described.issuers).filter { $0.0 == alias.id }.map(\.1)
        // A report may state one id under several issuers.
        stated.issuer =
          issuers.first { ["", stored.issuerKey].contains($0.uppercased()) } ?? issuers.first ?? ""
        return stated.difference(from: stored, isStrict: false)
      }
      return differences.contains(nil) ? nil : differences.first ?? nil
    }
    let fitting = people.filter { difference(from: $0) == nil }
    guard fitting.isEmpty, let values = people.first.flatMap(difference) else { return fitting }
    throw RPCError(
      .severalPatients,
      "the result and the patient \(people.map(\.id).listed) may be of different people, because"
        + " their \(values) differ; if they are of one person, label the study by its id")
  }

  /// Throws if the patients may be different people. If staff have declared two of them different,
  /// the error does not advise a merge.
  private func requireOnePerson(_ people: [Person]) throws(RPCError) {
    for person in people {
      guard let split = person.record.doubts.first(where: \.otherPatient.isEmpty) else { continue }
      throw RPCError(
        .severalPatients,
        "the studies of the patient \(person.id.shortID) may be of several people, because"
          + " \(split.studyIDs[0].hex.prefix(IDPrefix.shownDigits)) differs from others; split"
          + " the patient, or give the ids of one person's studies")
    }
    let pairs = people.indices.lazy.flatMap { last in
      people[..<last].lazy.map { (one: people[last], other: $0) }
    }
    if pairs.contains(where: { register.areStrangers($0.one.id, $0.other.id) }) {
      throw RPCError(
        .severalPatients,
        "this id is of \(people.count == 2 ? "two" : "several") different people, as staff have"
          + " decided: \(people.map(\.id).listed); give the id of the one you mean")
    }
    for pair in pairs {
      guard let reason = difference(between: pair.one, and: pair.other) else { continue }
      throw RPCError(
        .severalPatients,
        "this names the patients \(people.map(\.id).listed), who may be different people, because"
          + " \(reason); give the id of one patient, or merge them")
    }
  }

  private func difference(between one: Person, and other: Person) -> String? {
    if PatientMatch.wouldJoin(one.record, other.record) { return nil }
    let traits = [one, other].map { PatientTraits($0.record.confirmed.first ?? PatientAlias()) }
    let values = traits[0].difference(from: traits[1], isStrict: purpose == .destruction)
    if values == nil, purpose == .change, traits[0].isConfirmed(by: traits[1]) { return nil }
    return values.map { "their \($0) differ" } ?? "their id may be a placeholder"
  }

  /// Returns the further ids that an erasure of a Patient ID names: those of patients whose studies
  /// were all corrected, because the replaced copies still have that ID. Throws if such a copy may
  /// be of another person than the others, or than the patients `present`.
  func formerPatients(withID typed: String, besides present: [PatientID]) async throws
    -> [PatientID]
  {
    let token = try draft.naming.consentToken(typed: typed).bytes
    let former = draft.found.objects(named: token).filter {
      $0.common.patient.id == Patient.id(from: typed) && !present.contains($0.lineage.patient)
        && $0.view?.hidden.isEmpty == false
    }
    if former.isEmpty { return [] }
    var people: [Person] = []
    for id in present where register.survivor(of: id) == id {
      let objects = draft.found.objects(of: .patient(id))
      people.append(
        Person(
          id: id, record: try await record(of: id, objects, SubjectTarget(), needsIssuers: false))
      )
    }
    var ids: Set<PatientID> = []
    for object in former {
      let alias = PatientAlias(id: Patient.id(from: typed), of: object.common.dicom)
      let holder = register.holders(of: token).first { register[$0]?.alias(fitting: alias) != nil }
      let id = holder ?? draft.naming.patientID(object.common.patient, in: object.lineage.study)
      ids.insert(id)
      if people.contains(where: { $0.record.alias(fitting: alias) != nil }) { continue }
      people.append(Person(id: id, record: PatientRecord(aliases: [alias])))
    }
    try requireOnePerson(people)
    // The id that format 1 derives may be that of somebody else by now.
    let others = ids.subtracting(present)
    try await register.load(others)
    try await register.loadObjects(of: others)
    return others.filter { !register.hasStudies($0) && register.survivor(of: $0) == $0 }.sorted()
  }
}

extension PatientTraits {
  fileprivate init(_ described: PatientDescription) {
    self.init(name: described.name, birthDate: described.birthDate, sex: described.sex)
  }
}
