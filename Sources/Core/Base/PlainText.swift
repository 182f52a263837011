import Glibc

/// Turns the bytes of a text into a string, with iconv.
public enum PlainText {
  /// The addresses of the converters by name. They stay open, because opening one loads a library.
  private static let converters = Locked<[String: Int]>([:])

  /// Decodes a file that a person has saved. Nothing is guessed, because a wrong code page would
  /// change words.
  ///
  /// - Parameter encoding: a name such as windows-1252; by default UTF-8. A byte order mark
  ///   overrules it.
  public static func decode(_ bytes: [UInt8], as encoding: String? = nil) throws(UndecodableText)
    -> String
  {
    let mark = byteOrderMark(of: bytes)
    let name = mark?.encoding ?? encoding ?? "UTF-8"
    return try convert(bytes.dropFirst(mark?.count ?? 0), from: name)
  }

  /// Returns the encoding that the first bytes state, and their number.
  public static func byteOrderMark(of bytes: [UInt8]) -> (encoding: String, count: Int)? {
    let marks: [String: [UInt8]] = [
      "UTF-8": [0xEF, 0xBB, 0xBF], "UTF-16LE": [0xFF, 0xFE], "UTF-16BE": [0xFE, 0xFF],
    ]
    return marks.first { bytes.starts(with: $1) }.map { ($0, $1.count) }
  }

  /// Loads the converters of all encodings that a byte order mark can state. A process calls it
  /// before it gives up its access to files.
  public static func load() {
    for name in ["UTF-8", "UTF-16LE", "UTF-16BE"] { _ = try? convert([], from: name) }
  }

  /// Converts bytes from the named encoding.
  public static func convert(_ bytes: ArraySlice<UInt8>, from encoding: String)
    throws(UndecodableText) -> String
  {
    let name = encoding.uppercased()
    // A suffix such as //IGNORE would make iconv drop letters.
    let isName =
      (1...32).contains(name.utf8.count)
      && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
    var input = bytes.map(CChar.init(truncatingIfNeeded:))
    var output = [CChar](repeating: 0, count: 3 * bytes.count + 16)
    var unread = input.count
    var room = output.count
    let isKnown = converters.withLock { converters in
      guard isName else { return false }
      let address = converters[name] ?? Int(bitPattern: iconv_open("UTF-8", name))
      guard address != -1 else { return false }
      converters[name] = address
      // The last text may have ended in another shift state.
      iconv(iconv_t(bitPattern: address), nil, nil, nil, nil)
      input.withUnsafeMutableBufferPointer { input in
        output.withUnsafeMutableBufferPointer { output in
          var from = input.baseAddress
          var to = output.baseAddress
          iconv(iconv_t(bitPattern: address), &from, &unread, &to, &room)
          // Some converters hold back a letter to which an accent may follow.
          iconv(iconv_t(bitPattern: address), nil, nil, &to, &room)
        }
      }
      return true
    }
    guard isKnown else { throw .unknownEncoding(String(encoding.prefix(32))) }
    let text = output.dropLast(room).withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
    guard unread == 0 else {
      throw .notIn(encoding: name, line: 1 + text.count(where: \.isNewline))
    }
    return text
  }
}

/// The reason why bytes are no text.
public enum UndecodableText: Error, Equatable, CustomStringConvertible {
  case unknownEncoding(String)
  /// The line, from 1, has bytes that are not valid in the encoding.
  case notIn(encoding: String, line: Int)

  public var description: String {
    switch self {
    case .unknownEncoding(let name):
      "the encoding '\(name)' is unknown; name one such as windows-1252, iso-8859-2 or shift_jis"
    case .notIn(let encoding, _): "the text is not in the character set \(encoding)"
    }
  }
}
