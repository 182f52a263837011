import Base

/// The character sets of a data set (PS3.3 C.12.1.1.2, PS3.5 section 6.1).
///
/// Text that is not valid in them is read as Latin-1, so different texts stay different.
package struct TextEncoding: Sendable, Equatable {
  /// iconv's name for the bytes from 0x80 on, before any escape sequence, or nil for UTF-8.
  private var upperHalf: String?

  static let utf8 = TextEncoding()

  /// The end of the escape sequence and iconv's name of each character set, by the number in its
  /// defined term.
  private static let sets: [String: (escape: String, name: String)] = [
    "100": ("-A", "ISO-8859-1"), "101": ("-B", "ISO-8859-2"), "109": ("-C", "ISO-8859-3"),
    "110": ("-D", "ISO-8859-4"), "144": ("-L", "ISO-8859-5"), "127": ("-G", "ISO-8859-6"),
    "126": ("-F", "ISO-8859-7"), "138": ("-H", "ISO-8859-8"), "148": ("-M", "ISO-8859-9"),
    "203": ("-b", "ISO-8859-15"), "166": ("-T", "TIS-620"), "13": (")I", "CP932"),
    "149": ("$)C", "CP949"), "58": ("$)A", "GB18030"),
  ]
  private static let kanji = "EUC-JP"
  private static let escape: UInt8 = 0x1B

  /// Loads the iconv converters of all character sets. A process calls it before it gives up its
  /// access to files.
  package static func load() {
    for name in sets.values.map(\.name) + [kanji] { _ = try? PlainText.convert([], from: name) }
  }

  /// Decodes a text.
  ///
  /// - Parameter vr: the type of the value. It determines which characters separate values, and so
  ///   end a code extension.
  func decode(_ bytes: ArraySlice<UInt8>, as vr: ValueRepresentation = .ut) -> String {
    guard bytes.contains(Self.escape) else { return Self.text(bytes, in: upperHalf) }
    let separators = vr == .pn ? "\\^=" : [.lt, .st, .ut].contains(vr) ? "" : "\\"
    var result = ""
    var rest = bytes
    var upper = upperHalf
    // What makes two bytes below 0x80 a character of EUC-JP. Nil: they are ASCII.
    var kanjiPrefix: [UInt8]?
    while let byte = rest.first {
      var run = rest.prefix(1)
      if byte == Self.escape {
        let length = rest.dropFirst().prefix(2).prefix { (0x20...0x2F).contains($0) }.count + 2
        run = rest.prefix(length)
        let name = String(decoding: run.dropFirst(), as: UTF8.self)
        switch name {
        case "(B", "(J": kanjiPrefix = nil
        case "$B", "$@": kanjiPrefix = []
        case "$(D": kanjiPrefix = [0x8F]
        default:
          let known = Self.sets.values.first { $0.escape == name }
          if let known { upper = known.name } else { run = rest.prefix(1) }
        }
      } else if byte >= 0x80 {
        run = rest.prefix { $0 >= 0x80 }
        result += Self.text(run, in: upper)
      } else if let kanjiPrefix, byte > 0x20 {
        run = rest.prefix(2)
        result += Self.text(ArraySlice(kanjiPrefix + run.map { $0 | 0x80 }), in: Self.kanji)
      } else {
        if byte < 0x20 || separators.utf8.contains(byte) { upper = upperHalf }
        result.unicodeScalars.append(Unicode.Scalar(byte))
      }
      rest = rest.dropFirst(run.count)
    }
    return result
  }

  private static func text(_ bytes: ArraySlice<UInt8>, in name: String?) -> String {
    if bytes.allSatisfy({ $0 < 0x80 }) { return String(decoding: bytes, as: UTF8.self) }
    let valid =
      if let name { try? PlainText.convert(bytes, from: name) } else {
        String(validating: bytes, as: UTF8.self)
      }
    return valid ?? String(String.UnicodeScalarView(bytes.lazy.map { Unicode.Scalar($0) }))
  }
}

extension TextEncoding {
  /// Creates the encoding that a DICOM data set names.
  ///
  /// - Parameter terms: the value of Specific Character Set. Its spelling may be wrong.
  init(terms: String) {
    if terms.isEmpty { return }
    for term in terms.uppercased().split(separator: "\\") where upperHalf == nil {
      let number = String(term.split { !$0.isNumber }.last ?? "")
      if number == "192" { return }
      upperHalf = term.contains("GB") ? "GB18030" : Self.sets[number]?.name
    }
  }
}
