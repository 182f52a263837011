import Base
import ImageCipher
import Messages

/// What a seal encloses: keys, the length of a message in 4 bytes, the message, and zeros.
///
/// The keys are no fields of the message, because a decoder's copies could not be zeroed.
struct PaddedText<Message: WireMessage> {
  let message: Message
  let keys: [SecretBytes]

  init(_ message: Message, keys: [SecretBytes] = []) {
    self.message = message
    self.keys = keys
  }

  /// Decrypts and parses a padded text. Returns nil if the seal is broken, or encloses anything
  /// else.
  init?(
    opening sealed: [UInt8], under key: SecretBytes, hasKeyVersion: Bool = false, keyCount: Int = 0,
    _ additional: [UInt8]
  ) {
    guard
      var text = SealedRecord.open(
        sealed, key: key, hasKeyVersion: hasKeyVersion, authenticating: additional)
    else { return nil }
    defer { zero(&text) }
    let start = keyCount * QMS1.keyBytes + 4
    guard let count = UInt32(bigEndian: text, at: start - 4), Int(count) <= text.count - start,
      let message = try? Message(decoding: Array(text[start..<start + Int(count)]))
    else { return nil }
    self.message = message
    keys = (0..<keyCount).map { number in
      var bytes = Array(text[(number * QMS1.keyBytes)...].prefix(QMS1.keyBytes))
      defer { zero(&bytes) }
      return SecretBytes(bytes)
    }
  }

  /// Pads and encrypts the text.
  ///
  /// - Parameter size: the least number of bytes for the message and the zeros.
  func sealed(to size: Int, under key: SecretBytes, version: UInt32? = nil, _ additional: [UInt8])
    -> [UInt8]
  {
    let encoded = message.encoded()
    var text: [UInt8] = []
    text.reserveCapacity(keys.count * QMS1.keyBytes + 4 + max(size, encoded.count))
    defer { zero(&text) }
    for key in keys { key.withBytes { text += $0 } }
    text.append(bigEndian: UInt32(encoded.count))
    text += encoded
    text += [UInt8](repeating: 0, count: max(0, size - encoded.count))
    return SealedRecord.seal(
      text, key: key, keyVersion: version, authenticating: additional, entropy: Runtime.entropy)
  }
}

extension Int {
  func roundedUp(to step: Int) -> Int { (self + step - 1) / step * step }
}
