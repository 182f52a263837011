import Glibc

/// A compact description of each cell of an 8 x 8 grid over a picture, by which regions of pictures
/// are compared (docs/formats/encoder.md).
///
/// The encoder gives a vector (a token) for each small patch of the picture. For each cell, the
/// mean vector of the whole picture is subtracted from that of the cell, and the difference is
/// brought to 256 values. The cell stores 33 bytes: one for the Euclidean length of these values,
/// and one bit for the sign of each. This reduction is not learned from data, so it works with
/// every encoder.
public struct PatchCells: Sendable, Equatable {
  static let side = 8
  static let signs = 256
  static let cellBytes = 1 + signs / 8
  public static let byteCount = side * side * cellBytes
  /// The scale of a cell's first byte: its length is 2^((byte - 128) / 16).
  static let stepsPerDoubling: Float = 16

  public let bytes: [UInt8]

  public init?(bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    self.bytes = bytes
  }

  func length(of cell: Int) -> Float {
    exp2((Float(bytes[cell * Self.cellBytes]) - 128) / Self.stepsPerDoubling)
  }

  /// The direction of the mean of the cells in a rectangle: [256].
  /// - Parameter across: its edges, as fractions of the side.
  func direction(across: Range<Double>, down: Range<Double>) -> [Float] {
    func share(_ range: Range<Double>, _ cell: Int) -> Float {
      let side = Double(Self.side)
      return Float(
        max(
          0,
          min(range.upperBound * side, Double(cell + 1))
            - max(range.lowerBound * side, Double(cell))))
    }
    var sums = [Float](repeating: 0, count: Self.signs)
    for cell in 0..<Self.side * Self.side {
      let weight =
        share(across, cell % Self.side) * share(down, cell / Self.side) * length(of: cell)
      guard weight > 0 else { continue }
      for at in sums.indices {
        sums[at] +=
          bytes[cell * Self.cellBytes + 1 + at / 8] >> (at % 8) & 1 == 1 ? weight : -weight
      }
    }
    return sums.normalized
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
