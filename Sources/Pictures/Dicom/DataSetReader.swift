extension DataSet {
  /// Parses a DICOM data set that has no file header.
  ///
  /// - Parameters:
  ///   - isPrefix: whether `bytes` may be only the start of the data set. Parsing then stops
  ///     without an error at the pixel data, at a defect or at the end of the bytes, and takes time
  ///     and memory in proportion to the bytes.
  ///   - inflatedLimit: the most bytes to which a data set in the deflated transfer syntax may
  ///     expand. Values above 128 MiB count as 128 MiB.
  public init(
    _ bytes: ArraySlice<UInt8>, transferSyntax: String, isPrefix: Bool = false,
    inflatedLimit: Int = .max
  ) throws(DicomError) {
    var bytes = bytes
    if transferSyntax == TransferSyntax.deflated {
      let wanted = isPrefix ? max(1 << 20, 8 * bytes.count) : .max
      let limit = min(inflatedLimit, wanted, Deflate.maximumBytes)
      let inflated = Deflate.expand(bytes, limit: limit)
      if let failure = inflated.failure, !isPrefix { throw failure }
      bytes = inflated.bytes[...]
    }
    var encoding = Encoding(EncodingProbe(bytes).syntax(claimed: transferSyntax))
    encoding.hasFragments = FrameCodec(transferSyntax) != nil
    var reader = DataSetReader(bytes)
    self = try reader.readTopLevel(encoding, isPrefix: isPrefix)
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

  let isExplicit: Bool
  let isBigEndian: Bool
  /// Whether the transfer syntax promises compressed frames.
  var hasFragments = false

  init(_ transferSyntax: String) {
    isExplicit = transferSyntax != TransferSyntax.implicitLittleEndian
    isBigEndian = transferSyntax == TransferSyntax.explicitBigEndian
  }
}

/// The parser of data sets. It reads each byte once, and copies no values.
struct DataSetReader {
  private static let maximumDepth = 32

  private(set) var rest: ArraySlice<UInt8>
  /// The elements, items and fragments that may still be read. Each takes about 50 bytes.
  private var budget = 1 << 20
  private var depth = 0
  /// Whether the pixel data end before their length or their delimiter says.
  private var hasOpenEnd = false

  init(_ bytes: ArraySlice<UInt8>) { rest = bytes }

  /// Reads the file meta information (group 0002). Ignores its group length, which is often wrong
  /// or absent.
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

  mutating func readTopLevel(_ encoding: Encoding, isPrefix: Bool) throws(DicomError) -> DataSet {
    if isPrefix { budget = min(budget, max(1 << 16, rest.count / 8)) }
    var dataSet = DataSet()
    dataSet.isBigEndian = encoding.isBigEndian
    var pixelBytes: Int?
    do {
      while !rest.prefix(8).allSatisfy({ $0 == 0 }) {
        let header = try readHeader(encoding)
        if isPrefix, header.tag.isPixelData {
          dataSet.omittedPixels = header.tag
          dataSet.omittedPixelBytes = header.length
          break
        }
        if header.tag.isPixelData {
          let value = try readPixels(header, encoding)
          if case .bytes = value { pixelBytes = header.length }
          dataSet.elements.append(DataSet.Element(tag: header.tag, value: value))
        } else {
          try readValue(header, encoding, into: &dataSet)
        }
      }
    } catch {
      // Bytes after the pixels do not affect the picture.
      guard isPrefix || dataSet.elements.contains(where: \.tag.isPixelData) else { throw error }
    }
    dataSet.sort()
    if hasOpenEnd, !isPrefix, StoredPixels(dataSet, statedBytes: pixelBytes)?.isComplete != true {
      throw .truncated
    }
    return dataSet
  }

  /// Skips the attributes before the integer pixel data, and returns the length in their header.
  mutating func skipToPixels(_ encoding: Encoding) throws(DicomError) -> Int {
    while true {
      let header = try readHeader(encoding)
      if header.tag == .pixelData { return header.length }
      var skipped = DataSet()
      try readValue(header, encoding, into: &skipped)
    }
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
    let bytes = try take(8)
    let order = encoding.isBigEndian
    let group = UInt16(bytes.prefix(2).unsigned(bigEndian: order))
    let element = UInt16(bytes.prefix(4).suffix(2).unsigned(bigEndian: order))
    let tag = DicomTag(group, element, .un)
    let implicitLength = bytes.suffix(4).unsigned(bigEndian: order)
    guard encoding.isExplicit, group != DicomTag.item.group else { return (tag, implicitLength) }
    let letters = bytes.suffix(4).prefix(2)
    let shortLength = bytes.suffix(2).unsigned(bigEndian: order)
    if let vr = ValueRepresentation(letters) {
      let length = vr.hasLongLength ? try take(4).unsigned(bigEndian: order) : shortLength
      return (DicomTag(group, element, vr), length)
    }
    // Devices write unknown types with either header, and implicit elements into explicit data
    // sets. The header is the one after which the next element starts.
    let probe = EncodingProbe(rest)
    func fits(_ length: Int) -> Bool { probe.continues(at: length, after: tag, bigEndian: order) }
    if implicitLength == Encoding.undefinedLength || fits(implicitLength) {
      return (tag, implicitLength)
    }
    if fits(shortLength) { return (tag, shortLength) }
    let isType = letters.allSatisfy(\.isCapital)
    if shortLength == 0, isType || fits(4 + rest.prefix(4).unsigned(bigEndian: order)) {
      return (tag, try take(4).unsigned(bigEndian: order))
    }
    return (tag, isType || implicitLength > rest.count ? shortLength : implicitLength)
  }

  /// Reads the pixel data. Accepts a missing padding byte or delimiter at the end; the caller
  /// checks that no pixel is missing.
  private mutating func readPixels(_ header: Header, _ encoding: Encoding) throws(DicomError)
    -> DataSet.Value
  {
    let isDelimited = header.length == Encoding.undefinedLength
    guard isDelimited || encoding.hasFragments && rest.starts(with: Self.itemTag) else {
      if header.length > rest.count { hasOpenEnd = true }
      return .bytes(try take(min(header.length, rest.count)))
    }
    var fragments = try readFragments(encoding)
    // Some writers omit the table of offsets.
    if fragments.first?.startsCodeStream == true { fragments.insert([], at: 0) }
    return .fragments(fragments)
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
        set.characterSet = TextEncoding(terms: String(decoding: bytes.prefix(256), as: UTF8.self))
      }
      // Without a dictionary, the first item reveals an implicit sequence.
      if tag.vr == .sq || tag.vr == .un && tag != .pixelData && bytes.starts(with: Self.itemTag) {
        let after = rest
        rest = bytes
        do {
          value = .items(try readItems(inner, set.characterSet, isDelimited: false))
        } catch {
          // A damaged or too deep sequence of known length stays a value of bytes.
          if budget < 0 { throw error }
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
        after = rest
        rest = content
      }
      var item = DataSet()
      item.isBigEndian = outer.isBigEndian
      item.characterSet = text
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
      if depth == 0, rest.count < 8 || !rest.starts(with: Self.itemTag.prefix(2)),
        !encoding.isBigEndian
      {
        hasOpenEnd = true
        return fragments
      }
      let (tag, length) = try readHeader(encoding)
      if tag == .sequenceEnd { return fragments }
      guard tag == .item else { throw .malformed(offset: rest.startIndex) }
      fragments.append(try take(length))
    }
  }
}
