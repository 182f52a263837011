extension DataSet {
  public static let answerDescription = "Similar cases"
  private static let maker = "SFMedIR"

  /// Whether this DICOM object is a picture of search results that SFMedIR itself has made for a
  /// PACS. Such an object must not be stored in the archive.
  ///
  /// The object counts as one if it has SFMedIR's Instance Creator UID, or if it is a secondary
  /// capture with SFMedIR as its manufacturer. Either is enough, because an export may replace
  /// UIDs. The file header is not used, because a PACS rewrites it.
  public var isAnswer: Bool {
    // Phantoms have the same manufacturer.
    string(.creatorUID) == DicomUID.implementation
      || (string(.manufacturer) == Self.maker && string(.classUID) == DicomUID.secondaryCapture)
  }

  /// Makes the DICOM object in which SFMedIR sends a picture of search results to a PACS: a
  /// secondary capture with the patient and the study of the query.
  ///
  /// - Parameters:
  ///   - query: the attributes of the DICOM object for which similar cases were searched.
  ///   - pixels: the picture, with one byte (grey) or three bytes (RGB) for each pixel.
  ///   - milliseconds: the present time since 1970, which gives the date of the series.
  public static func answer(
    to query: DataSet, pixels: [UInt8], width: Int, height: Int, seriesUID: String,
    instanceUID: String, milliseconds: UInt64
  ) -> DataSet {
    let samples = pixels.count == width * height ? 1 : 3
    precondition(
      pixels.count == width * height * samples, "\(pixels.count) bytes for \(width) x \(height)")
    let seriesDate = DicomTag(0x0008, 0x0021, .da)
    let conversion = DicomTag(0x0008, 0x0064, .cs)
    let orientation = DicomTag(0x0020, 0x0020, .cs)
    let laterality = DicomTag(0x0020, 0x0060, .cs)
    var answer = DataSet([
      .imageType: "DERIVED\\SECONDARY", .creatorUID: DicomUID.implementation,
      .classUID: DicomUID.secondaryCapture, .instanceUID: instanceUID, .seriesUID: seriesUID,
      .modality: "OT", .manufacturer: maker, .seriesDescription: answerDescription,
      .seriesNumber: "9900", .instanceNumber: "1", .burnedInAnnotation: "YES",
      .photometricInterpretation: samples == 1 ? "MONOCHROME2" : "RGB",
      seriesDate: CalendarDay(number: Int(milliseconds / 86_400_000)).text,
      conversion: "WSD", orientation: "", laterality: "",
    ])
    // The PACS compares these with its study, so they keep their bytes and their character set.
    let required: [DicomTag] = [
      .patientName, .patientID, .birthDate, .sex, .studyUID, .studyDate, .studyTime, .accession,
      .referringPhysician, .studyID,
    ]
    for tag in required { answer.set(tag, "") }
    for tag in required + [.characterSet, .issuer, .studyDescription] {
      if let bytes = query.bytes(tag) { answer.set(tag, bytes: Array(bytes.prefix(1024))) }
    }
    answer.characterSet = query.characterSet
    let numbers: [DicomTag: Int] = [
      .samplesPerPixel: samples, .rows: height, .columns: width, .bitsAllocated: 8, .bitsStored: 8,
      .highBit: 7, .pixelRepresentation: 0,
    ]
    for (tag, number) in numbers { answer.set(tag, number) }
    if samples == 3 { answer.set(.planarConfiguration, 0) }
    answer.set(.pixelData, bytes: pixels)
    return answer
  }
}
