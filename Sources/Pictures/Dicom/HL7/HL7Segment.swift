/// One segment of an HL7 v2 file, with its continuations.
struct HL7Segment {
  /// The number of the segment's first line, from 1.
  let line: Int
  var bytes: [UInt8]

  var name: String { String(decoding: bytes.prefix(3), as: UTF8.self) }

  /// The segments that begin even after a line feed in a file whose segments end with CR.
  private static let certain: Set = [
    "MSH", "FHS", "BHS", "BTS", "FTS", "PID", "PV1", "ORC", "OBR", "OBX", "NTE", "DG1", "ADD",
    "EVN", "MRG", "TXA", "IPC", "ZDS",
  ]

  /// Drops what can precede a message: the control bytes of a captured connection, and the byte
  /// order mark of a file that was appended to another one.
  static func withoutFraming(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let text = bytes.drop { $0 <= 0x20 }
    return text.starts(with: [0xEF, 0xBB, 0xBF]) ? text.dropFirst(3).drop { $0 <= 0x20 } : text
  }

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
      var whole = rest.prefix { $0 != 10 && $0 != 13 }
      rest = rest.dropFirst(whole.count)
      // The end of a frame can follow the last segment directly.
      if whole.last == 0x1C { whole = whole.dropLast() }
      let isReturn = rest.first == 13
      rest = rest.dropFirst(rest.starts(with: [13, 10]) ? 2 : 1)
      line += 1
      defer { followsReturn = isReturn }
      let text = withoutFraming(whole)
      let name = String(decoding: text.prefix(3), as: UTF8.self)
      guard let fourth = text.dropFirst(3).first ?? text.last else { continue }
      let isHeader = name == "MSH" && text.count > 7 && fourth.isPunctuation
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
  var isLetter: Bool { (self & ~0x20).isCapital }
  var isPunctuation: Bool { (0x21..<0x7F).contains(self) && !isLetter && !isDigit }
}
