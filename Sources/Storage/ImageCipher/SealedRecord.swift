import Base

/// The format of all small sealed texts: a version byte, the version of the key if it has several,
/// a random nonce and an AES-256-GCM seal (docs/formats/rows.md#seals).
///
/// Nonces are random, so one key seals at most 2^32 texts (NIST SP 800-38D, 8.3).
public enum SealedRecord {
  /// The number of bytes that sealing adds to a text: the format version, the nonce and the MAC. A
  /// seal that also names the version of its key has 4 more bytes.
  public static let overheadBytes = 1 + AES256GCM.nonceBytes + AES256GCM.macBytes

  static let version: UInt8 = 1
  private static let keyVersionBytes = 4

  /// Encrypts a small text with AES-256-GCM under a random nonce, and returns it in the format of
  /// ``SealedRecord``. The MAC also covers `additional`, which is not part of the result.
  ///
  /// - Parameter keyVersion: the version of `key`, which the result states unencrypted so that a
  ///   reader can choose the key; nil to omit it.
  public static func seal(
    _ text: [UInt8], key: SecretBytes, keyVersion: UInt32? = nil,
    authenticating additional: [UInt8], entropy: some Entropy
  ) -> [UInt8] {
    var record = [version]
    if let keyVersion { record.append(bigEndian: keyVersion) }
    let nonce = entropy.bytes(AES256GCM.nonceBytes)
    record += nonce
    record.reserveCapacity(record.count + text.count + AES256GCM.macBytes)
    record += text
    let mac = record.withUnsafeMutableBytes { record in
      key.withBytes { key in
        additional.withUnsafeBytes {
          AES256GCM.seal(
            inPlace: .init(rebasing: record.suffix(text.count)), key: key, nonce: nonce,
            authenticating: $0)
        }
      }
    }
    record += mac
    return record
  }

  /// Decrypts a sealed text, which the caller must zero if it is secret. Returns nil if `record`
  /// was altered or has another format, or if `key` or `additional` differ from those at sealing.
  ///
  /// - Parameter hasKeyVersion: whether the text was sealed with a `keyVersion` other than nil.
  public static func open(
    _ record: [UInt8], key: SecretBytes, hasKeyVersion: Bool = false,
    authenticating additional: [UInt8]
  ) -> [UInt8]? {
    let nonceStart = hasKeyVersion ? 1 + keyVersionBytes : 1
    let sealedStart = nonceStart + AES256GCM.nonceBytes
    guard record.first == version, record.count >= sealedStart + AES256GCM.macBytes else {
      return nil
    }
    let size = record.count - sealedStart - AES256GCM.macBytes
    return try? [UInt8](unsafeUninitializedCapacity: max(1, size)) { text, count in
      try record.withUnsafeBytes { record in
        try additional.withUnsafeBytes {
          try AES256GCMOpener(key: key).open(
            .init(rebasing: record[sealedStart...]),
            nonce: .init(rebasing: record[nonceStart..<sealedStart]),
            authenticating: $0, into: UnsafeMutableRawBufferPointer(text))
        }
      }
      count = size
    }
  }
}
