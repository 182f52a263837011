/// The reason why a picture is stored, but is never the result of a search.
public enum Exclusion: String, Sendable, CaseIterable, CustomStringConvertible {
  case mask
  case doseGrid = "dose-grid"
  case parameterMap = "parameter-map"
  case localizer
  case textPage = "text-page"
  case blank

  public var description: String {
    switch self {
    case .mask: "the picture is a mask or a segmentation"
    case .doseGrid: "the picture is a dose grid"
    case .parameterMap: "the picture is a map of computed parameters"
    case .localizer: "the picture is a localizer"
    case .textPage: "the picture is a dose report or a protocol"
    case .blank: "the picture is blank"
    }
  }

  private static let localizers: Set = [
    "LOCALIZER", "LOCALISER", "SCOUT", "TOPOGRAM", "SCANOGRAM", "SURVIEW",
  ]
  private static let parameters: Set = [
    "ADC", "EADC", "FA", "CBF", "CBV", "RCBF", "RCBV", "RELCBF", "RELCBV", "MTT", "RELMTT", "TTP",
    "TMAX", "KTRANS", "TTEST", "SCORE",
  ]

  /// Finds in a DICOM object's attributes the reason to exclude it from search results. Returns nil
  /// if there is none.
  package init?(_ object: DicomObject) {
    let summary = object.summary
    let modality = summary.modality
    let type = object.dataSet.string(.imageType) ?? ""
    let family = DicomUID.storageFamily(of: summary.classUID)
    // Many scanners mark these only in the description. A "skeletal survey" or a "scout" of other
    // modalities is a real radiograph.
    let words =
      ["CT", "MR"].contains(modality) ? Vocabulary.words(in: summary.seriesDescription) : []
    let isSurvey = modality == "MR" && words.contains { $0 == "SURVEY" || $0 == "LOC" }
    let isSlideLabel = modality == "SM" && (type.contains("\\LABEL") || type.contains("\\OVERVIEW"))
    if family == 66 || modality == "SEG" {
      self = .mask
    } else if family == 481 && summary.classUID.hasSuffix(".481.2") || modality == "RTDOSE" {
      self = .doseGrid
    } else if family == 30 {
      self = .parameterMap
    } else if [["DOSE", "REPORT"], ["DOSE", "INFO"], ["PATIENT", "PROTOCOL"]].contains(words) {
      self = .textPage
    } else if isSurvey || isSlideLabel
      || words.contains(where: { word in Self.localizers.contains(where: word.hasSuffix) })
    {
      self = .localizer
    } else if type.hasPrefix("DERIVED"),
      words.contains(where: Self.parameters.contains)
        || words.starts(with: ["APPARENT", "DIFFUSION"])
    {
      self = .parameterMap
    } else {
      self.init(imageType: type, modality: modality)
    }
  }

  /// Finds in an Image Type or a Frame Type the reason to exclude a picture from search results.
  /// Returns nil if there is none.
  package init?(imageType: String, modality: String) {
    let words = Vocabulary.words(in: imageType)
    // In a photograph of the eye FA is an angiogram, and so is a ROADMAP of X-rays.
    let mayBeMap = ["CT", "MR", "PT", "NM", "US"].contains(modality)
    if words.contains(where: Self.localizers.contains) {
      self = .localizer
    } else if words.contains("SEGMENTATION") {
      self = .mask
    } else if mayBeMap,
      words.contains(where: { Self.parameters.contains($0) || $0.hasSuffix("MAP") })
    {
      self = .parameterMap
    } else if words.contains("SECONDARY"), words.contains("DOSE") || words.contains("PROT") {
      self = .textPage
    } else {
      return nil
    }
  }

  /// Finds in the intent code of a NIfTI file the reason to exclude it from search results. Returns
  /// nil if there is none.
  package init?(intent: Int32) {
    switch intent {
    case 1002, 1003: self = .mask
    // Statistics, estimates, vectors and matrices, and the deformation fields of FSL.
    case 2...24, 1001, 1004...1010, 2006...2018: self = .parameterMap
    default: return nil
    }
  }
}
