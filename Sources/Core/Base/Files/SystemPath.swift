import Glibc

/// Carries paths of any bytes in a `String`.
///
/// A byte that is not part of valid UTF-8 becomes one of 128 characters for private use. A system
/// call gets the byte again.
extension String {
  /// The byte 0x80 becomes the first of these characters.
  private static let escapes: ClosedRange<UInt32> = 0x10_FE80...0x10_FEFF
  /// The first byte of each such character in UTF-8.
  private static let escapeLead: UInt8 = 0xF4

  /// Creates the text for a path or a program's argument that the system has given.
  public init(systemPath path: UnsafePointer<CChar>) {
    if let text = String(validatingCString: path), !text.utf8.contains(Self.escapeLead) {
      self = text
      return
    }
    self = ""
    var rest = UnsafeRawBufferPointer(start: path, count: strlen(path))[...]
    while let first = rest.first {
      let valid = (1...4).lazy.compactMap { [rest] in
        String(validating: rest.prefix($0), as: UTF8.self)
      }
      // A name that has such a character itself must get its own bytes back too.
      if let character = valid.first, !character.hasEscapedBytes {
        self += character
        rest = rest.dropFirst(character.utf8.count)
      } else {
        let value = Self.escapes.lowerBound + UInt32(first & 0x7F)
        unicodeScalars.append(Unicode.Scalar(value) ?? "?")
        rest = rest.dropFirst()
      }
    }
  }

  /// The bytes of this path for a system call, with a final zero.
  public var systemPath: [CChar] {
    guard hasEscapedBytes else { return Array(utf8CString) }
    let bytes = unicodeScalars.flatMap { scalar -> [UInt8] in
      Self.escapes.contains(scalar.value)
        ? [UInt8(truncatingIfNeeded: scalar.value)] : Array(scalar.utf8)
    }
    return bytes.map { CChar(truncatingIfNeeded: $0) } + [0]
  }

  /// Whether this path has bytes that are not UTF-8.
  public var hasEscapedBytes: Bool {
    utf8.contains(Self.escapeLead) && unicodeScalars.contains { Self.escapes.contains($0.value) }
  }

  /// This path as a text for other machines, with a question mark for each byte that is not UTF-8.
  public var withoutEscapedBytes: String {
    String(UnicodeScalarView(unicodeScalars.map { Self.escapes.contains($0.value) ? "?" : $0 }))
  }
}
