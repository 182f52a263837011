import Base

/// An image's data key, encrypted under K_QIE and stored by the masters
/// (docs/formats/wrapped-key.md).
///
/// The seal covers the version of K_QIE and the image id, so that the record does not open for
/// another image. Nonces are random: one version of K_QIE wraps at most 2^32 keys (NIST SP 800-38D,
/// 8.3).
public enum DataKeyWrap {
  /// Version, key version, nonce, 32 encrypted bytes, tag.
  public static let byteCount =
    1 + SealedRecord.keyVersionBytes + AES256GCM.nonceBytes + QMS1.keyBytes + AES256GCM.tagBytes
  private static let label = "SFMedIR/data-key/1"

  /// Wraps a 32-byte data key under version `keyVersion` of K_QIE.
  public static func wrap(
    _ dataKey: SecretBytes, under wrappingKey: SecretBytes, keyVersion: UInt32, imageID: ImageID,
    entropy: some Entropy
  ) -> [UInt8] {
    check(wrappingKey, "a wrapping key")
    check(dataKey, "a data key")
    return dataKey.withBytes { text in
      wrappingKey.withBytes { key in
        SealedRecord.seal(
          text, key: key, keyVersion: keyVersion,
          authenticating: additional(keyVersion: keyVersion, imageID: imageID), entropy: entropy)
      }
    }
  }

  /// Returns the version of K_QIE that opens the record. It is not verified before
  /// ``unwrap(_:under:imageID:)`` has checked the seal.
  public static func keyVersion(of wrapped: [UInt8]) throws(SealedRecordError) -> UInt32 {
    try SealedRecord.keyVersion(of: wrapped, byteCount: byteCount)
  }

  /// Returns the data key. Throws ``SealedRecordError/sealBroken`` if the record was altered or
  /// belongs to another image, or if the key is wrong.
  public static func unwrap(
    _ wrapped: [UInt8], under wrappingKey: SecretBytes, imageID: ImageID
  ) throws(SealedRecordError) -> SecretBytes {
    check(wrappingKey, "a wrapping key")
    let version = try keyVersion(of: wrapped)
    var text = try wrappingKey.withBytes { (key) throws(SealedRecordError) in
      try SealedRecord.open(
        wrapped, key: key, hasKeyVersion: true,
        authenticating: additional(keyVersion: version, imageID: imageID))
    }
    defer { zero(&text) }
    return SecretBytes(text)
  }

  private static func additional(keyVersion: UInt32, imageID: ImageID) -> [UInt8] {
    var bytes = Array(label.utf8)
    bytes.append(bigEndian: keyVersion)
    return bytes + imageID.bytes
  }
}
