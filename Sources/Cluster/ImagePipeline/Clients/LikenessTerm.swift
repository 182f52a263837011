import Messages

extension Likeness {
  /// One of the four terms for similarity. A percentage would look like a probability.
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
