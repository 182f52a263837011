import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

extension Draft {
  /// Puts the study of a stored file in doubt if a former version of it names another person. That
  /// version may be a late copy, or its sender may have taken a correction back
  /// (docs/operate/corrections.md#versions).
  func doubtPerson(of stored: FileCopy, becauseOf former: PreparedFile) async throws {
    let stated = PatientAlias(id: former.metadata.patient.id, of: former.metadata.dicom)
    let traits = PatientTraits(stated)
    guard !traits.id.isEmpty, !traits.isUnidentified else { return }
    let register = PatientRegister(self)
    let place = stored.object.lineage
    try await register.load([place.patient])
    let common = stored.object.common
    var present = register[place.patient]?.confirmed ?? []
    present.append(PatientAlias(id: common.patient.id, of: common.dicom))
    if PatientMatch.areOnePerson([stated], present) { return }
    let token = naming.tokens(of: stated).person
    try await register.survey([token])
    let other = register.holders(of: token).first { $0 != place.patient }
    try await editDoubts(of: place.study) {
      $0.raise(StudyDoubt(reason: .takenBack, otherPatient: other?.bytes ?? []))
    }
  }
}
