import Base
import ImageCipher

/// A remainder that is too large for a record. It follows the file in the shadows, under a key that
/// only the owner's site gets (docs/formats/object.md#large-remainders).
struct AttachedRemainder {
  private static let version: UInt8 = 2
  private let cipher: StripeCipher

  /// Returns the bytes for the shadows, and what the record has in place of the remainder.
  static func seal(_ remainder: [UInt8], entropy: any Entropy) -> (sealed: [UInt8], key: [UInt8]) {
    var key = [version] + entropy.bytes(QMS1.keyBytes)
    key.append(bigEndian: UInt32(remainder.count))
    guard let attached = AttachedRemainder(key: key) else { preconditionFailure("a wrong key") }
    return (attached.cipher.seal(remainder, entropy: entropy), key)
  }

  /// Reads the key that the record has in place of the remainder. Returns nil if the record has the
  /// remainder itself.
  init?(key: [UInt8]) {
    guard key.count == QMS1.keyBytes + 5, key[0] == Self.version,
      let count = UInt32(bigEndian: key, at: 1 + QMS1.keyBytes), count <= Self.maximumBytes
    else { return nil }
    cipher = StripeCipher(key: SecretBytes(Array(key[1...QMS1.keyBytes])), fileBytes: Int(count))
  }

  /// The size limit of an attached remainder. A remainder expands to at most 128 MiB, and deflate
  /// adds little to that.
  static let maximumBytes = 130 << 20

  func open(_ sealed: [UInt8]) throws(PipelineError) -> [UInt8] {
    do { return try cipher.open(sealed) } catch { throw PipelineError(error) }
  }
}
