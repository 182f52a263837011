import Base

/// Reads the text that a browser would show for HTML, without what is struck through.
struct HTMLText {
  private typealias Bytes = ArraySlice<UInt8>

  private struct Tag {
    /// The name in lower case.
    let name: String
    let isEnd: Bool
    /// The attributes in lower case, as far as they can hide the element.
    let attributes: String
    /// The size of the whole tag.
    let count: Int

    /// Reads the tag at the start of the bytes. Returns nil if the "<" is text, as in "<5 mm".
    init?(_ bytes: Bytes) {
      let isEnd = bytes.dropFirst().first == UInt8(ascii: "/")
      let inner = bytes.dropFirst(isEnd ? 2 : 1)
      let name = inner.prefix { $0.isLetter || $0.isDigit || $0 == UInt8(ascii: ":") }
      let rest = inner.dropFirst(name.count)
      guard name.first?.isLetter == true, let next = rest.first,
        next <= 0x20 || "/>".utf8.contains(next)
      else { return nil }
      var quote: UInt8?
      // The search ends at the next "<", so that no byte is read more than twice.
      let end = rest.firstIndex { byte in
        if byte == quote {
          quote = nil
        } else if quote == nil, "\"'".utf8.contains(byte) {
          quote = byte
        }
        return byte == UInt8(ascii: "<") || byte == UInt8(ascii: ">") && quote == nil
      }
      guard let end, rest[end] == UInt8(ascii: ">") else { return nil }
      self.name = String(decoding: name, as: UTF8.self).lowercased()
      self.isEnd = isEnd
      attributes = String(decoding: rest[..<end].prefix(1024), as: UTF8.self).lowercased()
      count = end + 1 - bytes.startIndex
    }

    /// Whether the tag cannot be a comparison in plain text, as in "a<b and c>d".
    var isCertain: Bool {
      HTMLText.known.contains(name)
        && (attributes.contains("=") || attributes.allSatisfy { $0.isWhitespace || $0 == "/" })
    }

    var hidesContent: Bool {
      if isEnd || attributes.hasSuffix("/") || HTMLText.empty.contains(name) { return false }
      if HTMLText.hiding.contains(name) { return true }
      if attributes.isEmpty { return false }
      let style = attributes.filter { !$0.isWhitespace }
      return ["display:none", "visibility:hidden", "line-through"].contains { style.contains($0) }
        || attributes.split(separator: " ").contains { $0 == "hidden" || $0.hasPrefix("hidden=") }
    }
  }

  private var rest: Bytes
  private var lines = TextLines()
  /// The element whose content is left out, and how many of its name are open.
  private var hidden: (name: String, depth: Int)?
  /// Whether the HTML has begun and not ended. Plain lines can surround it.
  private var isFormatted = false
  private var isPreformatted = false
  /// Whether tags end the lines. Some senders only mark a few words of a plain text as bold.
  private let hasOwnBreaks: Bool
  private var isInRow = false
  private var hasPicture = false

  init(_ bytes: ArraySlice<UInt8>) {
    hasOwnBreaks = Self.hasTag(in: bytes) { ["br", "p", "div", "tr", "li"].contains($0.name) }
    rest = bytes
  }

  /// Whether line breaks in the source count.
  private var keepsBreaks: Bool { !hasOwnBreaks || !isFormatted || isPreformatted }

  static func isHTML(_ bytes: ArraySlice<UInt8>) -> Bool { hasTag(in: bytes) { $0.isCertain } }

  private static func hasTag(in bytes: Bytes, where fits: (Tag) -> Bool) -> Bool {
    bytes.indices.contains { bytes[$0] == UInt8(ascii: "<") && Tag(bytes[$0...]).map(fits) == true }
  }

  mutating func read() -> MarkedUpText {
    var isWhole = true
    while let byte = rest.first {
      if rest.starts(with: "<!".utf8) || rest.starts(with: "<?".utf8) {
        isWhole = skipComment()
      } else if byte == UInt8(ascii: "<"), let tag = Tag(rest), isMarkup(tag) {
        rest = rest.dropFirst(tag.count)
        read(tag)
      } else if hidden != nil {
        rest = rest.dropFirst()
      } else if byte == UInt8(ascii: "&"), let entity = Self.entity(at: rest) {
        lines.add(entity.text.utf8)
        rest = rest.dropFirst(entity.count)
      } else {
        let isBreak = byte == 10 || byte == 13
        if isBreak, keepsBreaks { lines.endLine() } else { lines.add([isBreak ? 0x20 : byte]) }
        rest = rest.dropFirst()
      }
    }
    let text = lines.finish()
    let isOnlyPicture = hasPicture && !text.contains(where: \.isLetter)
    return MarkedUpText(text: text, isWhole: isWhole && hidden == nil && !isOnlyPicture)
  }

  /// Whether to drop a tag. Words in angle brackets stay, because senders forget to escape them.
  private func isMarkup(_ tag: Tag) -> Bool {
    Self.known.contains(tag.name) || tag.isEnd || tag.name.contains(":")
      || tag.attributes.contains("=") || tag.attributes.hasSuffix("/")
  }

  /// Skips a comment or a declaration. Returns false if it has no end.
  private mutating func skipComment() -> Bool {
    if rest.starts(with: "<![CDATA[".utf8) {
      rest = rest.dropFirst(9)
      return true
    }
    let bytes = rest
    let closing = Array((bytes.starts(with: "<!--".utf8) ? "-->" : ">").utf8)
    let end = bytes.indices.first { bytes[$0...].starts(with: closing) }
    rest = bytes[(end ?? bytes.endIndex)...].dropFirst(closing.count)
    return end != nil
  }

  private mutating func read(_ tag: Tag) {
    if let open = hidden {
      let depth = open.depth + (tag.name != open.name ? 0 : tag.isEnd ? -1 : 1)
      hidden = depth == 0 ? nil : (open.name, depth)
      return
    }
    isFormatted = !(tag.isEnd && tag.name == "html")
    switch tag.name {
    case "td", "th", "dd":
      guard !tag.isEnd else {
        if tag.name == "dd" { endRow() }
        return
      }
      if isInRow { lines.endCell() } else { lines.endRow() }
      isInRow = true
    case "dt" where !tag.isEnd:
      lines.endRow()
      isInRow = true
    case "tr", "table", "dl": endRow()
    case "pre":
      isPreformatted = !tag.isEnd
      lines.endLine()
    case "sup" where !tag.isEnd: lines.add("^".utf8)
    case "img": hasPicture = true
    case "input" where tag.attributes.contains("checkbox") || tag.attributes.contains("radio"):
      lines.add((tag.attributes.contains("checked") ? " [x] " : " [ ] ").utf8)
    case let name where Self.blocks.contains(name): lines.endLine()
    default: break
    }
    if tag.hidesContent { hidden = (tag.name, 1) }
  }

  private mutating func endRow() {
    lines.endRow()
    isInRow = false
  }

  // MARK: Entities

  /// Returns the text and the size of the character reference at the start of the bytes.
  private static func entity(at bytes: Bytes) -> (text: String, count: Int)? {
    let written = bytes.dropFirst().prefix(10)
      .prefix { $0.isLetter || $0.isDigit || $0 == UInt8(ascii: "#") }
    let isClosed = bytes.dropFirst(1 + written.count).first == UInt8(ascii: ";")
    let name = String(decoding: written, as: UTF8.self)
    let count = written.count + (isClosed ? 2 : 1)
    guard name.hasPrefix("#") else {
      return isClosed || name == "nbsp" ? entities[name].map { ($0, count) } : nil
    }
    let isHex = name.lowercased().hasPrefix("#x")
    guard let number = UInt32(name.dropFirst(isHex ? 2 : 1), radix: isHex ? 16 : 10) else {
      return nil
    }
    // Browsers read these numbers as bytes of Windows.
    if (0x80..<0xA0).contains(number) {
      return ((try? PlainText.convert([UInt8(number)], from: "CP1252")) ?? " ", count)
    }
    return Unicode.Scalar(number).map { (number == 0xAD ? "" : String($0), count) }
  }

  private static let entities: [String: String] = {
    var all = [
      "amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'", "le": "≤", "ge": "≥", "ne": "≠",
      "ndash": "–", "mdash": "—", "minus": "−", "lsquo": "‘", "rsquo": "’", "ldquo": "“",
      "rdquo": "”", "bdquo": "„", "hellip": "…", "bull": "•", "rarr": "→", "larr": "←", "uarr": "↑",
      "darr": "↓", "asymp": "≈", "empty": "∅", "OElig": "Œ", "oelig": "œ", "Scaron": "Š",
      "scaron": "š", "euro": "€", "trade": "™", "permil": "‰", "alpha": "α", "beta": "β",
      "gamma": "γ", "delta": "δ", "Delta": "Δ", "kappa": "κ", "lambda": "λ", "mu": "μ",
      "ensp": " ", "emsp": " ", "thinsp": " ", "shy": "", "zwnj": "", "zwj": "",
    ]
    // The names of U+00A0 to U+00FF, in their order.
    let latin = """
      nbsp iexcl cent pound curren yen brvbar sect uml copy ordf laquo not shy reg macr deg plusmn
      sup2 sup3 acute micro para middot cedil sup1 ordm raquo frac14 frac12 frac34 iquest Agrave
      Aacute Acirc Atilde Auml Aring AElig Ccedil Egrave Eacute Ecirc Euml Igrave Iacute Icirc Iuml
      ETH Ntilde Ograve Oacute Ocirc Otilde Ouml times Oslash Ugrave Uacute Ucirc Uuml Yacute THORN
      szlig agrave aacute acirc atilde auml aring aelig ccedil egrave eacute ecirc euml igrave
      iacute icirc iuml eth ntilde ograve oacute ocirc otilde ouml divide oslash ugrave uacute ucirc
      uuml yacute thorn yuml
      """
    for (name, number) in zip(latin.split(whereSeparator: \.isWhitespace), UInt8(0xA0)...0xFF) {
      if all[String(name)] == nil { all[String(name)] = String(Unicode.Scalar(number)) }
    }
    return all
  }()

  // MARK: Elements

  private static let blocks = list(
    """
    br p div li ul ol h1 h2 h3 h4 h5 h6 hr blockquote section article header footer caption center
    address body html form fieldset legend main aside nav figure figcaption
    """)
  private static let hiding = list("script style title template xml del s strike")
  /// The elements that have no end tag.
  private static let empty = list("br hr img input meta link col base wbr")
  private static let known = blocks.union(hiding).union(empty).union(
    list(
      """
      head table thead tbody tfoot tr td th colgroup dl dt dd pre span font a b i u em strong sub
      sup small big ins mark code tt label nobr abbr
      """))

  private static func list(_ text: String) -> Set<String> {
    Set(text.split(whereSeparator: \.isWhitespace).map(String.init))
  }
}
