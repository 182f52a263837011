import Glibc

/// The patch tokens of a picture in 8 x 8 cells, for the comparison of findings
/// (docs/formats/encoder.md).
///
/// A cell has the length and 256 signs of its difference from the whole picture. Signs need no
/// fitted basis, so they work with every encoder.
public struct PatchCells: Sendable, Equatable {
  static let side = 8
  static let signs = 256
  static let cellBytes = 1 + signs / 8
  public static let byteCount = side * side * cellBytes
  /// A length is 2^((byte - 128) / 16).
  static let stepsPerDoubling: Float = 16

  public let bytes: [UInt8]

  public init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  public init(_ picture: EncodedPicture) {
    func range(_ cell: Int) -> Range<Double> {
      Double(cell) / Double(Self.side)..<Double(cell + 1) / Double(Self.side)
    }
    bytes = (0..<Self.side * Self.side).flatMap { cell in
      let values = picture.contrast(across: range(cell % Self.side), down: range(cell / Self.side))
        .folded(to: Self.signs)
      let length = 128 + Self.stepsPerDoubling * log2(max(values.length, 1e-9))
      var bytes =
        [UInt8(min(max(length.rounded(), 0), 255))] + repeatElement(0, count: Self.signs / 8)
      for (at, value) in values.enumerated() where value > 0 { bytes[1 + at / 8] |= 1 << (at % 8) }
      return bytes
    }
  }
}

/// A part of a picture to look for in other pictures, at any place.
public struct RegionQuery: Sendable {
  /// In pixels of the picture.
  public struct Area: Sendable {
    let (x, y, width, height): (Int, Int, Int, Int)

    public init(x: Int, y: Int, width: Int, height: Int) {
      (self.x, self.y, self.width, self.height) = (x, y, width, height)
    }

    /// Whether it is not empty, and lies inside a picture of this size.
    public func fits(_ size: (width: Int, height: Int)) -> Bool {
      (0..<size.width).contains(x) && (0..<size.height).contains(y) && width > 0 && height > 0
        && width <= size.width - x && height <= size.height - y
    }
  }

  /// For each byte of a cell's signs and each of its values, the product with the region:
  /// [32][256].
  private let products: [Float]

  /// The number of pictures, the nearest as a whole, whose regions are compared.
  public static let candidates = 1000
  /// The number of best cells whose mean is the score. A single cell often matches by chance.
  private static let matchedCells = 3
  /// The weight of the whole picture beside the region, both in standard deviations.
  private static let wholeWeight: Float = 0.5

  /// The area must fit the size.
  public init(_ area: Area, of size: (width: Int, height: Int), in picture: EncodedPicture) {
    precondition(area.fits(size), "\(area) is not inside \(size)")
    // The picture is centred in the encoder's square.
    let side = Double(max(size.width, size.height))
    func range(_ first: Int, _ count: Int, of whole: Int) -> Range<Double> {
      let start = Double(first) + (side - Double(whole)) / 2
      return start / side..<(start + Double(count)) / side
    }
    let values = picture.contrast(
      across: range(area.x, area.width, of: size.width),
      down: range(area.y, area.height, of: size.height)
    ).folded(to: PatchCells.signs)
    products = (0..<PatchCells.signs / 8 * 256).map { at in
      (0..<8).reduce(0) { $0 + (at >> $1 & 1 == 1 ? 1 : -1) * values[at / 256 * 8 + $1] }
    }
  }

  /// Orders candidates by the region, and to a lesser degree by the whole picture.
  public func sorted(_ candidates: [(match: Match, cells: PatchCells)]) -> [Match] {
    func standardized(_ values: [Float]) -> [Float] {
      let mean = values.reduce(0, +) / Float(max(1, values.count))
      return values.map { $0 - mean }.normalized
    }
    let regions = standardized(candidates.map { score($0.cells) })
    // The offset keeps a copy of the query from dominating the deviation.
    let wholes = standardized(candidates.map { log(1 + $0.match.distance) })
    let distances = zip(regions, wholes).map { Self.wholeWeight * $1 - $0 }
    return candidates.indices.sorted { (distances[$0], $0) < (distances[$1], $1) }
      .map { candidates[$0].match }
  }

  private func score(_ cells: PatchCells) -> Float {
    let scores = stride(from: 0, to: PatchCells.byteCount, by: PatchCells.cellBytes).map { first in
      var sum: Float = 0
      for at in 0..<PatchCells.signs / 8 {
        sum += products[256 * at + Int(cells.bytes[first + 1 + at])]
      }
      return sum * exp2((Float(cells.bytes[first]) - 128) / PatchCells.stepsPerDoubling)
    }
    return scores.sorted().suffix(Self.matchedCells).reduce(0, +)
  }
}
