import Base
import Dicom
import Messages
import SiteMessages

extension PatientAnnouncement {
  /// Creates the announcement of one change in an HL7 message.
  ///
  /// - Parameter digest: that of the message.
  package init(_ change: HL7PatientChange, digest: [UInt8]) {
    let patient = change.patient
    let kind: AnnouncementKind =
      switch change.kind {
      case .update: .update
      case .merge: .merge
      case .newID: .renumber
      }
    let numbers = Self.numbers(of: patient)
    let former = change.former.map(Self.numbers) ?? []
    // One message may merge several patients into one survivor.
    let ids = (numbers + former).flatMap { $0.encoded() }
    self.init(
      kind: kind, numbers: numbers, formerNumbers: former, name: patient.name,
      birthDate: patient.birthDate, sex: patient.sex,
      deletesName: patient.cleared.contains(.name),
      deletesBirthDate: patient.cleared.contains(.birthDate),
      deletesSex: patient.cleared.contains(.sex), formerName: change.former?.name ?? "",
      happenedAtMilliseconds: UInt64(clamping: (change.time?.microseconds ?? 0) / 1000),
      digest: sha256(digest + ids))
  }

  private static func numbers(of patient: HL7Patient) -> [PatientNumber] {
    zip(patient.ids, patient.issuers).map { PatientNumber(id: $0, issuer: $1) }
  }
}
