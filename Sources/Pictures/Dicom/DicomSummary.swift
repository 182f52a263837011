/// The attributes by which DICOM objects are listed and grouped. Absent texts are empty.
public struct DicomSummary: Sendable, Equatable {
  public var patientID = ""
  public var patientName = ""
  /// The patient's birth date as YYYYMMDD, or empty.
  public var birthDate = ""
  public var accession = ""
  public var studyUID = ""
  public var seriesUID = ""
  public var instanceUID = ""
  public var classUID = ""
  public var transferSyntax = ""
  public var modality = ""
  public var bodyPart = ""
  public var age = ""
  public var sex = ""
  public var studyDate = ""
  public var studyTime = ""
  public var studyID = ""
  public var referringPhysician = ""
  public var seriesNumber = ""
  public var studyDescription = ""
  public var seriesDescription = ""
  public var plane: ImagePlane?
  public var instanceNumber: UInt32 = 0
  /// Whether the pixels may have lost information in this or an earlier compression.
  public var isLossy = false
  /// Whether the DICOM object may show the patient's head, and so a face. That holds if its body
  /// part or descriptions name the head, or if it declares recognizable visual features. It also
  /// holds for CT, MR, PET and nuclear medicine unless these texts name a part below the head.
  public var isHead = false
  public var hasPixels = false

  public init() {}

  public var patient: Patient { Patient(id: patientID, birthDate: birthDate, study: studyUID) }

  init(_ set: DataSet, transferSyntax: String) {
    patientID = set.string(.patientID) ?? ""
    patientName = set.string(.patientName) ?? ""
    birthDate = CalendarDay(set.string(.birthDate))?.text ?? ""
    studyTime = set.string(.studyTime) ?? ""
    studyID = set.string(.studyID) ?? ""
    referringPhysician = set.string(.referringPhysician) ?? ""
    seriesNumber = set.string(.seriesNumber) ?? ""
    accession = set.string(.accession) ?? ""
    studyUID = set.string(.studyUID) ?? ""
    seriesUID = set.string(.seriesUID) ?? ""
    instanceUID = set.string(.instanceUID) ?? ""
    classUID = set.string(.classUID) ?? ""
    modality = set.string(.modality) ?? ""
    bodyPart = set.string(.bodyPart) ?? ""
    sex = set.string(.sex) ?? ""
    seriesDescription = set.string(.seriesDescription) ?? ""
    studyDescription = set.string(.studyDescription) ?? ""
    plane = ImagePlane(of: set)
    self.transferSyntax = transferSyntax
    age = PatientAge.of(set) ?? ""
    studyDate = CalendarDay(set.string(.studyDate))?.text ?? ""
    instanceNumber = UInt32(clamping: set.integer(.instanceNumber) ?? 0)
    hasPixels = set[.pixelData] != nil
    isLossy =
      TransferSyntax.mayBeLossy(transferSyntax) || set.string(DicomTag(0x0028, 0x2110, .cs)) == "01"
    let words = Vocabulary.words(
      in: "\(bodyPart) \(seriesDescription) \(studyDescription)")
    isHead =
      words.contains(where: Vocabulary.head.contains) || set.string(.recognizableFeatures) == "YES"
      || ["CT", "MR", "PT", "NM"].contains(modality)
        && !words.contains(where: Vocabulary.belowHead.contains)
  }
}

extension DicomObject {
  public var summary: DicomSummary {
    var summary = DicomSummary(dataSet, transferSyntax: transferSyntax)
    if summary.classUID.isEmpty { summary.classUID = meta.string(.mediaClassUID) ?? "" }
    if summary.instanceUID.isEmpty { summary.instanceUID = meta.string(.mediaInstanceUID) ?? "" }
    return summary
  }
}
