import Dicom

/// A DICOM lookup table (PS3.3 C.11.1.1.1). Values outside its range map to the first or last
/// entry.
struct LookupTable: Sendable {
  private let first: Int
  /// The table's values; at least one.
  private let entries: [UInt16]
  /// The largest entry. Some descriptors specify more bits than the entries use.
  let white: UInt16
  /// The end of the table's output range, which people see as white (PS3.3 C.11.2.1.1).
  let fullScale: Double

  /// The function from values to grey: 0 is black, and 1 is white.
  var display: @Sendable (Double) -> Double { { Double(self[$0]) / fullScale } }

  /// Reads the table in an item of a Modality or VOI LUT Sequence.
  /// - Parameter isSigned: the values that the table maps may be negative.
  init(item: DataSet, isSigned: Bool) throws(ImageError) {
    try self.init(item, descriptor: 0x3002, data: 0x3006, isSigned: isSigned)
  }

  /// Reads the red (0), green (1) or blue (2) palette.
  init(palette color: UInt16, in set: DataSet, isSigned: Bool) throws(ImageError) {
    let isSegmented = set.bytes(DicomTag(0x0028, 0x1201 + color, .ow)) == nil
    try self.init(
      set, descriptor: 0x1101 + color, data: (isSegmented ? 0x1221 : 0x1201) + color,
      isSigned: isSigned, isSegmented: isSegmented)
  }

  private init(
    _ set: DataSet, descriptor: UInt16, data: UInt16, isSigned: Bool, isSegmented: Bool = false
  ) throws(ImageError) {
    let tag = DicomTag(0x0028, descriptor, .us)
    let numbers = set.numbers(tag).map { Int(min(max($0, -65_535), 65_535)) & 0xFFFF }
    guard numbers.count >= 3, let bytes = set.bytes(DicomTag(0x0028, data, .ow)) else {
      throw .corrupt("a lookup table is missing")
    }
    let count = numbers[0] == 0 ? 65_536 : numbers[0]
    let isSigned = isSigned || set.type(of: tag) == .ss
    first = isSigned ? Int(Int16(truncatingIfNeeded: numbers[1])) : numbers[1]
    // 8-bit entries may be packed.
    let size = (isSegmented ? numbers[2] > 8 : bytes.count >= 2 * count) ? 2 : 1
    let words = (0..<min(bytes.count / size, isSegmented ? 3 * count : count)).map {
      UInt16(bytes.dropFirst($0 * size).prefix(size).unsigned(bigEndian: set.isBigEndian))
    }
    entries = isSegmented ? try Self.expand(words[...], count: count) : words
    guard entries.count >= count else { throw .corrupt("a lookup table is too short") }
    white = entries.max() ?? 0
    // A descriptor is false if entries exceed it, or if all would be nearly black.
    let used = max(1, UInt16.bitWidth - white.leadingZeroBitCount)
    fullScale = Double(
      1 << ((used...min(16, used + 3)).contains(numbers[2]) ? numbers[2] : used) - 1)
  }

  /// Expands the discrete and linear segments of a palette (PS3.3 C.7.9.2).
  private static func expand(_ segments: ArraySlice<UInt16>, count: Int) throws(ImageError)
    -> [UInt16]
  {
    var rest = segments
    var entries = [UInt16]()
    while entries.count < count, let kind = rest.popFirst(), let length = rest.popFirst() {
      guard kind <= 1 else { throw .unsupported("a palette with indirect segments") }
      if kind == 0 {
        entries += rest.prefix(Int(length))
        rest = rest.dropFirst(Int(length))
      } else if let from = entries.last.map(Double.init), let to = rest.popFirst() {
        entries += (0..<length).map {
          UInt16(from + (Double(to) - from) * Double($0 + 1) / Double(length) + 0.5)
        }
      } else {
        throw .corrupt("a lookup table is malformed")
      }
    }
    return Array(entries.prefix(count))
  }

  subscript(value: Double) -> UInt16 {
    let at = value - Double(first)
    // Also catches NaN.
    guard at > 0 else { return entries[0] }
    return entries[Int(min(at, Double(entries.count - 1)))]
  }
}
