import Base

/// The delimiters, the character set and the time zone of one message.
struct HL7Syntax: Equatable {
  typealias Bytes = ArraySlice<UInt8>

  /// The delimiters of field, component, repetition, escape and subcomponent.
  var delimiters = Array("|^~\\&".utf8)
  /// iconv's name for the character set.
  var characterSet = "UTF-8"
  /// The offset of MSH-7 from UTC in seconds. It applies to all times that have none.
  var zone: Int?

  /// Returns iconv's name for a value of MSH-18 (table 0211), also in the spellings that senders
  /// use. Returns nil if it is unknown.
  static func characterSet(named name: String) -> String? {
    let word = String(name.uppercased().filter { $0.isLetter || $0.isNumber })
    let known = [
      "": "UTF-8", "ASCII": "UTF-8", "USASCII": "UTF-8", "ISOIR6": "UTF-8", "UTF8": "UTF-8",
      "UNICODE": "UTF-8", "UNICODEUTF8": "UTF-8", "ISOIR192": "UTF-8", "LATIN1": "CP1252",
      "ISOIR100": "CP1252", "ISOIR14": "ISO-2022-JP-2", "ISOIR87": "ISO-2022-JP-2",
      "ISOIR159": "ISO-2022-JP-2", "ISO2022JP": "ISO-2022-JP-2", "GB180302000": "GB18030",
      "GB18030": "GB18030", "GBK": "GB18030", "GB2312": "GB18030", "KSX1001": "CP949",
      "BIG5": "BIG5", "CNS116431992": "EUC-TW",
    ]
    if let found = known[word] { return found }
    if let part = Int(word.trimmingPrefix("ISO")), word.trimmingPrefix("ISO").hasPrefix("8859") {
      // Senders on Windows declare Latin-1, and use the further letters of their code page.
      return part == 88591
        ? "CP1252" : parts.first { Int("8859\($0)") == part }.map { "ISO-8859-\($0)" }
    }
    let page = Int(word.trimmingPrefix("WINDOWS").trimmingPrefix("CP")) ?? 0
    return (1250...1258).contains(page) ? "CP\(page)" : nil
  }

  /// The parts of ISO 8859 after the first.
  private static let parts = Array(2...11) + Array(13...16)

  /// Decodes bytes of the message. Throws if they are not in its character set.
  func decode(_ bytes: Bytes, line: Int) throws(HL7Error) -> String {
    let shifts = bytes.contains(0x1B)
    if !shifts, bytes.allSatisfy({ $0 < 0x80 }) { return String(decoding: bytes, as: UTF8.self) }
    guard !shifts || characterSet.hasPrefix("ISO-2022"),
      let text = try? PlainText.convert(bytes, from: characterSet)
    else {
      throw HL7Error(
        line: line,
        rule: "the text is not in the character set \(characterSet); name the right one in MSH-18, "
          + "such as 8859/1 or WINDOWS-1252, with --encoding, or in the sender's character_set")
    }
    return text
  }

  /// Whether a message is in UTF-8 although it names a code page. Decoding cannot notice that,
  /// because a code page accepts nearly all bytes.
  func isContradicted(by parts: [[UInt8]]) -> Bool {
    guard characterSet.hasPrefix("CP125") || characterSet.hasPrefix("ISO-8859") else {
      return false
    }
    var evidence = 0
    for part in parts where part.contains(where: { $0 >= 0x80 }) {
      guard String(validating: part, as: UTF8.self) != nil else { return false }
      // Two bytes can be UTF-8 by chance, unless they are a Latin letter.
      evidence += part.count(where: { $0 >= 0x80 }) + part.count(where: { $0 == 0xC3 })
    }
    return evidence > 2
  }

  /// Returns a text of ASCII with escapes in place of the delimiters.
  func escaped(_ text: String) -> [UInt8] {
    text.utf8.filter { (0x20..<0x7F).contains($0) }.flatMap { byte -> [UInt8] in
      guard let index = delimiters.firstIndex(of: byte) else { return [byte] }
      return [delimiters[3], Self.escapeNames[index], delimiters[3]]
    }
  }

  /// The letter that stands for each delimiter in an escape.
  private static let escapeNames = Array("FSRET".utf8)

  func parts(of bytes: Bytes, by delimiter: Int) -> [Bytes] {
    bytes.split(separator: delimiters[delimiter], omittingEmptySubsequences: false)
  }

  /// Returns the text of a decoded field or component. Repetitions become lines.
  func unescaped(_ bytes: Bytes, line: Int) throws(HL7Error) -> String {
    if bytes.elementsEqual("\"\"".utf8) { return "" }
    if !bytes.contains(delimiters[3]), !bytes.contains(delimiters[2]) {
      return String(decoding: bytes, as: UTF8.self)
    }
    var rest = bytes
    var result = [UInt8]()
    // The bytes of one letter may be in several escapes.
    var coded = [UInt8]()
    func flush() throws(HL7Error) {
      if coded.isEmpty { return }
      result += try decode(exchange(&coded, with: [])[...], line: line).utf8
    }
    while let byte = rest.popFirst() {
      let end = byte == delimiters[3] ? rest.firstIndex(of: byte) : nil
      let name = rest[..<(end ?? rest.startIndex)]
      if name.first == UInt8(ascii: "X"), let some = [UInt8](hex: name.dropFirst()) {
        coded += some
      } else if let plain = try text(ofEscape: name, line: line) {
        try flush()
        result += plain
      } else {
        // A backslash that begins no escape is a part of the text.
        try flush()
        result.append(byte == delimiters[2] ? 10 : byte)
        continue
      }
      rest = rest.dropFirst(name.count + 1)
    }
    try flush()
    return String(decoding: result, as: UTF8.self)
  }

  private func text(ofEscape name: Bytes, line: Int) throws(HL7Error) -> [UInt8]? {
    guard let first = name.first, name.count <= 8 else { return nil }
    if first == UInt8(ascii: ".") {
      // Indents and wrapping end no line.
      switch String(decoding: name.dropFirst().prefix(2), as: UTF8.self).lowercased() {
      case "in", "ti", "fi", "nf", "sk": return [0x20]
      default: return [10]
      }
    }
    if "CM".utf8.contains(first), name.count >= 5, [UInt8](hex: name.dropFirst()) != nil {
      throw HL7Error(line: line, rule: "an escape changes the character set; send UNICODE UTF-8")
    }
    guard name.count == 1 else { return nil }
    if "HN".utf8.contains(first) { return [] }
    return Self.escapeNames.firstIndex(of: first).map { [delimiters[$0]] }
  }
}
