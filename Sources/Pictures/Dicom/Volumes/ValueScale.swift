/// The map from the stored numbers of a frame to its values (PS3.3 C.11.1 and C.7.6.16.2.11).
package struct ValueScale: Sendable, Equatable {
  /// A line or a table for a range of stored numbers.
  package struct Piece: Sendable, Equatable {
    package var first = 0.0
    package var last = 0.0
    package var slope = 1.0
    package var intercept = 0.0
    /// The values from `first` on. If it is empty, the line applies.
    package var table: [Double] = []
  }

  /// The pieces of the map. A single one applies beyond its range too. Invariant: there is one.
  package private(set) var pieces = [Piece()]
  /// The unit as the file names it, or an empty text.
  package private(set) var unit = ""
  /// The factor from these values to the floating-point values of Philips, or 1.
  package private(set) var preciseFactor = 1.0
  /// Whether the frame has a Real World Value Mapping that gives other values.
  private(set) var ignoresMapping = false

  static let transformation = DicomTag(0x0028, 0x9145, .sq)
  static let mappings = DicomTag(0x0040, 0x9096, .sq)
  private static let maximumPieces = 16

  /// The Modality LUT or the rescale comes first. The Real World Value Mapping applies if those
  /// change nothing, because it maps the stored numbers too.
  init(_ frame: FrameAttributes, _ blocks: PrivateBlocks) {
    let slope = frame.numbers(DicomTag(0x0028, 0x1053, .ds), in: Self.transformation).first
    let intercept = frame.numbers(DicomTag(0x0028, 0x1052, .ds), in: Self.transformation).first
    let dose = frame.set.numbers(DicomTag(0x3004, 0x000E, .ds)).first ?? 1
    // Some writers state a slope of 0 for none.
    pieces = [
      Piece(slope: (slope == 0 ? 1 : slope ?? 1) * dose, intercept: (intercept ?? 0) * dose)
    ]
    let isSigned = frame.set.integer(.pixelRepresentation) == 1
    let type = frame.string(.rescaleType, in: Self.transformation)
    unit =
      frame.set.string(DicomTag(0x0054, 0x1001, .cs))
      ?? frame.set.string(DicomTag(0x3004, 0x0002, .cs))
      ?? (frame.set.string(.modality) == "CT" ? type ?? "HU" : "")
    let tables = frame.holders(Self.transformation).flatMap {
      $0.items(DicomTag(0x28, 0x3000, .sq))
    }
    if let table = tables.first.flatMap({ Self.piece(ofTable: $0, isSigned: isSigned) }) {
      pieces = [table]
    }
    var mapped = self
    mapped.map(by: frame.items(Self.mappings), isSigned: isSigned)
    if pieces == [Piece()] {
      self = mapped
    } else if mapped.pieces != pieces {
      // The rescale is a short text, and the mapping is binary.
      func agree(_ one: Double, _ other: Double) -> Bool { abs(one - other) <= 1e-4 * abs(one) }
      ignoresMapping =
        !agree(pieces[0].slope, mapped.pieces[0].slope)
        || !agree(pieces[0].intercept, mapped.pieces[0].intercept)
        || pieces.map(\.table) != mapped.pieces.map(\.table)
    }
    if let scale = blocks.numbers(.philipsMR1, 0x0E, .fl).first, pieces[0].table.isEmpty,
      case let factor = 1 / (scale * pieces[0].slope), factor.isFinite
    {
      preciseFactor = factor
    }
  }

  /// Takes the items with the first item's label and unit. The others are alternatives.
  private mutating func map(by items: [DataSet], isSigned: Bool) {
    func name(_ item: DataSet) -> [String?] {
      [
        item.items(DicomTag(0x0040, 0x08EA, .sq)).first?.string(.codeValue),
        item.string(DicomTag(0x0040, 0x9210, .sh)),
      ]
    }
    var found: [Piece] = []
    for item in items.prefix(Self.maximumPieces) where name(item) == name(items[0]) {
      func bound(_ whole: UInt16, _ real: UInt16) -> Double? {
        item.numbers(DicomTag(0x0040, whole, isSigned ? .ss : .us)).first
          ?? item.reals(DicomTag(0x0040, real, .fd)).first
      }
      var piece = Piece(first: bound(0x9216, 0x9214) ?? 0, last: bound(0x9211, 0x9213) ?? 0)
      piece.table = item.reals(DicomTag(0x0040, 0x9212, .fd), limit: 1 << 16)
      if piece.table.isEmpty {
        // Philips writes the largest float if it has no slope.
        guard let slope = item.reals(DicomTag(0x0040, 0x9225, .fd)).first, slope != 0,
          abs(slope) < 1e38
        else { continue }
        piece.slope = slope
        piece.intercept = item.reals(DicomTag(0x0040, 0x9224, .fd)).first ?? 0
      }
      if found.allSatisfy({ $0.last < piece.first || piece.last < $0.first }) {
        found.append(piece)
      }
    }
    if found.isEmpty { return }
    pieces = found
    if let stated = name(items[0])[0], stated != "1" { unit = stated }
  }

  private static func piece(ofTable item: DataSet, isSigned: Bool) -> Piece? {
    let descriptor = item.numbers(DicomTag(0x0028, 0x3002, .us)).map { Int($0.clamped) & 0xFFFF }
    guard descriptor.count == 3, let bytes = item.bytes(DicomTag(0x0028, 0x3006, .us)) else {
      return nil
    }
    let count = descriptor[0] == 0 ? 1 << 16 : descriptor[0]
    let table =
      bytes.count < 2 * count
      ? bytes.prefix(count).map(Double.init)
      : bytes.prefix(2 * count).numbers(as: .us, isBigEndian: item.isBigEndian) ?? []
    let first = isSigned ? Int(Int16(truncatingIfNeeded: descriptor[1])) : descriptor[1]
    return table.isEmpty
      ? nil : Piece(first: Double(first), last: Double(first + table.count - 1), table: table)
  }
}

extension Double {
  fileprivate var clamped: Double { Swift.min(Swift.max(self, -0x1p31), 0x1p31) }
}
