import Base
import FoundationEssentials

/// A value of the type ED. Senders divide a long one among several observations.
struct HL7Encapsulated {
  enum Content {
    case text(String)
    /// A PDF file, which only a confined reader may open.
    case document([UInt8])
    case unreadable
  }

  private let syntax: HL7Syntax
  /// The type, the subtype and the encoding, in capitals.
  private let kinds: [String]
  /// The data in their encoding.
  private var data: [UInt8]

  /// The beginnings of PDF, RTF and HTML files, also in Base64 and as hexadecimal digits.
  private static let beginnings = [
    "%PDF", "JVBER", "25504446", "{\\rtf", "e1xydG", "<html", "PGh0bW", "PEhUTU", "<!", "PCFET0",
    "PCFkb2",
  ]
  private static let textKinds: Set = ["PLAIN", "TXT", "HTML", "HTM", "XHTML", "RTF"]

  /// - Parameter components: at least the five components of the value.
  init(_ components: [String], _ syntax: HL7Syntax) {
    let kinds = components[1...3].map { $0.printable(limit: 64).uppercased() }
    let isEncoded = ["BASE64", "HEX"].contains(kinds[2])
    self.syntax = syntax
    self.kinds = kinds
    data = components[4].utf8.filter { $0 > 0x20 || !isEncoded }
  }

  /// Whether another value is the next part of this one.
  func isContinued(by next: Self) -> Bool {
    guard kinds == next.kinds, ["BASE64", "HEX"].contains(kinds[2]), !next.beginsFile else {
      return false
    }
    return beginsFile || kinds[2] == "BASE64" && !data.count.isMultiple(of: 4)
  }

  mutating func append(_ next: Self) { data += next.data }

  private var beginsFile: Bool { Self.beginnings.contains { data.starts(with: $0.utf8) } }

  /// Decodes the value. Throws if a text is not in its character set.
  func content(line: Int) throws(HL7Error) -> Content {
    guard let bytes = decoded else { return .unreadable }
    let isEncoded = ["BASE64", "HEX"].contains(kinds[2])
    // A PDF is binary, so it cannot have survived as text.
    if bytes.drop(while: { $0 <= 0x20 }).starts(with: "%PDF".utf8) {
      return isEncoded ? .document(bytes) : .unreadable
    }
    let words = Vocabulary.words(in: "\(kinds[0]) \(kinds[1])")
    let isText = words == ["TEXT"] || words == ["TX"] || !Self.textKinds.isDisjoint(with: words)
    let isRich = bytes.starts(with: "{\\rtf".utf8)
    guard isText || isRich else { return .unreadable }
    guard isEncoded else { return .text(String(decoding: bytes, as: UTF8.self)) }
    if isRich { return .text(RichText.escapingHighBytes(bytes)) }
    if PlainText.byteOrderMark(of: bytes) != nil {
      return (try? PlainText.decode(bytes)).map(Content.text) ?? .unreadable
    }
    var own = syntax
    own.characterSet = Self.characterSet(statedIn: bytes) ?? syntax.characterSet
    return .text(try own.decode(bytes[...], line: line))
  }

  private var decoded: [UInt8]? {
    if kinds[2] == "HEX" { return [UInt8](hex: data[...]) }
    guard kinds[2] == "BASE64" else { return ["A", ""].contains(kinds[2]) ? data : nil }
    // Each part may have its own padding, and the last may lack it.
    let padding = UInt8(ascii: "=")
    var bytes: [UInt8] = []
    for part in data.split(separator: padding) {
      let padded = Data(Array(part) + repeatElement(padding, count: (4 - part.count % 4) % 4))
      guard let some = Data(base64Encoded: padded) else { return nil }
      bytes += some
    }
    return bytes
  }

  /// Returns the character set that the head of an HTML file names.
  private static func characterSet(statedIn bytes: [UInt8]) -> String? {
    let head = String(decoding: bytes.prefix(1024), as: UTF8.self).lowercased()
    guard let key = head.firstRange(of: "charset=") else { return nil }
    let name = head[key.upperBound...].drop { "\"'".contains($0) }
      .prefix { $0.isLetter || $0.isNumber || $0 == "-" }
    return name.isEmpty ? nil : HL7Syntax.characterSet(named: String(name))
  }
}
