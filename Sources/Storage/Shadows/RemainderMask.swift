import Base

/// Encrypts the remainder with AES-256-CTR under K_R, so that fewer than r shadows reveal nothing
/// of it.
///
/// K_R = HKDF-SHA256(salt: image id, key: SHA-256(H), info: "SFMedIR/bai1/Rd"). H are the words on
/// and above the diagonal of the first 64 blocks' projections, as 32-bit little-endian integers.
struct RemainderMask: Sendable {
  private let key: SecretBytes

  /// - Parameter projectionDigest: SHA-256 of H.
  init(projectionDigest: [UInt8], imageID: ImageID) {
    var derived = HKDF.derive(
      salt: imageID.bytes, inputKeyMaterial: projectionDigest, info: "SFMedIR/bai1/Rd",
      byteCount: 32)
    key = SecretBytes(derived)
    zero(&derived)
  }

  /// Masks or unmasks the bytes that start at `offset`, a multiple of 16, in the whole remainder.
  func apply(_ bytes: UnsafeMutableRawBufferPointer, at offset: Int) {
    precondition(offset % 16 == 0, "offset \(offset)")
    key.withBytes {
      AES256CTR.apply(inPlace: bytes, key: $0, counter: counterBlock(UInt64(offset / 16)))
    }
  }
}
