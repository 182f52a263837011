import Base

/// Why an ``EncryptedThreshold``, which holds an object's threshold r and the key of its shadows'
/// MACs, could not be parsed or decrypted.
public enum EncryptedThresholdError: Error, Equatable, Sendable, CustomStringConvertible {
  case wrongLength(byteCount: Int)
  /// The MAC does not match: the bytes were altered, or were encrypted with another key, for
  /// another object, or for another attempt to upload it.
  case notAuthentic(keyVersion: UInt32)
  /// The key is right, but the decrypted text does not have the format of a threshold.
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

/// An object's threshold r and the key of its shadows' MACs, encrypted with AES-256-GCM under a key
/// for this purpose, the threshold key K_rEK. Masters store it with the locations of the shadows
/// (`docs/formats/encrypted-threshold.md`).
///
/// The plain text always has 48 bytes: r, fifteen zeros, and the key of the MACs. It decrypts only
/// with the same object id and the same epoch (the number of the attempt to upload the object).
public struct EncryptedThreshold: Equatable, Sendable {
  /// The size of an encrypted threshold: key version, nonce, cipher text and MAC.
  public static let byteCount = 4 + AES256GCM.nonceBytes + plainByteCount + AES256GCM.macBytes
  private static let thresholdByteCount = 16
  private static let plainByteCount = thresholdByteCount + ShadowCodec.macKeyBytes

  /// The version of the threshold key (K_rEK) under which the object's threshold r is encrypted.
  public let keyVersion: UInt32
  private let nonce: [UInt8]
  private let sealed: [UInt8]

  /// Encrypts an object's threshold r (2 to 255) and the key of its shadows' MACs under `key`, with
  /// a new random nonce. The result opens only with the same `objectID` and `epoch`, the number of
  /// the attempt to upload the object.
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

  /// Parses an encrypted threshold in the format of ``bytes``. Throws if the length is wrong.
  public init(parsing bytes: [UInt8]) throws(EncryptedThresholdError) {
    guard bytes.count == Self.byteCount, let keyVersion = UInt32(bigEndian: bytes, at: 0) else {
      throw .wrongLength(byteCount: bytes.count)
    }
    self.keyVersion = keyVersion
    nonce = Array(bytes[4..<4 + AES256GCM.nonceBytes])
    sealed = Array(bytes[(4 + AES256GCM.nonceBytes)...])
  }

  /// The stored form of the encrypted threshold, 80 bytes: key version (big-endian), nonce, cipher
  /// text and MAC.
  public var bytes: [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(Self.byteCount)
    bytes.append(bigEndian: keyVersion)
    return bytes + nonce + sealed
  }

  /// Decrypts an object's threshold r and the key of its shadows' MACs. `key` is the threshold key
  /// (K_rEK) in the version ``keyVersion``. Throws if the key, the object or the epoch (the number
  /// of the attempt to upload it) differs from that of the encryption.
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
