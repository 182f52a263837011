import Base

/// An owner's description of an image, sealed for everyone with the image's data key
/// (docs/formats/wrapped-key.md).
///
/// The sealing key is a separate HKDF output, so that the tags can be sealed again without changing
/// the image. The masters see their length and may return an older version.
public enum SealedTags {
  private static let label = "SFMedIR/tags/1"

  /// Seals any bytes under the image's 32-byte data key.
  public static func seal(
    _ tags: [UInt8], dataKey: SecretBytes, entropy: some Entropy
  ) -> [UInt8] {
    sealingKey(dataKey).withBytes {
      SealedRecord.seal(tags, key: $0, authenticating: Array(label.utf8), entropy: entropy)
    }
  }

  /// Returns the sealed bytes. Throws ``SealedRecordError/sealBroken`` if they were altered or the
  /// data key belongs to another image.
  public static func open(
    _ sealed: [UInt8], dataKey: SecretBytes
  ) throws(SealedRecordError) -> [UInt8] {
    try sealingKey(dataKey).withBytes { key throws(SealedRecordError) in
      try SealedRecord.open(sealed, key: key, authenticating: Array(label.utf8))
    }
  }

  private static func sealingKey(_ dataKey: SecretBytes) -> SecretBytes {
    check(dataKey, "a data key")
    return dataKey.derived(for: label)
  }
}
