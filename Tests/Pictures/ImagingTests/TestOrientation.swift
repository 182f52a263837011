@testable import Imaging

/// The EXIF orientations as rotations and reflections.
enum TestOrientation {
  /// The TIFF structure of EXIF with this entry after another one.
  static func tiff(_ orientation: Int, bigEndian: Bool, isLong: Bool = false) -> [UInt8] {
    let file = TestDicom(syntax: bigEndian ? .explicitBig : .explicitLittle)
    let value =
      isLong ? file.u32(orientation) : file.u16(orientation) + file.u16(0)
    return Array((bigEndian ? "MM" : "II").utf8) + file.u16(42) + file.u32(8) + file.u16(2)
      + file.u16(0x010F) + file.u16(2) + file.u32(4) + Array("abc\0".utf8)
      + file.u16(0x0112) + file.u16(isLong ? 4 : 3) + file.u32(1) + value + file.u32(0)
  }

  /// How a viewer displays a picture with this orientation.
  static func turned(_ image: GrayImage, _ orientation: Int) -> GrayImage {
    var rows = (0..<image.height).map {
      Array(image.samples[($0 * image.width)..<(($0 + 1) * image.width)])
    }
    func mirror() { rows = rows.map { $0.reversed() } }
    /// Rotates by 90 degrees clockwise.
    func turn() {
      rows = rows[0].indices.map { column in rows.reversed().map { $0[column] } }
    }
    let turns = [1: 0, 2: 0, 3: 2, 4: 2, 5: 1, 6: 1, 7: 3, 8: 3][orientation] ?? 0
    for _ in 0..<turns { turn() }
    if [2, 4, 5, 7].contains(orientation) { mirror() }
    return GrayImage(
      width: rows[0].count, height: rows.count, bitsPerSample: image.bitsPerSample,
      samples: rows.flatMap { $0 })
  }
}
