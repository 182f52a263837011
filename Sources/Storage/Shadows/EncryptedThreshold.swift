import Base

/// Why an encrypted threshold could not be opened.
public enum EncryptedThresholdError: Error, Equatable, Sendable, CustomStringConvertible {
  case wrongLength(byteCount: Int)
  /// The key, image or epoch is wrong, or the bytes were altered.
  case notAuthentic(keyVersion: UInt32)
  /// The key is right, but the plain text does not have this format.
  case unknownForm

  public var description: String {
    switch self {
    case .wrongLength(let byteCount):
      "an encrypted threshold has \(EncryptedThreshold.byteCount) bytes, not \(byteCount)"
    case .notAuthentic(let keyVersion):
      "the encrypted threshold does not open with key version \(keyVersion), this image and epoch"
    case .unknownForm:
      "the encrypted threshold has an unknown format"
    }
  }
}

/// An image's threshold r and the key of its shadows' MACs, encrypted with AES-256-GCM under K_rEK.
/// It is part of the placement record (`docs/formats/encrypted-threshold.md`).
///
/// The plain text always has 48 bytes: r, fifteen zeros, the key. The seal covers the image and the
/// epoch, so that the threshold of one record does not open in another.
public struct EncryptedThreshold: Equatable, Sendable {
  /// Key version, nonce, cipher text and MAC.
  public static let byteCount = 4 + AES256GCM.nonceBytes + plainByteCount + AES256GCM.macBytes
  private static let thresholdByteCount = 16
  private static let plainByteCount = thresholdByteCount + ShadowCodec.macKeyBytes

  /// The version of K_rEK that opens it.
  public let keyVersion: UInt32
  private let nonce: [UInt8]
  private let sealed: [UInt8]

  /// Seals `threshold`, 2 to 255, and the key of the MACs with a new random nonce.
  public init(
    threshold: Int, macKey: SecretBytes, key: SecretBytes, keyVersion: UInt32, objectID: ObjectID,
    epoch: UInt32, entropy: some Entropy
  ) {
    precondition((2...255).contains(threshold), "threshold \(threshold)")
    precondition(
      macKey.count == ShadowCodec.macKeyBytes, "the key of the MACs has \(macKey.count) bytes")
    var plain = [UInt8](repeating: 0, count: Self.thresholdByteCount)
    plain.reserveCapacity(Self.plainByteCount)
    plain[0] = UInt8(threshold)
    macKey.withBytes { plain += $0 }
    defer { zero(&plain) }
    let nonce = entropy.bytes(AES256GCM.nonceBytes)
    self.keyVersion = keyVersion
    self.nonce = nonce
    sealed = key.withBytes { key in
      AES256GCM.seal(
        plain, key: key, nonce: nonce, authenticating: Self.bound(to: objectID, epoch))
    }
  }

  /// Reads the format of ``bytes``.
  public init(parsing bytes: [UInt8]) throws(EncryptedThresholdError) {
    guard bytes.count == Self.byteCount, let keyVersion = UInt32(bigEndian: bytes, at: 0) else {
      throw .wrongLength(byteCount: bytes.count)
    }
    self.keyVersion = keyVersion
    nonce = Array(bytes[4..<4 + AES256GCM.nonceBytes])
    sealed = Array(bytes[(4 + AES256GCM.nonceBytes)...])
  }

  /// Key version (big-endian), nonce, cipher text, MAC: 80 bytes.
  public var bytes: [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.byteCount)
    bytes.append(bigEndian: keyVersion)
    return bytes + nonce + sealed
  }

  /// Returns the threshold and the key of the MACs. `key` is K_rEK of version ``keyVersion``.
  public func open(
    key: SecretBytes, objectID: ObjectID, epoch: UInt32
  ) throws(EncryptedThresholdError) -> (threshold: Int, macKey: SecretBytes) {
    let opened = key.withBytes { key in
      Result { () throws(AuthenticationFailure) in
        try AES256GCM.open(
          sealed, key: key, nonce: nonce, authenticating: Self.bound(to: objectID, epoch))
      }
    }
    guard case .success(var plain) = opened else { throw .notAuthentic(keyVersion: keyVersion) }
    defer { zero(&plain) }
    guard plain.count == Self.plainByteCount, plain[0] >= 2,
      plain[1..<Self.thresholdByteCount].allSatisfy({ $0 == 0 })
    else { throw .unknownForm }
    var macKey = Array(plain[Self.thresholdByteCount...])
    defer { zero(&macKey) }
    return (Int(plain[0]), SecretBytes(macKey))
  }

  private static func bound(to objectID: ObjectID, _ epoch: UInt32) -> [UInt8] {
    var additional = objectID.bytes
    additional.append(bigEndian: epoch)
    return additional
  }
}
