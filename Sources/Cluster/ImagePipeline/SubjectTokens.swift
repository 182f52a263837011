import Base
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

  /// The patient is identified by patient ID and issuer, or else by the label `patient`, or else by
  /// the study. The study is identified by its UID, or else by the label `study`. Without any of
  /// these, the picture gets tokens of its own.
  init(of contents: RecordContents, owner: String, imageID: ImageID, naming: ImageNaming) {
    func label(_ key: String) -> [UInt8] { Array((contents.tags.labels[key] ?? "").utf8) }
    let (dicom, owner) = (contents.tags.dicom ?? DicomTags(), Array(owner.utf8))
    let (id, issuer) = (Array(dicom.patientID.utf8), contents.identity?.patientIssuer ?? [])
    // Patient IDs without an issuer and labels are only unique within one owner, so the owner is
    // included in the hash.
    let studyName: [[UInt8]] =
      if !dicom.studyUid.isEmpty {
        [[1], Array(dicom.studyUid.utf8)]
      } else if !label(Label.study).isEmpty {
        [[2], owner, label(Label.study)]
      } else {
        [[3], imageID.bytes]
      }
    let patientName: [[UInt8]] =
      if !id.isEmpty {
        issuer.isEmpty ? [[4], owner, id] : [[5], issuer, id]
      } else if !label(Label.patient).isEmpty {
        [[6], owner, label(Label.patient)]
      } else {
        studyName
      }
    let patientID = id.isEmpty ? label(Label.patient) : id
    withholding = patientID.isEmpty ? [] : naming.patientToken(patientID)
    alias =
      [[], patientID].contains(label(Label.patient))
      ? [] : naming.patientToken(label(Label.patient))
    study = naming.token(studyName)
    patient = naming.token(patientName)
  }
}
