import Base

/// The parts of a record that only the owner's site can open (docs/formats/identity.md).
public enum SealedIdentity: String, Sendable {
  case description = "SFMedIR/identity/1"
  case remainder = "SFMedIR/remainder/1"

  /// The masters accept 64 KiB for each part, of which the seal takes 33 bytes.
  public static let maximumTextBytes = (64 << 10) - 33

  /// - Parameter key: that of the owner's default collection.
  public func seal(
    _ text: [UInt8], of image: ImageID, under key: SecretBytes, keyVersion: UInt32,
    entropy: some Entropy
  ) -> [UInt8] {
    key.derived(for: rawValue).withBytes {
      SealedRecord.seal(
        text, key: $0, keyVersion: keyVersion, authenticating: image.bytes, entropy: entropy)
    }
  }

  public func open(_ sealed: [UInt8], of image: ImageID, under key: SecretBytes)
    throws(SealedRecordError) -> [UInt8]
  {
    try key.derived(for: rawValue).withBytes { key throws(SealedRecordError) in
      try SealedRecord.open(sealed, key: key, hasKeyVersion: true, authenticating: image.bytes)
    }
  }
}
