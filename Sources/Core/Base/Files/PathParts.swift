import Glibc

/// Splits paths by their bytes. `String.split` would not find a slash that is followed by a
/// combining mark, because both form one `Character`.
extension StringProtocol {
  private static var slash: UInt8 { UInt8(ascii: "/") }

  /// The components of the path: the names between its slashes, without empty ones.
  public var pathParts: [Substring] {
    Substring(self).utf8.split(separator: Self.slash).map { Substring($0) }
  }

  /// The path without its last component: "/a/b" for "/a/b/c" and "/a/b/c/"; "." for "c"; "/" for
  /// "/a" and "/".
  public var parentFolder: String {
    var path = Substring(self).utf8
    while path.count > 1, path.last == Self.slash { path.removeLast() }
    guard let slash = path.lastIndex(of: Self.slash) else { return "." }
    return slash == path.startIndex ? "/" : String(Substring(path[..<slash]))
  }

  /// The last component of the path: "c" for "/a/b/c" and "/a/b/c/"; empty for "/".
  public var lastPathPart: String { String(pathParts.last ?? "") }

  /// The absolute path on this machine, with links resolved as far as the path exists.
  public var absolutePath: String {
    let path = String(self)
    if let resolved = realpath(path.systemPath, nil) {
      defer { free(resolved) }
      return String(systemPath: resolved)
    }
    guard parentFolder != path else { return path }
    let folder = parentFolder.absolutePath
    return folder == "/" ? "/\(lastPathPart)" : "\(folder)/\(lastPathPart)"
  }

  /// Whether the name begins with a dot.
  public var isHiddenName: Bool { utf8.first == UInt8(ascii: ".") }
}
