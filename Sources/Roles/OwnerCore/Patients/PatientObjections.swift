import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteRules

/// One consent row of a patient.
package struct PatientConsent: Hashable {
  package let token: ConsentToken
  /// The Patient ID; empty for a study that names no patient.
  package let patient: String
  package let study: StudyID?

  init(id: String, _ naming: SiteNaming) {
    token = naming.consentToken(id)
    patient = id
    study = nil
  }

  /// The consent on which only this study depends.
  init(ownOf study: StudyID, _ naming: SiteNaming) {
    token = naming.consentToken(unnamed: study)
    patient = ""
    self.study = study
  }

  /// The consent on which a study depends by its own Patient ID. A placeholder must not withhold
  /// all who get it, so such a study has a consent of its own.
  init(of study: StudyID, in draft: Draft) {
    patient = PatientTraits.id(from: draft[.study(study)].content.patient)
    self.study = patient.isEmpty ? study : nil
    token =
      patient.isEmpty
      ? draft.naming.consentToken(unnamed: study) : draft.naming.consentToken(patient)
  }
}

extension Draft {
  /// Lets a study without a Patient ID depend on its own consent before anybody objects. Restored
  /// masters keep a later objection, but cannot write the study's row.
  func addOwnConsent(to study: StudyID) {
    let consent = PatientConsent(of: study, in: self)
    if consent.study != nil { try? add(consents: [consent.token], to: study) }
  }

  /// Returns the consents that files take along when they leave a study. Its own consent is among
  /// them only after an objection, because a study has room for few. The draft must have that row.
  package func consents(leaving study: StudyID) -> [ConsentToken] {
    let own = naming.consentToken(unnamed: study)
    let all = consents(of: study)
    guard all.contains(own), !self[.consent(own)].facts.withheld else { return all }
    depend(on: .consent(own))
    return all.filter { $0 != own }
  }
}

/// Lets an objection cover a whole person, and all who may be that person
/// (docs/use/patients.md#objections).
package struct PatientObjections {
  private let register: PatientRegister
  private var draft: Draft { register.draft }

  package init(_ register: PatientRegister) { self.register = register }

  /// Returns the consents of all ids of a patient.
  package func consents(of id: PatientID) async throws -> Set<PatientConsent> {
    guard let record = register[id] else { return [] }
    draft.depend(on: .patient(id))
    var all = Set(record.patientIDs.map { PatientConsent(id: $0, draft.naming) })
    if all.isEmpty {
      if draft.before(.patient(id)).version > 0 { try await register.loadObjects(of: [id]) }
      all = Set(register.studies(of: id).map { PatientConsent(of: $0, in: draft) })
    }
    try await register.survey(register.searchTokens(for: record.possibleIDs))
    for alias in record.possibleIDs {
      let consent = PatientConsent(id: alias.id, draft.naming)
      // If a stored patient has the id, the doubt between the two decides.
      guard register.holders(of: consent.token.bytes).isEmpty,
        !register.isCrowded(draft.naming.token(ofOtherID: alias.id))
      else { continue }
      all.insert(consent)
    }
    return all
  }

  /// Returns the consents of a patient, and of all who may be the same person.
  package func consents(around id: PatientID) async throws -> Set<PatientConsent> {
    var all = try await consents(of: id)
    for doubt in try await register.openDoubts(of: id) {
      if let other = PatientID(doubt.otherPatient) { all.formUnion(try await consents(of: other)) }
    }
    return all
  }

  /// Withholds all consents around a patient if one of them is withheld.
  ///
  /// - Parameter hasObjected: whether the person has objected under a consent that the patient no
  ///   longer has.
  package func extend(around id: PatientID, hasObjected: Bool = false) async throws {
    try await extend(over: consents(around: id), hasObjected: hasObjected)
  }

  /// Withholds all these Patient IDs if one of them is withheld. They need no stored patient.
  package func extend(over ids: [String]) async throws {
    try await extend(
      over: Set(ids.map { PatientConsent(id: $0, draft.naming) }), hasObjected: false)
  }

  private func extend(over all: Set<PatientConsent>, hasObjected: Bool) async throws {
    try await register.survey(all.map(\.token.bytes))
    for consent in all { draft.depend(on: .consent(consent.token)) }
    guard hasObjected || all.contains(where: isWithheld) else { return }
    for consent in all where try withhold(consent) { draft.patients.withheld.insert(consent) }
  }

  package func isWithheld(_ consent: PatientConsent) -> Bool {
    draft[.consent(consent.token)].facts.withheld || consent.study.map(draft.isWithheld) == true
  }

  /// Records an objection. Returns whether it is new.
  package func withhold(_ consent: PatientConsent) throws -> Bool {
    let name = RowName.consent(consent.token)
    if let study = consent.study { try draft.add(consents: [consent.token], to: study) }
    guard !draft[name].facts.withheld || draft.damaged.contains(name) else { return false }
    draft[name].facts.withheld = true
    draft[name].content.patient = consent.patient
    return true
  }

  /// Loads all files that depend on these consents.
  package func load(_ consents: some Sequence<PatientConsent>) async throws {
    try await draft.load(consents.flatMap { [$0.token.bytes, $0.study?.bytes ?? []] }, .everything)
  }

  /// Returns the loaded objects that depend on a consent.
  package func objects(of consent: PatientConsent) -> [FoundObject] {
    if let study = consent.study { return draft.found.objects(of: .study(study)) }
    return draft.found.objects(named: consent.token.bytes).filter {
      draft.before(.study($0.lineage.study)).facts.consents.contains(consent.token.bytes)
    }
  }

  /// Takes the withheld series among those of these consents out of their collections.
  func unshare(_ consents: Set<PatientConsent>, isLoaded: Bool = false) async throws {
    if !isLoaded { try await load(consents) }
    for object in consents.flatMap(objects) where draft.isWithheld(object.lineage.study) {
      draft[.series(object.lineage.series)].facts.collection = ""
      Sharing(draft: draft).align([object])
    }
  }
}
