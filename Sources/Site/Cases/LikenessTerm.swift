import Messages
import SiteMessages

extension Likeness {
  /// The degree of similarity in words, such as "very alike". People get one of four terms, because
  /// a percentage would look like a probability.
  public var term: String {
    switch self {
    case .samePicture: "same picture"
    case .veryAlike: "very alike"
    case .alike: "alike"
    case .hardlyAlike: "hardly alike"
    default: "not compared"
    }
  }
}
