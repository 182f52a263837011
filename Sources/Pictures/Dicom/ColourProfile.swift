/// Rebuilds an ICC profile from the parts that define colours. Its texts and its date are lost.
enum ColourProfile {
  private static let headerBytes = 128
  private static let entryBytes = 12
  /// The version, the kind of device, the colour spaces, the signature, the intent and the white.
  private static let keptHeader = [8..<24, 36..<40, 64..<80]
  private static let keptTags = Set(
    """
    A2B0 A2B1 A2B2 B2A0 B2A1 B2A2 rXYZ gXYZ bXYZ rTRC gTRC bTRC kTRC wtpt bkpt chad chrm lumi
    """.split(separator: " ").map { Array($0.utf8) })
  private static let numericTypes =
    ["XYZ ", "curv", "para", "sf32", "chrm", "mft1", "mft2"]
    .map { Array($0.utf8) } + [Array("mAB ".utf8), Array("mBA ".utf8)]

  /// Returns nil if the bytes are no intact profile.
  static func cleaned(_ slice: ArraySlice<UInt8>) -> [UInt8]? {
    let bytes = Array(slice)
    func number(at offset: Int) -> Int { bytes[offset..<offset + 4].unsigned(bigEndian: true) }
    guard bytes.count >= headerBytes + 4, bytes[36..<40].elementsEqual("acsp".utf8),
      case let count = number(at: headerBytes), count <= 256,
      headerBytes + 4 + count * entryBytes <= bytes.count
    else { return nil }
    var kept: [(name: [UInt8], range: Range<Int>)] = []
    for entry in (0..<count).map({ headerBytes + 4 + $0 * entryBytes }) {
      let name = Array(bytes[entry..<entry + 4])
      guard keptTags.contains(name), !kept.contains(where: { $0.name == name }) else { continue }
      let range = number(at: entry + 4)..<number(at: entry + 4) + number(at: entry + 8)
      guard range.upperBound <= bytes.count, numericTypes.contains(Array(bytes[range].prefix(4)))
      else { return nil }
      kept.append((name, range))
    }
    var profile = [UInt8](repeating: 0, count: headerBytes)
    for range in keptHeader { profile[range] = bytes[range] }
    profile.append(kept.count, width: 4, bigEndian: true)
    var data: [UInt8] = []
    // Several tags often share one table.
    var offsets: [Range<Int>: Int] = [:]
    for (name, range) in kept {
      let offset = offsets[range] ?? headerBytes + 4 + kept.count * entryBytes + data.count
      if offsets.updateValue(offset, forKey: range) == nil {
        data += bytes[range] + repeatElement(0, count: -range.count & 3)
      }
      profile += name
      for value in [offset, range.count] { profile.append(value, width: 4, bigEndian: true) }
    }
    var size: [UInt8] = []
    size.append(profile.count + data.count, width: 4, bigEndian: true)
    return size + profile[4...] + data
  }
}
