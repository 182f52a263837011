/// Parses comma-separated numbers.
package enum NumberList {
  /// Parses comma-separated integers, or returns nil if a part is not a number.
  package static func numbers(_ text: String) -> [Int]? {
    let parts = text.split(separator: ",", omittingEmptySubsequences: false).map { Int($0) }
    let known = parts.compactMap { $0 }
    return known.count == parts.count ? known : nil
  }
}
