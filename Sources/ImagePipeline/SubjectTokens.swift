import Base
import Dicom
import Enrollment
import Messages

/// Identifies a patient and a study without revealing them: keyed hashes that are equal for
/// pictures of the same patient or study (docs/formats/descriptor.md).
struct SubjectTokens: Sendable, Equatable {
  static let byteCount = 8
  /// Names of tags that replace attributes missing in the file.
  static let patientTag = "patient"
  static let studyTag = "study"

  let patient: [UInt8]
  let study: [UInt8]
  /// For the record; empty if the patient is unknown.
  let withholding: [UInt8]
  /// The same for the tag `patient`, if the file names its patient too.
  let alias: [UInt8]

  /// The patient is identified by patient ID and issuer, or else by the tag `patient`, or else by
  /// the study. The study is identified by its UID, or else by the tag `study`. Without any of
  /// these, the picture gets tokens of its own.
  init(
    of subject: DicomSummary?, tags: [TagEntry], owner: String, imageID: ImageID,
    naming: ImageNaming
  ) {
    func tag(_ key: String) -> [UInt8] {
      tags.first { $0.key == key }.map { Array($0.value.utf8) } ?? []
    }
    let (subject, owner) = (subject ?? DicomSummary(), Array(owner.utf8))
    let (givenID, issuer) = (Array(subject.patientID.utf8), Array(subject.issuer.utf8))
    // Patient IDs without an issuer and tags are only unique within one owner, so the owner is
    // included in the hash.
    let studyName: [[UInt8]] =
      if !subject.studyUID.isEmpty {
        [[1], Array(subject.studyUID.utf8)]
      } else if !tag(Self.studyTag).isEmpty {
        [[2], owner, tag(Self.studyTag)]
      } else {
        [[3], imageID.bytes]
      }
    let patientName: [[UInt8]] =
      if !givenID.isEmpty {
        issuer.isEmpty ? [[4], owner, givenID] : [[5], issuer, givenID]
      } else if !tag(Self.patientTag).isEmpty {
        [[6], owner, tag(Self.patientTag)]
      } else {
        studyName
      }
    let patientID = givenID.isEmpty ? tag(Self.patientTag) : givenID
    withholding = patientID.isEmpty ? [] : naming.patientToken(patientID)
    alias =
      [[], patientID].contains(tag(Self.patientTag))
      ? [] : naming.patientToken(tag(Self.patientTag))
    study = naming.token(studyName)
    patient = naming.token(patientName)
  }
}
