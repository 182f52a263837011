extension DataSet {
  public static let answerDescription = "Similar cases"
  private static let maker = "SFMedIR"

  /// SFMedIR has made this object as the answer to a query, so it must not become a case.
  ///
  /// A PACS rewrites the file header, and an export may replace UIDs. Either mark is enough.
  public var isAnswer: Bool {
    // Phantoms have the same manufacturer.
    string(.creatorUID) == DicomUID.implementation
      || (string(.manufacturer) == Self.maker && string(.classUID) == DicomUID.secondaryCapture)
  }

  /// Makes a secondary capture in the study of the query.
  ///
  /// - Parameters:
  ///   - pixels: one byte (grey) or three bytes (RGB) for each pixel.
  ///   - milliseconds: the time since 1970.
  public static func answer(
    to query: DataSet, pixels: [UInt8], width: Int, height: Int, seriesUID: String,
    instanceUID: String, milliseconds: UInt64
  ) -> DataSet {
    let samples = pixels.count == width * height ? 1 : 3
    precondition(
      pixels.count == width * height * samples, "\(pixels.count) bytes for \(width) x \(height)")
    let (seriesDate, conversion) = (DicomTag(0x0008, 0x0021, .da), DicomTag(0x0008, 0x0064, .cs))
    let (orientation, laterality) = (DicomTag(0x0020, 0x0020, .cs), DicomTag(0x0020, 0x0060, .cs))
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
