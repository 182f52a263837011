/// Splits paths by their bytes. `String.split` would not find a slash that is followed by a
/// combining mark, because both form one `Character`.
extension StringProtocol {
  private static var slash: UInt8 { UInt8(ascii: "/") }

  /// The names between slashes, without empty ones.
  public var pathParts: [Substring] {
    Substring(self).utf8.split(separator: Self.slash).map { Substring($0) }
  }

  /// "/a/b" for "/a/b/c" and "/a/b/c/"; "." for "c"; "/" for "/a" and "/".
  public var parentFolder: String {
    var path = Substring(self).utf8
    while path.count > 1, path.last == Self.slash { path.removeLast() }
    guard let slash = path.lastIndex(of: Self.slash) else { return "." }
    return slash == path.startIndex ? "/" : String(Substring(path[..<slash]))
  }

  /// Whether the name begins with a dot.
  public var isHiddenName: Bool { utf8.first == UInt8(ascii: ".") }
}
