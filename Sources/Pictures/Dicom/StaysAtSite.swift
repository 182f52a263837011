/// The reason why an object has no pseudonymised form.
public enum StaysAtSite: Error, Equatable, Sendable, CustomStringConvertible {
  case unparsable(DicomError)
  case noPicture
  case report
  case document
  case derived
  case unknownEncoding
  case burnedIn(BurnedInRisk)

  public var description: String {
    switch self {
    case .unparsable(let error): error.description
    case .noPicture: "the object has no picture"
    case .report: "the object is a report"
    case .document: "the object is a document"
    case .derived:
      "a segmentation, parametric map or radiotherapy object is useless without its own attributes"
    case .unknownEncoding: "the compressed pixels cannot be checked for comments"
    case .burnedIn(let risk): "the pixels may show text (\(risk.rawValue))"
    }
  }
}

extension DicomObject {
  public var mayShowText: Bool {
    let summary = summary
    return BurnedInRisk.allCases.contains { $0.applies(to: dataSet, summary) }
  }
}

/// A kind of object that may show names in its pixels. A rule of the site can allow it.
public enum BurnedInRisk: String, CaseIterable, Sendable {
  case ultrasound
  /// Includes screen shots, scanned films, photographs and private classes.
  case secondaryCapture = "secondary-capture"
  /// Includes overlays in unused bits of the pixels.
  case annotation = "burned-in-annotation"

  func applies(to set: DataSet, _ summary: DicomSummary) -> Bool {
    let family = DicomUID.storageFamily(of: summary.classUID)
    switch self {
    case .ultrasound:
      return family == 3 || family == 6 || ["US", "IVUS"].contains(summary.modality)
    case .secondaryCapture:
      let type = Vocabulary.words(in: set.string(.imageType) ?? "")
      let conversion = set.string(DicomTag(0x0008, 0x0064, .cs))?.uppercased() ?? ""
      if ["DF", "SD", "SI", "DV"].contains(conversion) { return true }
      return family == nil || family == 7 || family == 77
        || type.contains { $0.hasPrefix("SCREEN") || $0 == "DOSE" || $0 == "PROT" }
    case .annotation:
      let overlayBits = (0..<UInt16(16)).map { DicomTag(0x6000 + 2 * $0, 0x0100, .us) }
      return set.string(.burnedInAnnotation)?.uppercased() ?? "NO" != "NO"
        || overlayBits.contains { set.integer($0) ?? 1 > 1 }
    }
  }
}
