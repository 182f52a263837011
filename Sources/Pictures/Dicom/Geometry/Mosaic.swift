/// A picture in which Siemens scanners lay out the slices of a volume as a square grid, row by row.
/// Searches compare its middle tile. ``TileGrid`` has the layout for showing all slices.
package struct Mosaic: Sendable {
  package let slices: Int
  /// Whether the file does not state the number of its slices.
  let isEstimated: Bool

  /// Images in Acquisition. A pseudonymised file states them here too.
  static let publicCount = DicomTag(0x0020, 0x1002, .is)

  /// The number of tiles in a row of the mosaic.
  package var side: Int { Self.side(for: slices) }

  /// Reads the layout of a Siemens mosaic. Returns nil unless the object is a mosaic whose grid
  /// fits its size.
  package init?(_ set: DataSet) {
    guard set.isMarkedAsMosaic, let rows = set.integer(.rows), let columns = set.integer(.columns)
    else { return nil }
    let counts = [
      Self.privateCount(in: set), set.integer(Self.publicCount),
      Self.estimate(in: set, pixels: max(rows, columns)),
    ]
    let fitting = counts.compactMap { $0 }.first { count in
      (2...1024).contains(count) && [rows, columns].allSatisfy { $0 % Self.side(for: count) == 0 }
    }
    guard let fitting else { return nil }
    slices = fitting
    isEstimated = !counts.prefix(2).contains(fitting)
  }

  private static func side(for slices: Int) -> Int { Int(Double(slices).squareRoot().rounded(.up)) }

  private static func privateCount(in set: DataSet) -> Int? {
    PrivateBlocks(set).numbers(.siemens, 0x0A, .us).first.flatMap { Int(exactly: $0) }
  }

  /// Estimates the number of slices. A tile has the size of the Acquisition Matrix, unless the
  /// scanner has interpolated.
  private static func estimate(in set: DataSet, pixels: Int) -> Int? {
    guard let tile = set.numbers(DicomTag(0x0018, 0x1310, .us)).max(),
      let side = UInt8(exactly: Double(pixels) / tile).map(Int.init)
    else { return nil }
    // The middle of all counts that need this grid.
    return side * side - side + 1
  }
}
