/// Rebuilds the CSA image header of Siemens from its listed numbers. Nothing of the original's
/// bytes is copied unread, because their padding holds what was in the scanner's memory.
enum SiemensHeader {
  private struct Entry {
    let name: String
    let type: String
    let values: [String]
  }

  private static let start = Array("SV10".utf8) + [4, 3, 2, 1]
  private static let nameBytes = 64
  private static let filler = 77
  /// The type of each kept entry.
  private static let types = [
    "B_value": "IS", "DiffusionGradientDirection": "FD", "B_matrix": "FD",
    "DiffusionDirectionality": "CS", "NumberOfImagesInMosaic": "US", "SliceNormalVector": "FD",
    "AcquisitionMatrixText": "SH", "MosaicRefAcqTimes": "FD", "ProtocolSliceNumber": "IS",
    "SliceMeasurementDuration": "DS", "BandwidthPerPixelPhaseEncode": "FD",
    "PhaseEncodingDirectionPositive": "IS", "RealDwellTime": "IS", "TimeAfterStart": "DS",
    "ImaRelTablePosition": "IS", "ICE_Dims": "LO",
  ]
  /// Siemens' own numbers of these types.
  private static let typeNumbers = [
    "DS": 3, "FD": 4, "IS": 6, "US": 10, "CS": 16, "LO": 19, "SH": 22,
  ]

  /// Returns the header with the entries that may leave, or nil if it has none.
  static func cleaned(_ bytes: ArraySlice<UInt8>, _ check: TextCheck) -> [UInt8]? {
    guard bytes.starts(with: start.prefix(4)) else { return nil }
    let kept = entries(in: bytes).filter { entry in
      entry.values.allSatisfy { isHarmless($0, in: entry, check) }
    }
    if kept.isEmpty { return nil }
    var output = start
    func write(_ numbers: Int...) {
      for number in numbers { output.append(number, width: 4, bigEndian: false) }
    }
    func write(_ text: String, bytes: Int) {
      output += text.utf8
      output += repeatElement(0, count: bytes - text.utf8.count)
    }
    write(kept.count, filler)
    for entry in kept {
      write(entry.name, bytes: nameBytes)
      write(entry.values.count)
      write(entry.type, bytes: 4)
      // Siemens fills up to a multiple of six items, and dcm2niix reads beyond the values.
      let empty = (6 - entry.values.count % 6) % 6
      write(typeNumbers[entry.type] ?? 0, entry.values.count + empty, filler)
      for value in entry.values {
        let length = value.utf8.count + 1
        write(length, length, filler, length)
        write(value, bytes: length + (-length & 3))
      }
      for _ in 0..<empty { write(0, 0, filler, 0) }
    }
    return output
  }

  /// Returns the numbers of the listed entries in a file's header, by their names.
  static func numbers(in set: DataSet) -> [String: [Double]] {
    let all = entries(in: PrivateBlocks(set).bytes(.siemensHeader, 0x10) ?? []).map {
      ($0.name, $0.values.compactMap { Double($0) }.filter(\.isFinite))
    }
    return Dictionary(all) { first, _ in first }
  }

  private static func isHarmless(_ value: String, in entry: Entry, _ check: TextCheck) -> Bool {
    let bytes = ArraySlice(value.utf8)
    guard bytes.count <= 64, !check.values.occur(in: bytes, as: .ds) else { return false }
    switch entry.type {
    case "CS": return check.admits(value, as: .code)
    // Such as "64p*64" and "X_1_1_1_1_1_1_1_1_1_1_1_36".
    case "SH", "LO":
      return !check.values.occur(in: bytes, as: .sh)
        && value.split { "X_ps*I".contains($0) }.allSatisfy { $0.count <= 7 && UInt32($0) != nil }
    default: return bytes.isNumericText && Double(value).map(SafePrivate.isMeasured) == true
    }
  }

  /// Returns the listed entries that have values, up to the first defect of the header.
  private static func entries(in bytes: ArraySlice<UInt8>) -> [Entry] {
    // The older format has no signature, and adds the first entry's count to each length.
    let isOld = !bytes.starts(with: start.prefix(4))
    var bias: Int? = isOld ? nil : 0
    var rest = bytes.dropFirst(isOld ? 0 : start.count)
    func take(_ count: Int) -> ArraySlice<UInt8>? {
      defer { rest = rest.dropFirst(count) }
      return count <= rest.count ? rest.prefix(count) : nil
    }
    func number(_ word: Int, of bytes: ArraySlice<UInt8>) -> Int {
      bytes.dropFirst(4 * word).prefix(4).unsigned(bigEndian: false)
    }
    func text(_ bytes: ArraySlice<UInt8>) -> String {
      String(decoding: bytes.prefix { $0 != 0 }.unpadded, as: UTF8.self)
    }
    guard let count = take(8).map({ number(0, of: $0) }), count <= 128 else { return [] }
    var entries: [Entry] = []
    for _ in 0..<count {
      guard let name = take(nameBytes).map(text), let facts = take(20),
        case let items = number(3, of: facts), items <= 1024
      else { return entries }
      let type = types[name]
      let added = bias ?? items
      bias = added
      var values: [String] = []
      for _ in 0..<items {
        guard let length = take(16).map({ number(isOld ? 0 : 1, of: $0) - added }), length >= 0,
          let value = take(length)
        else { return entries }
        rest = rest.dropFirst(-length & 3)
        if type != nil { values.append(text(value)) }
      }
      while values.last == "" { values.removeLast() }
      if let type, !values.isEmpty { entries.append(Entry(name: name, type: type, values: values)) }
    }
    return entries
  }
}
