import Base
import Dicom
import Enrollment
import Messages

/// Identifies a patient and a study without revealing them: keyed hashes that are equal for
/// pictures of the same patient or study (docs/formats/descriptor.md).
struct SubjectTokens: Sendable, Equatable {
  static let byteCount = 8
  let patient: [UInt8]
  let study: [UInt8]
  /// For the record; empty if the patient is unknown.
  let withholding: [UInt8]
  /// The same for the label `patient`, if the file names its patient too.
  let alias: [UInt8]

  /// A picture that names neither patient nor study gets tokens of its own.
  init(of tags: ImageTags, imageID: ImageID, naming: ImageNaming) {
    func token(_ kind: UInt8, _ name: [String]) -> [UInt8] {
      naming.token(name.isEmpty ? [[3], imageID.bytes] : [[kind]] + name.map { Array($0.utf8) })
    }
    let ids = tags.patientIDs.map { naming.patientToken($0) }
    (withholding, alias) = (ids.first ?? [], ids.dropFirst().first ?? [])
    study = token(1, tags.study.isEmpty ? [] : [tags.study])
    patient = tags.patient.id.isEmpty ? study : token(4, tags.patient.name)
  }
}

extension ImageTags {
  /// The Study Instance UID, or else the label `study`, or empty.
  public var study: String {
    [dicom?.studyUid, labels[Label.study]].compactMap { $0 }.first { !$0.isEmpty } ?? ""
  }

  /// The id in the file and the label `patient`, without placeholders and without repetition.
  public var patientIDs: [String] {
    let ids = [dicom?.patientID, labels[Label.patient]].map { Patient.id(from: $0 ?? "") }
    return (ids[0] == ids[1] ? [ids[0]] : ids).filter { !$0.isEmpty }
  }

  public var patient: Patient {
    Patient(id: patientIDs.first ?? "", birthDate: dicom?.birthDate ?? "", study: study)
  }

  /// The patient's id for people. It is a placeholder if the file has nothing better.
  public var shownPatient: String { patientIDs.first ?? dicom?.patientID ?? "" }
}
