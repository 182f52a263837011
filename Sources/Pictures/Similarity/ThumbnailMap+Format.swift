import CThumbnailMap

extension ThumbnailMap {
  /// The map from thumbnails to the appearance part of all stored descriptors. It is a constant of
  /// the format, because descriptors of different maps cannot be compared.
  ///
  /// `sfmedir-lab model fit-map` creates it.
  public static let format: ThumbnailMap = {
    var count = 0
    let start = sfm_thumbnail_map(&count)
    guard let map = ThumbnailMap(encoded: Array(UnsafeBufferPointer(start: start, count: count)))
    else { preconditionFailure("the map of the descriptor format cannot be read") }
    return map
  }()

  /// The map as the bytes of its file: mean, step and one scale per dimension as little-endian
  /// 32-bit floating-point numbers, then the matrix as signed bytes in units of these scales.
  public var encoded: [UInt8] {
    let scales = (0..<dimensions).map { dimension in
      stride(from: dimension, to: matrix.count, by: dimensions).reduce(Float.leastNormalMagnitude) {
        max($0, abs(matrix[$1]))
      } / 127
    }
    return (mean + [step] + scales).flatMap { value in
      withUnsafeBytes(of: value.bitPattern.littleEndian) { Array($0) }
    }
      + matrix.enumerated().map { at, value in
        UInt8(bitPattern: Int8((value / scales[at % dimensions]).rounded(.toNearestOrEven)))
      }
  }

  /// Decodes a map. Returns nil if the bytes have a wrong length, or if a number is not finite.
  init?(encoded bytes: [UInt8]) {
    let dimensions = Descriptor.appearanceBytes
    let numbers = Thumbnail.count + 1 + dimensions
    guard bytes.count == 4 * numbers + Thumbnail.count * dimensions else { return nil }
    let values = (0..<numbers).map { at in
      Float(
        bitPattern: (0..<4).reduce(UInt32(0)) { $0 | UInt32(bytes[4 * at + $1]) << (8 * $1) })
    }
    let step = values[Thumbnail.count]
    let scales = values[(Thumbnail.count + 1)...]
    guard values.allSatisfy(\.isFinite), step > 0 else { return nil }
    self.init(
      mean: Array(values[..<Thumbnail.count]),
      matrix: bytes[(4 * numbers)...].enumerated().map { at, byte in
        Float(Int8(bitPattern: byte)) * scales[scales.startIndex + at % dimensions]
      }, step: step, dimensions: dimensions)
  }
}
