/// The private attributes that define a vendor's diffusion, mosaic, timing and scaling
/// (docs/formats/pseudonym.md#private-attributes). All but a few are numbers of a bounded size.
enum SafePrivate {
  struct Entry {
    let vr: ValueRepresentation
    /// The most values.
    let count: Int

    fileprivate var isBValueOfGE: Bool { vr == .is && count == 4 }
  }

  /// Each line has a group, a creator, and for each attribute the last byte of its tag, its type
  /// and the most values if they are several.
  private static let table = """
    0019|SIEMENS MR HEADER|0A US,0B DS,0C IS,0D CS,0E FD 3,14 IS 3,15 FD 3,16 DS,18 IS,27 FD 6
    0019|SIEMENS MR HEADER|28 FD,29 FD 1024
    0021|SIEMENS MR SDS 01|FE SQ
    0021|SIEMENS MR SDI 02|FE SQ,03 DS,04 DS,1C IS,42 IS,53 FD,8A IS
    0029|SIEMENS CSA HEADER|08 CS,10 OB
    0019|GEMS_ACQU_01|17 SS,1B DS,9C LO,9E LO,A9 DS,B2 DS,B3 DS,B6 DS,BB DS,BC DS,BD DS,DF DS,E0 DS
    0021|GEMS_RELA_01|4F SS,5A SL,5E DS
    0043|GEMS_PARM_01|2C SS,2F SS,30 SS,39 IS 4,7C FL,83 DS 2
    2001|Philips Imaging DD 001|03 FL,04 CS,08 IS,0A IS,0B CS,13 SL,18 SL,22 FL,81 IS
    2005|Philips MR Imaging DD 001|0D FL,0E FL,A0 FL,B0 FL,B1 FL,B2 FL
    2005|Philips MR Imaging DD 005|09 DS,0A DS,0F SQ,12 IS,13 IS,14 SL,15 SL,29 CS
    2005|Philips MR Imaging DD 006|96 IS
    0065|Image Private Header|09 FD,37 FD 3,50 DS,51 SQ,58 IS
    """

  /// The entries by group and creator in capitals, and then by the last byte of their tag.
  private static let blocks: [String: [UInt32: Entry]] = {
    var blocks: [String: [UInt32: Entry]] = [:]
    for line in table.split(separator: "\n") {
      let fields = line.split(separator: "|")
      for words in fields[2].split(separator: ",").map({ $0.split(separator: " ") }) {
        guard let group = UInt16(fields[0], radix: 16), let last = UInt32(words[0], radix: 16),
          let vr = ValueRepresentation(ArraySlice(words[1].utf8))
        else { preconditionFailure("the private attributes have a wrong line: \(line)") }
        blocks["\(group) \(fields[1].uppercased())", default: [:]][last] = Entry(
          vr: vr, count: words.count > 2 ? Int(words[2]) ?? 1 : 1)
      }
    }
    return blocks
  }()

  /// Returns the safe attributes of the block that a creator reserves. An unknown one has none.
  static func block(of creator: DicomTag, in set: DataSet) -> [UInt32: Entry] {
    blocks["\(creator.group) \(set.string(creator)?.uppercased() ?? "")"] ?? [:]
  }

  /// Whether a number is of a size that scanners measure. A date with its century is larger, and
  /// a word that is read as a number of eight bytes is larger or tiny.
  static func isMeasured(_ number: Double) -> Bool {
    number == 0 || (1e-40..<1e7).contains(abs(number))
  }

  /// Whether a value has the numbers that its entry promises.
  static func fits(_ bytes: ArraySlice<UInt8>, _ entry: Entry, isBigEndian: Bool) -> Bool {
    guard let numbers = bytes.numbers(as: entry.vr, isBigEndian: isBigEndian) else { return false }
    // GE adds multiples of a billion to some b values.
    let bias = entry.isBValueOfGE ? 1e9 : .infinity
    return numbers.count <= entry.count
      && numbers.allSatisfy { isMeasured($0.truncatingRemainder(dividingBy: bias)) }
  }

  /// Returns a value without the flags that GE writes after a b value, if they are not small.
  static func withoutFlags(_ bytes: ArraySlice<UInt8>, _ entry: Entry) -> ArraySlice<UInt8> {
    guard entry.isBValueOfGE else { return bytes }
    let values = bytes.split(separator: 0x5C, omittingEmptySubsequences: false)
    let small = values.prefix(1) + values.dropFirst().map { $0.unpadded.count > 4 ? [0x30] : $0 }
    return ArraySlice(small.joined(separator: [0x5C]))
  }

  /// Whether Image Comments are a b value with its direction, as Canon and Toshiba write them:
  /// "b=1500(0.445,0.000,0.895)".
  static func isDiffusionComment(_ text: String) -> Bool {
    guard text.hasPrefix("b="), text.utf8.count <= 64 else { return false }
    let numbers = text.dropFirst(2).split { "(,) ".contains($0) }
    return [1, 4].contains(numbers.count) && UInt16(numbers[0]) != nil
      && numbers.dropFirst().allSatisfy { $0.count <= 7 && abs(Double($0) ?? 2) <= 1 }
  }
}

extension ArraySlice<UInt8> {
  /// Returns all numbers of a value, or nil if it is not of that numeric type.
  func numbers(as vr: ValueRepresentation, isBigEndian: Bool) -> [Double]? {
    if vr == .ds || vr == .is {
      guard isNumericText else { return nil }
      var numbers: [Double] = []
      for text in split(separator: 0x5C).map(\.unpadded) where !text.isEmpty {
        // Some writers use the decimal comma of their locale.
        let plain = String(decoding: text.map { $0 == 0x2C ? 0x2E : $0 }, as: UTF8.self)
        guard let number = Double(plain) else { return nil }
        numbers.append(number)
      }
      return numbers
    }
    let width = vr.wordBytes
    guard [.us, .ss, .ul, .sl, .fl, .fd].contains(vr), count % width == 0 else { return nil }
    return stride(from: startIndex, to: endIndex, by: width).map { start in
      let word = self[start..<start + width]
      let raw = (isBigEndian ? Array(word) : word.reversed()).reduce(UInt64(0)) {
        $0 << 8 | UInt64($1)
      }
      return switch vr {
      case .fd: Double(bitPattern: raw)
      case .fl: Double(Float(bitPattern: UInt32(raw)))
      case .ss: Double(Int16(truncatingIfNeeded: raw))
      case .sl: Double(Int32(truncatingIfNeeded: raw))
      default: Double(raw)
      }
    }
  }
}
