import CSystem

/// CRC32C (Castagnoli, RFC 3720 appendix B.4). Detects every changed byte and every burst of up to
/// 32 bits, but no deliberate change.
public enum Checksum {
  /// Returns the CRC32C of the bytes. To checksum in pieces, pass the previous result as `crc`.
  public static func crc32c(_ bytes: UnsafeRawBufferPointer, continuing crc: UInt32 = 0) -> UInt32 {
    sfm_crc32c(crc, bytes.baseAddress, bytes.count)
  }

  public static func crc32c(_ bytes: [UInt8], continuing crc: UInt32 = 0) -> UInt32 {
    bytes.withUnsafeBytes { crc32c($0, continuing: crc) }
  }
}
