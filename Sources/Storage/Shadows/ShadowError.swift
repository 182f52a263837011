/// Why an encrypted object could not be split into shadows or restored from them, or why a shadow
/// could not be repaired.
public enum ShadowError: Error, Equatable, Sendable, CustomStringConvertible {
  case impossibleThreshold(Int)
  case secretTooLarge(byteCount: UInt64)
  /// There are fewer shadows than the threshold. `have` counts different indices only.
  case notEnoughShadows(have: Int, need: Int)
  /// The shadows have valid MACs, but are inconsistent: no split can have made them.
  case contradictoryShadows

  public var description: String {
    switch self {
    case .impossibleThreshold(let threshold): "no sharing has the threshold \(threshold)"
    case .secretTooLarge(let byteCount):
      "a secret of \(byteCount) bytes exceeds the limit of \(StripeLayout.maximumSecretBytes)"
    case .notEnoughShadows(let have, let need): "\(have) shadows are too few: \(need) are needed"
    case .contradictoryShadows: "the shadows contradict each other although their MACs are valid"
    }
  }
}
