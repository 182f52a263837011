import Dicom
import Messages
import SiteMessages

extension DicomAttributes {
  public init(_ summary: DicomSummary) {
    self.init(
      patientID: summary.patientID, patientName: summary.patientName, accession: summary.accession,
      studyUid: summary.studyUID, seriesUid: summary.seriesUID, instanceUid: summary.instanceUID,
      classUid: summary.classUID, transferSyntax: summary.transferSyntax,
      modality: summary.modality,
      bodyPart: summary.bodyPart, age: summary.age, sex: summary.sex, studyDate: summary.studyDate,
      seriesDescription: summary.seriesDescription, instanceNumber: summary.instanceNumber,
      plane: summary.plane?.rawValue ?? "", studyDescription: summary.studyDescription,
      birthDate: summary.birthDate, studyTime: summary.studyTime, studyID: summary.studyID,
      referringPhysician: summary.referringPhysician, seriesNumber: summary.seriesNumber)
  }
}

extension FileMetadata {
  /// The value of `noCase` for a note that rejects instances (IHE IOCM).
  package static let rejectionNote = "it is a rejection note"
  /// The most bytes of a DICOM file that are read to find the start of its pixels.
  package static let maximumHeaderBytes = 32 << 20

  /// Whether the file is a DICOM rejection note (IHE IOCM): a document that asks an archive to
  /// withdraw other DICOM instances. Other sites than the file's own always see false.
  public var isRejectionNote: Bool { noCase == Self.rejectionNote }

  /// The size of the file's frames as they are displayed, with square pixels. Boxes are measured in
  /// these pixels.
  public var displayedSize: (width: UInt32, height: UInt32) {
    displayWidth > 0 && displayHeight > 0 ? (displayWidth, displayHeight) : (width, height)
  }

  /// The file's Study Instance UID, or else its label `study`, or else an empty text.
  public var study: String {
    [dicom?.studyUid, labels[Label.study]].compactMap { $0 }.first { !$0.isEmpty } ?? ""
  }

  /// The ids of the file's patient: its Patient ID and its label `patient`, without repetition, and
  /// without placeholders such as ANONYMOUS or 0000.
  public var patientIDs: [String] {
    let ids = [dicom?.patientID, labels[Label.patient]].map { Patient.id(from: $0 ?? "") }
    return (ids[0] == ids[1] ? [ids[0]] : ids).filter { !$0.isEmpty }
  }

  public var patient: Patient {
    Patient(id: patientIDs.first ?? "", birthDate: dicom?.birthDate ?? "", study: study)
  }

  /// The patient's id for display: the file's Patient ID, or else its label `patient`. A
  /// placeholder such as ANONYMOUS is returned only if the file has no real id.
  public var shownPatient: String { patientIDs.first ?? dicom?.patientID ?? "" }
}
