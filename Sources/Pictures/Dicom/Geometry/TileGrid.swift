/// The layout of a picture that has the slices of a volume as tiles, row by row: a mosaic of
/// Siemens, or a grid of United Imaging.
package struct TileGrid: Sendable, Equatable {
  /// The number of tiles that are slices. If the file does not state it, all tiles count.
  package let tiles: Int
  /// The number of tiles in a row of the grid.
  package let across: Int
  /// The number of tiles in a column of the grid.
  package let down: Int

  /// Reads the layout. Returns nil unless the object has a grid that fits its size.
  package init?(_ set: DataSet) {
    guard let rows = set.integer(.rows), let columns = set.integer(.columns) else { return nil }
    func side(_ tiles: Int) -> Int { Int(Double(tiles).squareRoot().rounded(.up)) }
    func count(_ numbers: [Double]) -> Int? {
      numbers.first.flatMap { (1...1024).contains($0) ? Int(exactly: $0) : nil }
    }
    if set.isMarkedAsMosaic {
      let stated = count(SiemensHeader.numbers(in: set)["NumberOfImagesInMosaic"] ?? [])
      let mosaic = Mosaic(set)
      guard let found = stated ?? mosaic?.slices else { return nil }
      across = side(found)
      down = across
      tiles = stated != nil || mosaic?.isEstimated == false ? found : across * down
    } else {
      guard set.integer(.numberOfFrames) ?? 1 == 1,
        let stated = count(PrivateBlocks(set).numbers(.unitedImaging, 0x50, .ds)), stated > 1
      else { return nil }
      tiles = stated
      across = side(stated)
      down = (stated + across - 1) / across
    }
    guard rows % down == 0, columns % across == 0 else { return nil }
  }
}

extension DataSet {
  var isMarkedAsMosaic: Bool {
    string(.imageType)?.split(separator: "\\").contains("MOSAIC") == true
  }
}
