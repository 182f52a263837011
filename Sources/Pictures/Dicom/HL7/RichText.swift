import Base

/// Reads the text that a word processor would show for RTF, without what is struck through.
struct RichText {
  /// The formatting that ends with its group.
  private struct State {
    /// Whether the group is no part of the text, as a table of fonts or a picture is.
    var isSkipped = false
    var isFontTable = false
    /// The formats in force that hide the text.
    var hiddenBy: Set<String> = []
    var font: Int?
    /// The number of characters after a \u that repeat it for old readers.
    var substitutes = 1
  }

  private var rest: ArraySlice<UInt8>
  private var lines = TextLines()
  private var state = State()
  private var outer: [State] = []
  private var codePage = 1252
  private var usualFont: Int?
  private var codePagesOfFonts: [Int: Int] = [:]
  /// The bytes in the present code page that are not yet decoded. A letter can have two.
  private var coded: [UInt8] = []
  /// The UTF-16 units that are not yet decoded.
  private var units: [UInt16] = []
  private var substitutesLeft = 0
  private var isInRow = false
  private var hasPicture = false
  private var isWhole = true

  private static let maximumDepth = 256
  /// Stands for the code page of the font Symbol.
  private static let symbolPage = 42

  init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

  /// Returns a file as ASCII, with an escape for each byte of its code pages.
  static func escapingHighBytes(_ file: [UInt8]) -> String {
    // Some programs write UTF-8, although RTF has no such code page.
    if let text = String(validating: file, as: UTF8.self) { return text }
    var bytes: [UInt8] = []
    for byte in file {
      if byte < 0x80 { bytes.append(byte) } else { bytes += "\\'\([byte].hex)".utf8 }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  mutating func read() -> MarkedUpText {
    while outer.count <= Self.maximumDepth, let byte = rest.popFirst() {
      switch byte {
      case UInt8(ascii: "{"):
        flush()
        outer.append(state)
        substitutesLeft = 0
      case UInt8(ascii: "}"):
        flush()
        state = outer.popLast() ?? State()
        substitutesLeft = 0
        if outer.isEmpty { lines.endLine() }
      case UInt8(ascii: "\\"): readControl()
      case 10 where outer.isEmpty: lines.endLine()
      case 0, 10, 13: break
      case 9: if isShown { flushed { $0.addTab() } }
      // The message has been decoded, so these bytes are UTF-8.
      case 0x80...: if isShown { flushed { $0.add([byte]) } }
      default: add(coded: byte)
      }
    }
    flush()
    let text = lines.finish()
    let isOnlyPicture = hasPicture && !text.contains(where: \.isLetter)
    return MarkedUpText(text: text, isWhole: isWhole && outer.isEmpty && !isOnlyPicture)
  }

  private var isShown: Bool { !state.isSkipped && state.hiddenBy.isEmpty }

  private mutating func readControl() {
    let letters = rest.prefix(32).prefix { $0.isLetter }
    guard !letters.isEmpty else { return readSymbol() }
    rest = rest.dropFirst(letters.count)
    let sign = rest.first == UInt8(ascii: "-") ? 1 : 0
    let digits = rest.dropFirst(sign).prefix(10).prefix { $0.isDigit }
    let size = digits.isEmpty ? 0 : sign + digits.count
    let number = Int(String(decoding: rest.prefix(size), as: UTF8.self))
    rest = rest.dropFirst(size)
    if rest.first == 0x20 { rest = rest.dropFirst() }
    let word = String(decoding: letters, as: UTF8.self)
    if word == "u", let number {
      guard isShown else { return }
      if !coded.isEmpty { flush() }
      units.append(UInt16(truncatingIfNeeded: number))
      substitutesLeft = state.substitutes
    } else if substitutesLeft > 0, Self.characters[word] != nil {
      substitutesLeft -= 1
    } else {
      flush()
      format(word, number)
      if isShown { write(word) }
    }
  }

  private mutating func readSymbol() {
    guard let symbol = rest.popFirst() else { return }
    switch symbol {
    case UInt8(ascii: "'"):
      guard let byte = [UInt8](hex: rest.prefix(2))?.first else { return }
      rest = rest.dropFirst(2)
      add(coded: byte)
    case UInt8(ascii: "*"):
      // A nested table ends its rows in such a group.
      if !rest.starts(with: "\\nesttableprops".utf8) { state.isSkipped = true }
    case UInt8(ascii: "~"): add(coded: 0x20)
    case UInt8(ascii: "_"): add(coded: UInt8(ascii: "-"))
    case UInt8(ascii: "\\"), UInt8(ascii: "{"), UInt8(ascii: "}"): add(coded: symbol)
    case 10, 13: if isShown { flushed { $0.endLine() } }
    default: break
    }
  }

  private mutating func format(_ word: String, _ number: Int?) {
    switch word {
    case "ansicpg": codePage = number ?? codePage
    case "mac": codePage = 10000
    case "pc": codePage = 437
    case "pca": codePage = 850
    case "deff": usualFont = number
    case "f": state.font = number
    case "fcharset" where state.isFontTable, "cpg" where state.isFontTable:
      let page = word == "cpg" ? number : Self.codePages[number ?? 0]
      if let font = state.font { codePagesOfFonts[font] = page }
    case "uc": state.substitutes = max(0, number ?? 1)
    case "bin": rest = rest.dropFirst(max(0, number ?? 0))
    case "plain":
      state.hiddenBy = []
      state.font = nil
    case "v", "strike", "striked", "deleted":
      if number == 0 { state.hiddenBy.remove(word) } else { state.hiddenBy.insert(word) }
    case _ where Self.skipped.contains(word):
      state.isSkipped = true
      if word == "fonttbl" { state.isFontTable = true }
      if word == "pict" || word == "object" { hasPicture = true }
    // The marks of a table count even if the text of their cell is hidden.
    case "trowd" where !isInRow && !state.isSkipped, "intbl" where !isInRow && !state.isSkipped:
      lines.endRow()
      isInRow = true
    case "cell" where !state.isSkipped, "nestcell" where !state.isSkipped: lines.endCell()
    case "row" where !state.isSkipped, "nestrow" where !state.isSkipped:
      lines.endRow()
      isInRow = false
    case "par", "line", "page", "sect": if !state.isSkipped { lines.endLine() }
    default: break
    }
  }

  private mutating func write(_ word: String) {
    if word == "tab" { lines.addTab() }
    if word == "super" { lines.add("^".utf8) }
    if let text = Self.characters[word] { lines.add(text.utf8) }
  }

  private mutating func add(coded byte: UInt8) {
    guard substitutesLeft == 0 else {
      substitutesLeft -= 1
      return
    }
    guard isShown else { return }
    if !units.isEmpty { flush() }
    coded.append(byte)
  }

  private mutating func flushed(_ change: (inout TextLines) -> Void) {
    flush()
    change(&lines)
  }

  /// Decodes the pending characters. At most one of the two kinds is pending.
  private mutating func flush() {
    if !units.isEmpty {
      lines.add(String(decoding: exchange(&units, with: []), as: UTF16.self).utf8)
    }
    if coded.isEmpty { return }
    let bytes = exchange(&coded, with: [])
    let page = (state.font ?? usualFont).flatMap { codePagesOfFonts[$0] } ?? codePage
    if page == Self.symbolPage {
      for byte in bytes {
        let letter = Self.symbols[byte] ?? (byte < 0x80 ? String(Unicode.Scalar(byte)) : " ")
        lines.add(letter.utf8)
      }
    } else if bytes.allSatisfy({ $0 < 0x80 }) {
      lines.add(bytes)
    } else if let name = Self.name(ofCodePage: page),
      let text = try? PlainText.convert(bytes[...], from: name)
    {
      lines.add(text.utf8)
    } else {
      lines.add(String(decoding: bytes, as: UTF8.self).utf8)
      isWhole = false
    }
  }

  private static func name(ofCodePage page: Int) -> String? {
    if page == 65001 { return "UTF-8" }
    if page == 10000 { return "MACINTOSH" }
    return [437, 850].contains(page) || codePages.values.contains(page) || page == 1252
      ? "CP\(page)" : nil
  }

  /// The code page of each character set of a font.
  private static let codePages = [
    2: symbolPage, 77: 10000, 128: 932, 129: 949, 134: 936, 136: 950, 161: 1253, 162: 1254,
    163: 1258, 177: 1255, 178: 1256, 186: 1257, 204: 1251, 222: 874, 238: 1250,
  ]
  /// The signs of the font Symbol that change the meaning of a measurement, and its bullet.
  private static let symbols: [UInt8: String] = [
    0x6D: "μ", 0xA3: "≤", 0xB0: "°", 0xB1: "±", 0xB3: "≥", 0xB4: "×", 0xB7: "•",
  ]
  private static let characters = [
    "emdash": "—", "endash": "–", "bullet": "•", "lquote": "‘", "rquote": "’", "ldblquote": "“",
    "rdblquote": "”", "emspace": " ", "enspace": " ", "qmspace": " ",
  ]
  private static let skipped: Set = [
    "fonttbl", "colortbl", "stylesheet", "info", "pict", "object", "fldinst", "listtable",
    "listoverridetable", "revtbl", "filetbl", "nonesttables", "header", "headerl", "headerr",
    "headerf", "footer", "footerl", "footerr", "footerf", "xe", "tc",
  ]
}
