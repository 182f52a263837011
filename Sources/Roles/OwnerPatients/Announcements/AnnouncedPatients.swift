import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// A stored patient whom an announcement names.
struct AnnouncedPatient {
  let id: PatientID
  /// The announced id by which the patient was found.
  let number: PatientNumber
  /// The patient's present alias.
  let present: PatientAlias
  /// The patient's aliases with that id.
  let named: [PatientAlias]

  /// Whether the announced id is the present one.
  var isPresent: Bool { named.contains(present) }

  /// Whether the announced issuer does not contradict the stored one.
  var hasIssuer: Bool {
    named.contains { PatientTraits($0).hasID(of: PatientTraits(PatientAlias(number))) }
  }

  /// Returns an alias under another id. Within one issuer, the spelling of the files stays.
  func alias(_ values: PatientAlias, under other: PatientNumber) -> PatientAlias {
    let stored = named[0].issuer
    let isSameIssuer = other.issuer.isEmpty || other.issuer == number.issuer
    return PatientAlias(
      issuer: isSameIssuer && !stored.isEmpty ? stored : other.issuer, id: other.id,
      birthDate: values.birthDate, name: values.name, sex: values.sex)
  }
}

/// Finds the stored patients whom announcements name (docs/use/patients.md#announcements).
struct AnnouncedPatients {
  let register: PatientRegister
  private var draft: Draft { register.draft }

  /// The most studies whose files are read for a patient of format 1.
  private static let readStudies = 100

  /// Declares the draft to be one that follows announcements.
  init(in draft: Draft) {
    register = PatientRegister(draft)
    draft.patients.isAnnounced = true
    draft.patients.readStudies = Self.readStudies
  }

  /// Looks up all that the announcements need. That is one lookup if they name no stored patient.
  func load(for announcements: [PatientAnnouncement]) async throws {
    let tokens = Set(announcements.flatMap(\.patientIDs)).map(token)
    let waiting = tokens.map { WaitingRoom.token(ofPatient: $0) }
    let dismissals = announcements.filter { $0.kind != .update }
      .map { RowName.dismissal(of: $0, draft.naming).id }
    try await draft.load([], .samples, typed: waiting + dismissals, surveyed: tokens)
    let stored = Set(tokens.flatMap(register.holders))
    try await draft.load(
      [], .samples, typed: stored.map { RowName.announcements($0).id },
      surveyed: stored.map(\.bytes))
  }

  /// Whether a stored patient may have one of the loaded announcement's ids.
  func mayBeStored(_ announcement: PatientAnnouncement) -> Bool {
    announcement.patientIDs.map(token).contains {
      !register.holders(of: $0).isEmpty || draft.surveys[$0]?.patientIDs.isEmpty == false
    }
  }

  /// Returns the patient with the former ids, and the one with the surviving ids. They may be one.
  /// Throws `SeveralPatients` if an id is not clearly one patient's.
  func both(of announcement: PatientAnnouncement) async throws
    -> (former: AnnouncedPatient?, survivor: AnnouncedPatient?)
  {
    let survivor = try await patient(with: announcement.numbers, describedBy: announcement)
    var described = announcement
    if !announcement.formerName.isEmpty { described.name = announcement.formerName }
    let former = try await patient(with: announcement.formerNumbers, describedBy: described)
    return (former, survivor)
  }

  private func token(of id: String) -> [UInt8] { draft.naming.consentToken(id).bytes }

  private func patient(with numbers: [PatientNumber], describedBy values: PatientAnnouncement)
    async throws -> AnnouncedPatient?
  {
    for number in numbers {
      let stated = values.stated(under: number)
      let candidates = try await candidates(for: stated, isMain: number == numbers[0])
      let meant = PatientMatch.meant(by: stated, among: candidates)
      guard let id = meant.first, let record = candidates[id] else { continue }
      guard meant.count == 1, !record.hasSeveralPeople else {
        throw RPCError(
          .severalPatients,
          "the Patient ID may be that of several people: \(meant.listed); merge or split them, or"
            + " correct the id in the PACS")
      }
      return AnnouncedPatient(
        id: id, number: number, present: record.confirmed[0],
        named: record.confirmed.filter { PatientTraits.id(from: $0.id) == number.id })
    }
    return nil
  }

  /// Returns the patients with studies who have the stated id.
  ///
  /// - Parameter isMain: whether it is the first of the announcement's ids. A further one, such as
  ///   an insurance number, may equal a stranger's Patient ID.
  private func candidates(for stated: PatientAlias, isMain: Bool) async throws
    -> [PatientID: PatientRecord]
  {
    let token = token(of: stated.id)
    let survey = draft.surveys[token] ?? NameSurvey()
    guard !survey.isCrowded else {
      if !isMain { return [:] }
      throw RPCError(.severalPatients, "too many patients have this Patient ID to say who is meant")
    }
    try await register.adopt(survey.patientIDs.compactMap { PatientID($0) })
    let holders = register.holders(of: token)
    try await register.load(holders)
    var all: [PatientID: PatientRecord] = [:]
    for id in holders where register.hasStudies(id) { all[id] = register[id] }
    let traits = PatientTraits(stated)
    func patients(with test: (PatientTraits) -> Bool) -> [PatientID: PatientRecord] {
      all.filter { $0.value.confirmed.contains { test(PatientTraits($0)) } }
    }
    let exact = patients { own in
      let hasIssuers = !own.issuerKey.isEmpty && !traits.issuerKey.isEmpty
      return own.hasID(of: traits) && (isMain || hasIssuers || own.resembles(traits))
    }
    // A PACS may spell the issuer in another way.
    return exact.isEmpty ? patients { $0.id == traits.id && $0.isConfirmed(by: traits) } : exact
  }
}
