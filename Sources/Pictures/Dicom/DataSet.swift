internal import CSystem

/// A DICOM data set: attributes in the order of their tags. It is the content of a DICOM file, an
/// item of a sequence, a network command, or a query or result of C-FIND.
public struct DataSet: Sendable, Equatable {
  package struct Element: Sendable, Equatable {
    package var tag: DicomTag
    package var value: Value

    package init(tag: DicomTag, value: Value) {
      self.tag = tag
      self.value = value
    }
  }

  /// The value of a DICOM attribute: plain bytes, the items of a sequence, or compressed pixels.
  /// The slices of a parsed value share the memory of the parsed bytes, and their indices are
  /// offsets in those bytes.
  package enum Value: Sendable, Equatable {
    case bytes(ArraySlice<UInt8>)
    case items([DataSet])
    /// Compressed pixels. The first fragment is the table of frame offsets.
    case fragments([ArraySlice<UInt8>])
  }

  /// The attributes of the data set. Invariant: their tags are strictly ascending.
  package internal(set) var elements: [Element] = []
  /// Whether the data set's binary values are big endian.
  package internal(set) var isBigEndian = false
  var characterSet = TextEncoding.utf8
  /// The tag of the pixel data that the file has but this data set lacks, because only the file's
  /// start was parsed. It is nil if the whole file was parsed, or if parsing did not reach pixel
  /// data.
  package internal(set) var omittedPixels: DicomTag?
  /// The length that the file states for the omitted pixel data.
  var omittedPixelBytes: Int?

  public init() {}

  /// Creates a data set of text values.
  public init(_ texts: KeyValuePairs<DicomTag, String>) {
    for (tag, text) in texts { set(tag, text) }
  }

  public func bytes(_ tag: DicomTag) -> ArraySlice<UInt8>? {
    guard case .bytes(let bytes) = self[tag] else { return nil }
    return bytes
  }

  /// Returns an attribute's text without padding, or nil if it is absent or empty. Several values
  /// stay joined by backslashes. The text is cut at 1,024 bytes, or at 64 KiB if the tag's value
  /// representation is UT (unlimited text).
  public func string(_ tag: DicomTag) -> String? {
    let limit = tag.vr == .ut ? 1 << 16 : 1024
    guard let text = bytes(tag)?.prefix(limit).unpadded, !text.isEmpty else { return nil }
    return characterSet.decode(text, as: tag.vr)
  }

  /// Returns an attribute's text, or an empty text if it is absent. Unlike ``string(_:)``, it keeps
  /// leading spaces and does not cut long texts; it removes only the padding at the end.
  package func text(_ tag: DicomTag) -> String {
    var bytes = bytes(tag) ?? []
    while bytes.last == 0x20 || bytes.last == 0 { bytes = bytes.dropLast() }
    return characterSet.decode(bytes, as: tag.vr)
  }

  /// Returns the bytes of an attribute's value with its numbers in little endian, or nil if it is
  /// absent.
  package func littleEndianBytes(_ tag: DicomTag) -> ArraySlice<UInt8>? {
    guard isBigEndian, var bytes = bytes(tag), var width = type(of: tag)?.wordBytes else {
      return bytes(tag)
    }
    if tag == .pixelData, width > 1 { width = max(2, min(integer(.bitsAllocated) ?? 0, 64) / 8) }
    for start in stride(from: bytes.startIndex, through: bytes.endIndex - width, by: width)
    where width > 1 {
      for step in 0..<width / 2 { bytes.swapAt(start + step, start + width - 1 - step) }
    }
    return bytes
  }

  /// Returns a copy of the data set with all values in little endian, and without the group length
  /// attributes (gggg,0000).
  ///
  /// - Parameter type: returns the value representation of an attribute for which the file states
  ///   none, or UN. It gets the attribute's tag, and the data set that contains the attribute.
  package func littleEndian(type: (DicomTag, DataSet) -> ValueRepresentation = { tag, _ in tag.vr })
    -> DataSet
  {
    var result = self
    result.isBigEndian = false
    // The lengths of groups would be wrong.
    result.elements = elements.filter { $0.tag.number & 0xFFFF != 0 }.map { element in
      var tag = element.tag
      var value = element.value
      if tag.vr == .un { tag = DicomTag(number: tag.number, type(tag, self)) }
      switch value {
      case .bytes: value = .bytes(littleEndianBytes(tag) ?? [])
      case .items(let items): value = .items(items.map { $0.littleEndian(type: type) })
      case .fragments: break
      }
      return Element(tag: tag, value: value)
    }
    return result
  }

  /// Returns the first value of a numeric attribute, or nil unless it is a whole number of at most
  /// 32 bits.
  public func integer(_ tag: DicomTag) -> Int? {
    numbers(tag).first.flatMap { abs($0) < 0x1p32 ? Int(exactly: $0) : nil }
  }

  /// Returns the first `limit` values of a numeric attribute, or none if it is absent. The list
  /// ends before the first value that is not a finite number.
  ///
  /// The value representation that the file states decides how the bytes are read, because some
  /// writers use another one than the standard. US, SS, UL and SL are read as binary integers, and
  /// all others as decimal text. If the file states UN, OB or OW, the representation of `tag`
  /// applies.
  public func numbers(_ tag: DicomTag, limit: Int = 16) -> [Double] {
    guard let bytes = bytes(tag), let found = type(of: tag) else { return [] }
    let vr = [.un, .ob, .ow].contains(found) ? tag.vr : found
    guard [.us, .ss, .ul, .sl].contains(vr) else {
      // The allow-list drops such a value, and pseudonymisation must not change a picture.
      guard bytes.isNumericText else { return [] }
      let texts = bytes.prefix(1024).split(separator: 0x5C, omittingEmptySubsequences: false)
      let values = texts.prefix(limit).map { text in
        // Some writers use the decimal comma of their locale.
        Double(String(decoding: text.unpadded.map { $0 == 0x2C ? 0x2E : $0 }, as: UTF8.self))
      }
      return values.prefix { $0?.isFinite == true }.compactMap { $0 }
    }
    let width = vr == .us || vr == .ss ? 2 : 4
    let sign = vr == .ss || vr == .sl ? 1 << (8 * width - 1) : 0
    return (0..<min(bytes.count / width, limit)).map { index in
      let raw = bytes.dropFirst(index * width).prefix(width).unsigned(bigEndian: isBigEndian)
      return Double((raw ^ sign) - sign)
    }
  }

  /// Returns the value representation that the file states for an attribute: UN if it states none,
  /// and nil if the attribute is absent.
  package func type(of tag: DicomTag) -> ValueRepresentation? {
    let index = position(of: tag)
    return index < elements.count && elements[index].tag == tag ? elements[index].tag.vr : nil
  }

  /// Returns the items of a sequence attribute, or none if it is absent.
  public func items(_ tag: DicomTag) -> [DataSet] {
    guard case .items(let items) = self[tag] else { return [] }
    return items
  }

  /// Sets an attribute to a text in UTF-8, padded to an even length.
  public mutating func set(_ tag: DicomTag, _ text: String) {
    var bytes = Array(text.utf8)
    if bytes.count % 2 == 1 { bytes.append(tag.vr.padding) }
    self[tag] = .bytes(bytes[...])
  }

  /// Sets an attribute to an integer. The value is stored in binary if the tag's value
  /// representation is US or UL, and otherwise as decimal text, as IS needs.
  public mutating func set(_ tag: DicomTag, _ value: Int) {
    guard tag.vr == .us || tag.vr == .ul else { return set(tag, String(value)) }
    var bytes: [UInt8] = []
    bytes.append(value, width: tag.vr == .us ? 2 : 4, bigEndian: isBigEndian)
    self[tag] = .bytes(bytes[...])
  }

  public mutating func set(_ tag: DicomTag, bytes: [UInt8]) { self[tag] = .bytes(bytes[...]) }

  public mutating func set(_ tag: DicomTag, items: [DataSet]) { self[tag] = .items(items) }

  package subscript(tag: DicomTag) -> Value? {
    get {
      let index = position(of: tag)
      return index < elements.count && elements[index].tag == tag ? elements[index].value : nil
    }
    set {
      let index = position(of: tag)
      if index < elements.count, elements[index].tag == tag { elements.remove(at: index) }
      if let newValue { elements.insert(Element(tag: tag, value: newValue), at: index) }
    }
  }

  private func position(of tag: DicomTag) -> Int {
    var low = 0
    var high = elements.count
    while low < high {
      let middle = (low + high) / 2
      if elements[middle].tag < tag { low = middle + 1 } else { high = middle }
    }
    return low
  }
}

extension ArraySlice<UInt8> {
  /// Returns the distance from the slice's start to the first occurrence of `needle`, or nil.
  package func firstOffset(of needle: [UInt8]) -> Int? {
    withUnsafeBytes { bytes in
      bytes.baseAddress.flatMap { start in
        sfm_find_bytes(start, bytes.count, needle, needle.count).map { $0 - start }
      }
    }
  }

  package var unpadded: Self {
    var rest = drop { $0 == 0x20 }
    while rest.last == 0x20 || rest.last == 0 { rest = rest.dropLast() }
    return rest
  }

  /// Whether the text has only the characters of the types DS and IS.
  var isNumericText: Bool { unpadded.allSatisfy { $0.isDigit || " +-.,eE\\".utf8.contains($0) } }

  /// Returns the unsigned integer that the slice encodes. The slice should have at most four bytes.
  package func unsigned(bigEndian: Bool) -> Int {
    bigEndian ? reduce(0) { $0 << 8 | Int($1) } : reversed().reduce(0) { $0 << 8 | Int($1) }
  }
}

extension [UInt8] {
  package mutating func append(_ value: Int, width: Int, bigEndian: Bool) {
    for index in 0..<width {
      append(UInt8(truncatingIfNeeded: value >> (8 * (bigEndian ? width - 1 - index : index))))
    }
  }
}
