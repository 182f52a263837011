import CImage

/// A rectangle that is filled with one colour in a copy of a picture.
package struct PaintedArea: Sendable {
  private let frame: Int?
  private let columns: Range<Int>
  private let rows: Range<Int>
  private let frameSize: (width: Int, height: Int)

  /// Creates an area in a frame as it is displayed.
  ///
  /// - Parameters:
  ///   - frame: the index of the frame from 0, or nil for all frames.
  ///   - frameSize: the size of the frame in the units of `columns` and `rows`. 0 stands for the
  ///     frame's own size.
  package init(
    frame: Int?, columns: Range<Int>, rows: Range<Int>, frameSize: (width: Int, height: Int)
  ) {
    self.frame = frame
    self.columns = columns
    self.rows = rows
    self.frameSize = frameSize
  }

  /// Copies a PNG or JPEG file with these areas filled. It runs decoders.
  package static func paint(_ areas: [PaintedArea], in file: [UInt8]) throws(ImageError) -> [UInt8]
  {
    guard let format = ImageFormat.sniffed(from: file), format == .png || format == .jpeg else {
      throw .unsupported("painting in this format")
    }
    return try RasterFile(file, format, .default).painted(areas)
  }

  func isIn(frame index: Int) -> Bool { frame ?? index == index }

  /// Returns the stored pixels that the area touches, in a frame that is stored with this size.
  func stored(width: Int, height: Int, _ geometry: Geometry = Geometry()) -> SfmedirImageArea {
    func scaled(_ range: Range<Int>, of whole: Int, to count: Int, isFlipped: Bool) -> Range<UInt32>
    {
      let whole = whole > 0 ? whole : count
      let first = min(count, range.lowerBound * count / whole)
      let end = min(count, (range.upperBound * count + whole - 1) / whole)
      return isFlipped ? UInt32(count - end)..<UInt32(count - first) : UInt32(first)..<UInt32(end)
    }
    let isTurned = geometry.isTurned
    let across = scaled(
      isTurned ? rows : columns, of: isTurned ? frameSize.height : frameSize.width, to: width,
      isFlipped: [2, 3, 7, 8].contains(geometry.orientation))
    let down = scaled(
      isTurned ? columns : rows, of: isTurned ? frameSize.width : frameSize.height, to: height,
      isFlipped: [3, 4, 6, 7].contains(geometry.orientation))
    return SfmedirImageArea(
      left: across.lowerBound, top: down.lowerBound, right: across.upperBound,
      bottom: down.upperBound)
  }
}
