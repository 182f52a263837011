import Dicom

/// The value of a DICOM attribute without its padding, character set and spelling of numbers.
struct NormalValue: Sendable {
  let bytes: ArraySlice<UInt8>
  /// The encoded value, if other copies may state another type or none.
  private var encoded: ArraySlice<UInt8>?
  /// Whether the file states a type that is no text.
  private var isBinary = false

  /// The longest value of unknown type that is read as text.
  private static let guessedTextBytes = 64 << 10

  /// Creates a text value. Returns nil for an empty one, which counts as absent.
  init?(text: String) {
    if text.isEmpty { return nil }
    bytes = ArraySlice(text.utf8)
  }

  /// Reads an attribute that is no sequence. Returns nil if it is empty.
  init?(_ element: DataSet.Element, in set: DataSet) {
    let tag = element.tag
    var value: ArraySlice<UInt8> = []
    if case .bytes(let plain) = element.value { value = plain }
    if case .fragments(let all) = element.value { value = ArraySlice(all.dropFirst().joined()) }
    if tag.group % 2 == 0, tag.vr.isText {
      bytes = ArraySlice(Self.text(of: tag, in: set).utf8)
      if bytes.isEmpty { return nil }
      return
    }
    isBinary = !tag.vr.isText && tag.vr != .un
    if value.isEmpty || !isBinary && value.allSatisfy({ $0 == 0x20 }) { return nil }
    if value.count % 2 == 1 { value = value + [0] }
    guard tag.group % 2 == 1 || [.un, .ob, .ow].contains(tag.vr) else {
      bytes = value
      return
    }
    encoded = value
    // An implicit encoding has no types, so only the bytes may decide whether they are text.
    let text = value.count > Self.guessedTextBytes ? [] : value.unpadded
    let isText =
      !text.isEmpty && text.allSatisfy { $0 >= 0x20 || [9, 10, 12, 13, 27].contains($0) }
    bytes = isText ? ArraySlice(set.text(DicomTag(number: tag.number, .lt)).utf8) : value
  }

  func matches(_ other: NormalValue) -> Bool {
    guard let own = encoded, let others = other.encoded else { return bytes == other.bytes }
    return own == others || !isBinary && !other.isBinary && bytes == other.bytes
  }

  /// Returns the normal form of a standard attribute whose type is text.
  static func text(of tag: DicomTag, in set: DataSet) -> String {
    let text = set.text(tag)
    switch tag.number {
    case 0x0008_2111: return withoutCompressionNotes(text)
    case 0x0028_2110 where text == "00": return ""
    // The decoder of these transfer syntaxes undoes the transform and the subsampling.
    case 0x0028_0004 where ["YBR_RCT", "YBR_ICT"].contains(text): return "RGB"
    case 0x0028_0004 where text == "YBR_FULL_422": return "YBR_FULL"
    case 0x0028_0008 where text.trimmed == "1": return ""
    default: if [.lt, .st, .ut, .ur].contains(tag.vr) { return text }
    }
    var values = text.split(separator: "\\", omittingEmptySubsequences: false).map {
      normal($0.trimmed, as: tag.vr)
    }
    while values.last == "" { values.removeLast() }
    return values.joined(separator: "\\")
  }

  private static func normal(_ value: String, as type: ValueRepresentation) -> String {
    switch type {
    case .ds, .is: return Double(value).map { "\($0 + 0)" } ?? value
    case .pn:
      let groups = value.split(separator: "=", omittingEmptySubsequences: false)
      return groups.map { $0.dropping(last: "^ ") }.joined(separator: "=").dropping(last: "=")
    case .da: return value.filter { $0 != "." }
    case .tm:
      let time = value.filter { $0 != ":" }
      return time.contains(".") ? time.dropping(last: "0").dropping(last: ".") : time
    default: return value
    }
  }

  /// Removes what DCMTK writes into Derivation Description when it compresses without loss. It puts
  /// the former text behind its own, in brackets.
  private static func withoutCompressionNotes(_ description: String) -> String {
    var text = description[...]
    while ["Lossless JPEG compression", "Lossless RLE compression"].contains(where: text.hasPrefix)
    {
      text = text.drop { $0 != "[" }.dropFirst().dropLast()
    }
    return String(text)
  }
}

extension StringProtocol {
  /// The text without the spaces around it.
  var trimmed: String { drop { $0 == " " }.dropping(last: " \0") }

  fileprivate func dropping(last characters: String) -> String {
    var text = String(self)
    while let last = text.last, characters.contains(last) { text.removeLast() }
    return text
  }
}
