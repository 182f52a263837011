/// The reason why a picture is stored, but is never the result of a search.
public enum Exclusion: String, Sendable, CaseIterable, CustomStringConvertible {
  case mask
  case doseGrid = "dose-grid"
  case parameterMap = "parameter-map"
  case localizer
  case blank

  public var description: String {
    switch self {
    case .mask: "the picture is a mask or a segmentation"
    case .doseGrid: "the picture is a dose grid"
    case .parameterMap: "the picture is a map of computed parameters"
    case .localizer: "the picture is a localizer"
    case .blank: "the picture is blank"
    }
  }
}
