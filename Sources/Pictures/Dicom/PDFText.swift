import Base

/// Extracts text from PDFs whose fonts use a standard Latin encoding.
///
/// It reads content streams in the order of the file, and follows no references. If a font has its
/// own encoding, the result is empty: a report with missing words could mislead.
struct PDFText {
  private static let maximumBytes = 8 << 20
  private static let unsupported = ["/Encrypt", "/Type0", "/Type3", "/Differences", "/MacRoman"]

  private var rest: ArraySlice<UInt8> = []
  private var text: [UInt8] = []

  static func read(_ file: ArraySlice<UInt8>) -> String {
    guard file.starts(with: "%PDF-".utf8), file.count <= maximumBytes, isSupported(file) else {
      return ""
    }
    var (reader, rest, budget) = (PDFText(), file, maximumBytes)
    while let start = rest.find("stream"), let end = rest[start.upperBound...].find("endstream") {
      var head = rest[..<start.lowerBound]
      while let object = head.find(" obj") { head = head[object.upperBound...] }
      var body = rest[start.upperBound..<end.lowerBound].drop { $0 == 10 || $0 == 13 }
      rest = rest[end.upperBound...]
      let others = ["/Width", "/Length1", "/Type1C", "/XRef", "/Metadata", "/EmbeddedFile"]
      if others.contains(where: { head.find($0) != nil }) { continue }
      if head.find("/Filter") != nil {
        let expanded = Deflate.expand(body.dropFirst(2), limit: budget)
        // The minimum bounds the number of streams.
        budget -= max(expanded.bytes.count, 1024)
        body = expanded.bytes[...]
        guard expanded.failure == nil, budget > 0, isSupported(body) else { return "" }
      }
      reader.rest = body
      reader.readContent()
    }
    // Subsets of fonts number their glyphs from 1.
    if reader.text.contains(where: { $0 < 9 }) { return "" }
    return TextEncoding.latin1.decode(reader.text[...])
  }

  private static func isSupported(_ bytes: ArraySlice<UInt8>) -> Bool {
    unsupported.allSatisfy { bytes.find($0) == nil }
  }

  private mutating func readContent() {
    var operands: [UInt8] = []
    while text.count < DicomObject.maximumTextBytes, let byte = rest.first {
      let word = rest.prefix { $0 > 0x20 && !"()<>[]/%".utf8.contains($0) }
      rest = rest.dropFirst(max(word.count, 1))
      switch Unicode.Scalar(byte) {
      case "(": operands += readLiteral()
      case "<" where rest.first == byte: rest = rest.dropFirst()
      case "<":
        let digits = rest.prefix { $0 != UInt8(ascii: ">") }
        rest = rest.dropFirst(digits.count)
        operands += [UInt8](hex: digits.filter { $0 > 0x20 }[...]) ?? []
      case "%": rest = rest.drop { $0 != 10 && $0 != 13 }
      case "-":
        // A wide step between two strings stands for a space.
        if Double(String(decoding: word, as: UTF8.self)) ?? 0 < -150 { operands.append(0x20) }
      case "A"..."Z", "a"..."z", "'", "\"":
        let name = String(decoding: word, as: UTF8.self)
        if ["Td", "TD", "Tm", "T*", "ET", "'", "\""].contains(name) { text.append(10) }
        if ["Tj", "TJ", "'", "\""].contains(name) {
          // Latin-1 lacks the dashes of WinAnsiEncoding, and "3-5 mm" needs its dash.
          text += operands.map { $0 == 0x96 || $0 == 0x97 ? 0x2D : $0 }
        }
        operands = []
      default: break
      }
    }
  }

  private mutating func readLiteral() -> [UInt8] {
    var (bytes, depth) = ([UInt8](), 1)
    while let byte = rest.popFirst() {
      if byte == UInt8(ascii: "(") { depth += 1 }
      if byte == UInt8(ascii: ")") { depth -= 1 }
      if depth == 0 { break }
      guard byte == UInt8(ascii: "\\") else {
        bytes.append(byte)
        continue
      }
      let octal = rest.prefix(3).prefix { $0 &- 0x30 < 8 }
      rest = rest.dropFirst(octal.count)
      if !octal.isEmpty {
        bytes.append(octal.reduce(0) { $0 << 3 | $1 & 7 })
      } else if let next = rest.popFirst(), next >= 0x20 {
        bytes.append("nrtbf".utf8.contains(next) ? 0x20 : next)
      }
    }
    return bytes
  }
}

extension ArraySlice<UInt8> {
  fileprivate func find(_ word: String) -> Range<Int>? {
    let word = Array(word.utf8)
    return indices.first { self[$0] == word[0] && self[$0...].starts(with: word) }
      .map { $0..<$0 + word.count }
  }
}
