import Base
import Enrollment
import Keys
import Messages
import RPC

/// The format of the key store file. docs/formats/key-store.md describes it.
enum KeyStoreFormat {
  static let magic = Array("SFKS".utf8)
  static let version: UInt8 = 3
  static let maximumFileBytes = 64 << 20
  private static let saltBytes = 16
  /// The size of the header: magic, version, seal key's identifier, needed shares, salt, nonce,
  /// length.
  static let headerBytes = saltStart + saltBytes + AES256GCM.nonceBytes + 4
  private static let saltStart = 4 + 1 + SealKey.identifierBytes + 1

  static func seal(
    _ contents: KeyStoreContents, sealKey: SealKey, entropy: some Entropy
  ) -> [UInt8] {
    var text = KeyBundle.encode(contents.secrets, rest: contents.state.encoded())
    defer { zero(&text) }
    var bytes = magic + [version]
    bytes += sealKey.identifier + [UInt8(sealKey.neededShares)]
    let salt = entropy.bytes(saltBytes)
    let nonce = entropy.bytes(AES256GCM.nonceBytes)
    bytes += salt + nonce
    bytes.append(bigEndian: UInt32(text.count))
    var key = key(sealKey, salt)
    defer { zero(&key) }
    return bytes + AES256GCM.seal(text, key: key, nonce: nonce, authenticating: bytes)
  }

  /// Reads which seal key opens the file, and how many shares yield it; 0 if it is not split.
  static func header(_ bytes: [UInt8], path: String) throws(KeyStoreError) -> (
    identifier: [UInt8], neededShares: Int
  ) {
    guard bytes.count >= magic.count else { throw .truncated(path: path) }
    guard Array(bytes[..<4]) == magic else { throw .notAKeyStore(path: path) }
    guard bytes.count > 4 else { throw .truncated(path: path) }
    guard bytes[4] == version else { throw .unknownVersion(path: path, bytes[4]) }
    guard bytes.count >= headerBytes else { throw .truncated(path: path) }
    return (Array(bytes[5..<saltStart - 1]), Int(bytes[saltStart - 1]))
  }

  static func open(_ bytes: [UInt8], sealKey: SealKey, path: String) throws(KeyStoreError)
    -> KeyStoreContents
  {
    guard constantTimeEqual(try header(bytes, path: path).identifier, sealKey.identifier) else {
      throw .sealedKey(path: path)
    }
    let nonceStart = saltStart + saltBytes
    let lengthStart = nonceStart + AES256GCM.nonceBytes
    guard let length = UInt32(bigEndian: bytes, at: lengthStart) else {
      throw .truncated(path: path)
    }
    let sealedBytes = bytes.count - headerBytes
    guard Int(length) + AES256GCM.macBytes <= sealedBytes else { throw .truncated(path: path) }
    guard Int(length) + AES256GCM.macBytes == sealedBytes else { throw .altered(path: path) }
    var key = key(sealKey, Array(bytes[saltStart..<nonceStart]))
    defer { zero(&key) }
    var text: [UInt8]
    do {
      text = try AES256GCM.open(
        Array(bytes[headerBytes...]), key: key, nonce: Array(bytes[nonceStart..<lengthStart]),
        authenticating: Array(bytes[..<headerBytes]))
    } catch {
      throw .altered(path: path)
    }
    defer { zero(&text) }
    return try decode(text, path: path)
  }

  /// The key for one version of the file, so that even a repeated nonce is harmless.
  private static func key(_ sealKey: SealKey, _ salt: [UInt8]) -> [UInt8] {
    sealKey.secret.withBytes {
      HKDF.derive(
        salt: salt, inputKeyMaterial: $0, info: "sfmedir key store 3",
        byteCount: AES256GCM.keyBytes)
    }
  }

  private static func decode(_ bytes: [UInt8], path: String) throws(KeyStoreError)
    -> KeyStoreContents
  {
    guard let (secrets, rest) = KeyBundle.decode(bytes),
      let state = try? KeyStoreState(decoding: rest, memoryLimitBytes: 8 * maximumFileBytes),
      Identity.isName(state.cluster)
    else { throw .malformed(path: path, reason: "its content cannot be decoded") }
    let contents = KeyStoreContents(state: state, secrets: secrets)
    for key in contents.liveKeys
    where secrets[key.id].map(KeyRing.fingerprint(of:)) != key.fingerprint {
      throw .malformed(path: path, reason: "the value of \(key.id) is missing")
    }
    guard (try? contents.authority(at: .earliest)) != nil else {
      throw .malformed(path: path, reason: "the authority cannot be read")
    }
    return contents
  }
}
