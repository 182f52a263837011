import Base
import Messages
import RPC

/// The rules for the name under which a file is uploaded. Doors and daemons check them.
public enum FileName {
  static let maximumBytes = 255

  /// Returns the last component of a path, because the rest would reveal the uploader's folders.
  ///
  /// The result is empty if the path has no component, or ends with "." or "..". Throws if the name
  /// has more than 255 bytes or a control character.
  public static func last(in path: String) throws(RPCError) -> String {
    let last = path.pathParts.last ?? ""
    let name = String(last)
    if name == "." || name == ".." { return "" }
    try check(name)
    return name
  }

  /// Ensures that users can safely save a file under this name. It may come from another
  /// hospital.
  package static func check(_ name: String) throws(RPCError) {
    guard name.utf8.count <= maximumBytes else {
      throw RPCError(
        .unusableLabels, "the file name has \(name.utf8.count) bytes; the limit is \(maximumBytes)")
    }
    guard !name.utf8.contains(UInt8(ascii: "/")), name != ".", name != "..",
      name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
    else {
      throw RPCError(.unusableLabels, "the file name contains a separator or a control character")
    }
  }
}
