import Base

/// One segment of an HL7 v2 file, with its continuations.
struct HL7Segment {
  /// The number of the segment's first line, from 1.
  let line: Int
  var bytes: [UInt8]

  var name: String { String(decoding: bytes.prefix(3), as: UTF8.self) }

  /// The segments that begin even after a line feed in a file whose segments end with CR.
  private static let certain: Set = [
    "MSH", "FHS", "BHS", "BTS", "FTS", "PID", "PV1", "ORC", "OBR", "OBX", "NTE", "DG1", "ADD",
  ]

  /// Passes on the segments of a file. A line that begins no segment continues the text before it,
  /// because senders leave line breaks in their texts.
  static func forEach(
    in file: ArraySlice<UInt8>, _ take: (HL7Segment) throws(HL7Error) -> Void
  ) throws(HL7Error) {
    var rest = file
    var open: HL7Segment?
    var line = 0
    var separator = UInt8(ascii: "|")
    var endsWithReturn = false
    var followsReturn = false
    while !rest.isEmpty {
      let whole = rest.prefix { $0 != 10 && $0 != 13 }
      rest = rest.dropFirst(whole.count)
      let isReturn = rest.first == 13
      rest = rest.dropFirst(rest.starts(with: [13, 10]) ? 2 : 1)
      line += 1
      defer { followsReturn = isReturn }
      // A captured connection has control bytes between its messages.
      let text = whole.drop { $0 <= 0x20 }
      let name = String(decoding: text.prefix(3), as: UTF8.self)
      guard let fourth = text.dropFirst(3).first ?? text.last else { continue }
      let isHeader = name == "MSH" && text.count > 7 && fourth > 0x20 && !fourth.isNamePart
      if isHeader {
        separator = fourth
        endsWithReturn = isReturn
      }
      let isNamed = fourth == separator && text.prefix(3).allSatisfy(\.isNamePart)
      let begins = isNamed && (followsReturn || !endsWithReturn || certain.contains(name))
      if begins, name == "ADD", open?.name != "MSH" {
        open?.bytes += text.dropFirst(4)
      } else if begins || open == nil || name == "MSH" && text.count <= 7 {
        if let open { try take(open) }
        open = HL7Segment(line: line, bytes: Array(text))
      } else if !(text.count == 3 && certain.contains(name)) {
        open?.bytes += [10] + whole
      }
    }
    if let open { try take(open) }
  }
}

extension UInt8 {
  fileprivate var isNamePart: Bool { isCapital || isDigit }
}

/// The delimiters and the character set of one message.
struct HL7Syntax {
  typealias Bytes = ArraySlice<UInt8>

  /// The delimiters of field, component, repetition, escape and subcomponent.
  var delimiters = Array("|^~\\&".utf8)
  /// iconv's name for the character set.
  var characterSet = "UTF-8"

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
          + "such as 8859/1 or WINDOWS-1252, or with --encoding")
    }
    return text
  }

  func parts(of bytes: Bytes, by delimiter: Int) -> [Bytes] {
    bytes.split(separator: delimiters[delimiter], omittingEmptySubsequences: false)
  }

  /// Returns the text of a decoded field or component. Repetitions become lines.
  func unescaped(_ bytes: Bytes, line: Int) throws(HL7Error) -> String {
    if bytes.elementsEqual("\"\"".utf8) { return "" }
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
    if first == UInt8(ascii: ".") { return [10] }
    if "CM".utf8.contains(first), name.count >= 5, [UInt8](hex: name.dropFirst()) != nil {
      throw HL7Error(line: line, rule: "an escape changes the character set; send UNICODE UTF-8")
    }
    guard name.count == 1 else { return nil }
    if "HN".utf8.contains(first) { return [] }
    return Array("FSRET".utf8).firstIndex(of: first).map { [delimiters[$0]] }
  }
}

/// The decoded fields of a segment.
struct HL7Fields {
  typealias Bytes = ArraySlice<UInt8>

  let syntax: HL7Syntax
  let line: Int
  private let fields: [Bytes]

  /// - Parameter text: the segment in UTF-8. In some character sets, the second byte of a letter
  ///   looks like a delimiter.
  init(_ text: [UInt8], line: Int, _ syntax: HL7Syntax) {
    self.syntax = syntax
    self.line = line
    fields = text.split(
      separator: syntax.delimiters[0], maxSplits: 32, omittingEmptySubsequences: false)
  }

  subscript(field: Int) -> Bytes { field < fields.count ? fields[field] : [] }

  /// Returns the whole text of a field.
  func text(_ field: Int) throws(HL7Error) -> String {
    try syntax.unescaped(self[field], line: line)
  }

  /// Returns the components of each repetition of a field. Each has at least `count` of them.
  func repetitions(_ field: Int, components count: Int) throws(HL7Error) -> [[String]] {
    var all: [[String]] = []
    for repetition in syntax.parts(of: self[field], by: 2) {
      var texts: [String] = []
      for part in syntax.parts(of: repetition, by: 1).prefix(count) {
        texts.append(try syntax.unescaped(part, line: line))
      }
      all.append(texts + repeatElement("", count: count - texts.count))
    }
    return all
  }

  /// Returns a short value without the blanks around it, such as a status or an id.
  func value(_ field: Int, component: Int = 0) -> String {
    let parts = syntax.parts(of: self[field].prefix { $0 != syntax.delimiters[2] }, by: 1)
    guard component < parts.count else { return "" }
    let text = try? syntax.unescaped(parts[component], line: line)
    return (text ?? String(decoding: parts[component], as: UTF8.self)).printable(limit: 256)
  }

  /// Returns a time as YYYYMMDD with or without hhmmss, or an empty text.
  func time(_ field: Int) -> String {
    let text = value(field)
    guard let day = CalendarDay(text) else { return "" }
    let clock = text.dropFirst(8).prefix(6).prefix { $0.isASCII && $0.isNumber }
    return day.text
      + (clock.isEmpty || !text.hasPrefix(day.text) ? "" : (clock + "00000").prefix(6))
  }
}
