/// The reason why a file has no pseudonymised form, and so never leaves its site.
public enum StaysAtSite: Error, Equatable, Sendable, CustomStringConvertible {
  case unparsable(DicomError)
  case noPicture
  case report
  case document
  case derived
  /// The object is of no use without a part that cannot leave.
  case needs(Part)
  case unknownEncoding
  /// The compressed pixel data have more frames than Number of Frames says.
  case unstatedFrames
  /// A shared part has the patient's name or id, or a true date. `attribute` is nil for a picture
  /// that is not DICOM.
  case namesPatient(attribute: DicomTag?)
  case cannotBeRebuilt
  case burnedIn(BurnedInRisk)

  public enum Part: String, Sendable {
    case ownAttributes = "an object of this class is useless without its own attributes"
    case orderOfFrames = "the attribute that tells its frames apart cannot be shared"
    case slideLabel = "the picture shows the label of a slide"
  }

  public var description: String {
    switch self {
    case .needs(let part): part.rawValue
    case .unparsable(let error): error.description
    case .noPicture: "the object has no picture"
    case .report: "the object is a report"
    case .document: "the object is a document"
    case .derived:
      "a segmentation, parametric map or radiotherapy object is useless without its own attributes"
    case .unknownEncoding: "the compressed pixels cannot be checked for comments"
    case .unstatedFrames: "the file has more compressed frames than its Number of Frames says"
    case .namesPatient(let attribute):
      "the patient's name or id, or a true date, is in "
        + (attribute.map { "the attribute \($0), which" } ?? "a part that") + " would be shared"
    case .cannotBeRebuilt: "the original cannot be rebuilt from the pseudonymised file"
    case .burnedIn(let risk): "the pixels may show text (\(risk.rawValue))"
    }
  }
}

extension DicomObject {
  /// Whether the object is of a kind whose pixels may show text, such as a patient's name.
  public var mayShowText: Bool {
    let summary = summary
    return BurnedInRisk.allCases.contains { $0.applies(to: dataSet, summary) }
  }
}

/// A kind of DICOM object whose pixels may show text, such as a patient's name. Such an object is
/// not pseudonymised for other sites, unless a rule of its own site allows that kind.
public enum BurnedInRisk: String, CaseIterable, Sendable {
  case ultrasound
  /// A secondary capture. That includes screen shots, scanned films, photographs and private
  /// classes.
  case secondaryCapture = "secondary-capture"
  /// A picture with a burned-in annotation. That includes overlays in unused bits of the pixels.
  case annotation = "burned-in-annotation"

  func applies(to set: DataSet, _ summary: DicomSummary) -> Bool {
    let family = DicomUID.storageFamily(of: summary.classUID)
    switch self {
    case .ultrasound:
      return family == 3 || family == 6 || ["US", "IVUS"].contains(summary.modality)
    case .secondaryCapture:
      return family == nil || family == 7 || family == 77 || Self.isCaptured(set, summary)
    case .annotation:
      let overlayBits = (0..<UInt16(16)).map { DicomTag(0x6000 + 2 * $0, 0x0100, .us) }
      return set.string(.burnedInAnnotation)?.uppercased() ?? "NO" != "NO"
        || overlayBits.contains { set.integer($0) ?? 1 > 1 }
    }
  }

  /// Conversion Type, and the attributes of a capture device (PS3.3 C.8.6).
  private static let captureTags =
    [DicomTag(0x0008, 0x0064, .cs)]
    + [0x1010, 0x1012, 0x1014, 0x1016, 0x1018, 0x1019, 0x1022, 0x1023].map {
      DicomTag(0x0018, $0, .lo)
    }
  /// Series description, derivation description, protocol name and image comments.
  private static let descriptions: [DicomTag] = [
    .imageType, .seriesDescription, DicomTag(0x0008, 0x2111, .st), DicomTag(0x0018, 0x1030, .lo),
    DicomTag(0x0020, 0x4000, .lt),
  ]
  /// Parts of descriptions without their spaces.
  private static let phrases = Vocabulary.words(
    in: """
      SCREENSAVE SCREENSHOT SCREENCAP SCREENDUMP SAVESCREEN SAVEDSCREEN SNAPSHOT CAPTURE BILDSCHIRM
      DOSEREP DOSEINFO DOSERECORD DOSESHEET DOSESUMM DOSEPAGE DOSEPROT DOSISBERICHT DOSISPROT
      PATIENTPROT PATIENTENPROT PATIENTINFO EXAMSUMM KEYIMAGE SCANNEDDOC PAPERWORK BURNEDIN BURNTIN
      """)
  /// Words that count only for derived pictures, because the descriptions of original scans have
  /// them too.
  private static let derivedWords = Set(
    Vocabulary.words(
      in: """
        SCREEN SAVE SC REPORT REPORTS PROTOCOL PROT PROTOKOLL SUMMARY RESULT RESULTS STATISTICS
        TABLE DOCUMENT SCANNED FORM EVIDENCE BEFUND BERICHT ANNOTATED MEASUREMENTS FILM PRINT
        RPT RAPPORT INFORME REFERTO ОТЧЕТ
        """))

  private static let doseWords: Set = [
    "DOSE", "DOSIS", "DOSIMETRY", "DAWKI", "ДОЗА", "ДОЗЕ", "ДОЗЫ",
  ]

  /// Whether a scanner has stored a screen or a page under its own class.
  private static func isCaptured(_ set: DataSet, _ summary: DicomSummary) -> Bool {
    if captureTags.contains(where: { set.string($0) != nil }) { return true }
    if ["OT", "SC", "DOC", "XC", "ES", "GM", "HC"].contains(summary.modality) { return true }
    let texts = descriptions.map { Vocabulary.words(in: set.string($0) ?? "") }
    let letters = ArraySlice(texts.map { $0.joined() }.joined(separator: " ").utf8)
    if phrases.contains(where: { letters.firstOffset(of: Array($0.utf8)) != nil }) { return true }
    let type = texts[0]
    let description = texts[1]
    if type.contains(where: { $0.hasPrefix("SCREEN") || $0 == "DOSE" || $0 == "PROT" }) {
      return true
    }
    // No scanner measures colours.
    let isColour = set.integer(.samplesPerPixel) == 3
    if isColour, ["CT", "MR", "PT", "NM", "CR", "DX", "MG"].contains(summary.modality) {
      return true
    }
    guard type.first != "ORIGINAL" || type.contains("SECONDARY") else { return false }
    let isDose = zip(description, [""] + description).contains { word, before in
      doseWords.contains(word) && !["LOW", "ULTRALOW", "FULL", "HALF", "STANDARD"].contains(before)
    }
    return isDose || !derivedWords.isDisjoint(with: type + description)
  }
}
