import Dicom
import Messages
import OwnerTestSupport
import SiteMessages

extension PatientAnnouncement {
  /// An update, `at` seconds into the day of the tests.
  static func update(_ person: Person, at second: UInt64 = 1) -> Self {
    Self(
      kind: .update,
      numbers: [PatientNumber(id: person[.patientID] ?? "", issuer: person[.issuer] ?? "")],
      name: person[.patientName] ?? "", birthDate: person[.birthDate] ?? "",
      sex: person[.sex] ?? "", happenedAtMilliseconds: 1_700_000_000_000 + second * 1000)
  }

  static func merge(_ former: String, into person: Person, at second: UInt64 = 1) -> Self {
    var merge = update(person, at: second)
    merge.kind = .merge
    merge.formerNumbers = [PatientNumber(id: former)]
    return merge
  }

  static func renumber(_ former: String, to person: Person, at second: UInt64 = 1) -> Self {
    var change = merge(former, into: person, at: second)
    change.kind = .renumber
    return change
  }
}

extension AnnouncementReply {
  var results: [AnnouncementResult] { outcomes.map(\.result) }
}

extension OwnerFixture {
  @discardableResult
  func announce(_ announcements: PatientAnnouncement...) async throws -> AnnouncementReply {
    try await ask(
      ImageOwnerMethods.announcePatients, AnnouncementRequest(announcements: announcements))
  }

  /// The Patient ID and the name of each alias of a study's patient, the present one first.
  func names(of study: StoreReply) async throws -> [String] {
    try await patient(study.studyID).record?.aliases.map { "\($0.id) \($0.name)" } ?? []
  }
}
