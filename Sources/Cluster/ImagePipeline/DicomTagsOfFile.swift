import Dicom
import Messages

extension DicomTags {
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
