import Dicom

/// A NIfTI file that is assembled from the fields of its header.
struct TestNifti {
  var version = 1
  var isBigEndian = false
  var sizes = [4, 3, 2]
  var spacings = [1.0, 1, 1]
  /// The code and the bytes of the data type.
  var type = (code: 4, bytes: 2)
  var intent = 0
  var slope = 0.0
  var intercept = 0.0
  var offset: Double?
  /// The three rows of the sform, without the translation.
  var sform: [[Double]] = [[-1, 0, 0], [0, -1, 0], [0, 0, 1]]
  var voxels = (0..<24).map(Double.init)

  private func integer(_ value: Int, _ width: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(value, width: width, bigEndian: isBigEndian)
    return bytes
  }

  private func real(_ value: Double, _ width: Int) -> [UInt8] {
    integer(
      Int(truncatingIfNeeded: width == 4 ? UInt64(Float(value).bitPattern) : value.bitPattern),
      width)
  }

  func encoded() -> [UInt8] {
    let isOne = version == 1
    let (size, wide) = isOne ? (348, 4) : (540, 8)
    var file = [UInt8](repeating: 0, count: size + 4)
    func put(_ one: Int, _ two: Int, _ bytes: [UInt8]) {
      let at = isOne ? one : two
      file.replaceSubrange(at..<at + bytes.count, with: bytes)
    }
    let start = offset ?? Double(size + 4)
    put(0, 0, integer(size, 4))
    put(344, 4, Array((isOne ? "n+1\0" : "n+2\0\r\n\u{1A}\n").utf8))
    put(40, 16, ([sizes.count] + sizes).flatMap { integer($0, isOne ? 2 : 8) })
    put(68, 504, integer(intent, wide / 2))
    put(70, 12, integer(type.code, 2))
    put(76, 104, ([1] + spacings).flatMap { real($0, wide) })
    put(108, 168, isOne ? real(start, 4) : integer(Int(start), 8))
    put(112, 176, real(slope, wide) + real(intercept, wide))
    put(254, 348, integer(1, wide / 2))
    put(280, 400, sform.flatMap { $0 + [0] }.flatMap { real($0, wide) })
    let isReal = type.code == 16 || type.code == 64
    return file + voxels.flatMap { isReal ? real($0, type.bytes) : integer(Int($0), type.bytes) }
  }
}

/// One member of a gzip file.
func gzip(_ bytes: [UInt8]) -> [UInt8] {
  var file = [0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 0, 3] + Deflate.compress(bytes)
  for value in [Int(crc32(bytes)), bytes.count] { file.append(value, width: 4, bigEndian: false) }
  return file
}
