extension DataSet {
  /// Reads a data set without a file header.
  ///
  /// - Parameter isPrefix: stop without an error at the pixels, at a defect or at the end.
  public init(_ bytes: ArraySlice<UInt8>, transferSyntax: String, isPrefix: Bool = false)
    throws(DicomError)
  {
    var bytes = bytes
    if transferSyntax == TransferSyntax.deflated {
      let inflated = Deflate.expand(bytes, limit: isPrefix ? 1 << 20 : Deflate.maximumBytes)
      if let failure = inflated.failure, !isPrefix { throw failure }
      bytes = inflated.bytes[...]
    }
    var reader = DataSetReader(bytes)
    self = try reader.readTopLevel(Encoding(transferSyntax), isPrefix: isPrefix)
  }

  /// Restores the order of tags. Of two elements with one tag, the first counts.
  fileprivate mutating func sort() {
    if zip(elements, elements.dropFirst()).allSatisfy({ $0.tag < $1.tag }) { return }
    var seen: Set<DicomTag> = []
    elements = elements.filter { seen.insert($0.tag).inserted }.sorted { $0.tag < $1.tag }
  }
}

struct Encoding {
  static let undefinedLength = 0xFFFF_FFFF
  static let implicit = Encoding(TransferSyntax.implicitLittleEndian)

  var isExplicit: Bool
  let isBigEndian: Bool

  init(_ transferSyntax: String) {
    isExplicit = transferSyntax != TransferSyntax.implicitLittleEndian
    isBigEndian = transferSyntax == TransferSyntax.explicitBigEndian
  }
}

enum TextEncoding {
  /// Falls back to Latin-1 if the text is not valid.
  case utf8
  /// Also stands for other character sets: their letters look wrong, but texts stay distinct.
  case latin1

  func decode(_ bytes: ArraySlice<UInt8>) -> String {
    if self == .utf8, let text = String(validating: bytes, as: UTF8.self) { return text }
    return String(String.UnicodeScalarView(bytes.lazy.map { Unicode.Scalar($0) }))
  }
}

/// Reads each byte once, and copies no values.
struct DataSetReader {
  private static let maximumDepth = 32

  private(set) var rest: ArraySlice<UInt8>
  /// The elements, items and fragments that may still be read. Each takes about 50 bytes.
  private var budget = 1 << 20
  private var depth = 0

  init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

  var guessedSyntax: String {
    guard looksExplicit else { return TransferSyntax.implicitLittleEndian }
    return rest.starts(with: [0, 8])
      ? TransferSyntax.explicitBigEndian : TransferSyntax.explicitLittleEndian
  }

  private var looksExplicit: Bool {
    let letters = rest.dropFirst(4).prefix(2).unsigned(bigEndian: true)
    return ValueRepresentation(rawValue: UInt16(letters)) != nil
  }

  /// Ignores the group length, which is often wrong or absent.
  mutating func readMeta() throws(DicomError) -> DataSet {
    var meta = DataSet()
    budget = 256
    let encoding = Encoding(TransferSyntax.explicitLittleEndian)
    while rest.starts(with: [2, 0]) {
      try readValue(readHeader(encoding), encoding, into: &meta)
    }
    meta.sort()
    return meta
  }

  mutating func readTopLevel(_ declared: Encoding, isPrefix: Bool) throws(DicomError) -> DataSet {
    var encoding = declared
    if looksExplicit { encoding.isExplicit = true }
    if isPrefix { budget = 1 << 16 }
    var dataSet = DataSet()
    dataSet.isBigEndian = encoding.isBigEndian
    do {
      while !rest.prefix(8).allSatisfy({ $0 == 0 }) {
        let header = try readHeader(encoding)
        if isPrefix, header.tag == .pixelData { break }
        try readValue(header, encoding, into: &dataSet)
      }
    } catch {
      // Bytes after the pixels do not affect the picture.
      guard isPrefix || dataSet.elements.contains(where: { $0.tag == .pixelData }) else {
        throw error
      }
    }
    dataSet.sort()
    return dataSet
  }

  private typealias Header = (tag: DicomTag, length: Int)

  private mutating func take(_ count: Int) throws(DicomError) -> ArraySlice<UInt8> {
    guard count <= rest.count else { throw .truncated }
    defer { rest = rest.dropFirst(count) }
    return rest.prefix(count)
  }

  private mutating func readHeader(_ encoding: Encoding) throws(DicomError) -> Header {
    budget -= 1
    guard budget >= 0 else { throw .tooLarge }
    let (bytes, order) = (try take(8), encoding.isBigEndian)
    let group = UInt16(bytes.prefix(2).unsigned(bigEndian: order))
    let element = UInt16(bytes.prefix(4).suffix(2).unsigned(bigEndian: order))
    let letters = bytes.suffix(4).prefix(2)
    // Some devices write implicit elements into explicit data sets.
    guard encoding.isExplicit, group != DicomTag.item.group, letters.allSatisfy(\.isCapital) else {
      return (DicomTag(group, element, .un), bytes.suffix(4).unsigned(bigEndian: order))
    }
    let vr = ValueRepresentation(rawValue: UInt16(letters.unsigned(bigEndian: true)))
    var length = bytes.suffix(2).unsigned(bigEndian: order)
    if vr?.hasLongLength ?? (length == 0) { length = try take(4).unsigned(bigEndian: order) }
    return (DicomTag(group, element, vr ?? .un), length)
  }

  private mutating func readValue(_ header: Header, _ encoding: Encoding, into set: inout DataSet)
    throws(DicomError)
  {
    let (tag, length) = header
    if tag == .itemEnd || tag == .sequenceEnd { return }
    let inner = tag.vr == .un ? Encoding.implicit : encoding
    var value: DataSet.Value
    if length == Encoding.undefinedLength {
      value =
        tag == .pixelData || tag.vr == .ob || tag.vr == .ow
        ? .fragments(try readFragments(encoding))
        : .items(try readItems(inner, set.characterSet, isDelimited: true))
    } else {
      let bytes = try take(length)
      value = .bytes(bytes)
      if tag == .characterSet, !bytes.unpadded.isEmpty {
        set.characterSet = bytes.unpadded.elementsEqual("ISO_IR 192".utf8) ? .utf8 : .latin1
      }
      // Without a dictionary, the first item reveals an implicit sequence.
      if tag.vr == .sq || tag.vr == .un && tag != .pixelData && bytes.starts(with: Self.itemTag) {
        let after = rest
        rest = bytes
        do {
          value = .items(try readItems(inner, set.characterSet, isDelimited: false))
        } catch {
          // A damaged sequence of known length stays a value of bytes.
          if error == .tooLarge { throw error }
        }
        rest = after
      }
    }
    set.elements.append(DataSet.Element(tag: tag, value: value))
  }

  private static let itemTag: [UInt8] = [0xFE, 0xFF, 0x00, 0xE0]

  private mutating func readItems(_ outer: Encoding, _ text: TextEncoding, isDelimited: Bool)
    throws(DicomError) -> [DataSet]
  {
    guard depth < Self.maximumDepth else { throw .tooLarge }
    depth += 1
    defer { depth -= 1 }
    var items: [DataSet] = []
    while isDelimited || !rest.isEmpty {
      let (tag, length) = try readHeader(outer)
      if tag == .sequenceEnd { break }
      guard tag == .item else { throw .malformed(offset: rest.startIndex) }
      var after: ArraySlice<UInt8>?
      if length != Encoding.undefinedLength {
        let content = try take(length)
        (after, rest) = (rest, content)
      }
      var item = DataSet()
      (item.isBigEndian, item.characterSet) = (outer.isBigEndian, text)
      while after == nil || !rest.isEmpty {
        let header = try readHeader(outer)
        if header.tag == .itemEnd { break }
        try readValue(header, outer, into: &item)
      }
      rest = after ?? rest
      item.sort()
      items.append(item)
    }
    return items
  }

  private mutating func readFragments(_ encoding: Encoding) throws(DicomError)
    -> [ArraySlice<UInt8>]
  {
    var fragments: [ArraySlice<UInt8>] = []
    while true {
      let (tag, length) = try readHeader(encoding)
      if tag == .sequenceEnd { return fragments }
      guard tag == .item else { throw .malformed(offset: rest.startIndex) }
      fragments.append(try take(length))
    }
  }
}
