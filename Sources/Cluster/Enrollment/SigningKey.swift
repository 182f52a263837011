import Base
import COpenSSL

/// A P-256 key pair for certificates and signatures. Releasing the last copy wipes its memory.
public struct SigningKey: Sendable {
  private static let secretBytes = 32
  private static let maximumSignatureBytes = 72

  public let publicKey: PublicKey
  private var pointer: OpaquePointer { publicKey.key.pointer }

  private init?(owning pointer: OpaquePointer?) {
    guard let pointer else { return nil }
    publicKey = PublicKey(owning: pointer)
  }

  public init() {
    guard let pointer = sfm_key_new() else {
      preconditionFailure("OpenSSL cannot make a P-256 key")
    }
    publicKey = PublicKey(owning: pointer)
  }

  /// Reads a P-256 private key; nil if the text has none or a passphrase protects it.
  public init?(pem: String) { self.init(owning: sfm_key_from_pem(pem, nil, 0)) }

  init?(pem: String, passphrase: SecretBytes) {
    self.init(owning: passphrase.withBytes { sfm_key_from_pem(pem, $0, $0.count) })
  }

  /// Makes the key pair of a 32-byte scalar; nil if the scalar is not valid.
  public init?(secret: SecretBytes) {
    guard secret.count == Self.secretBytes else { return nil }
    self.init(owning: secret.withBytes { sfm_key_from_scalar($0) })
  }

  public var secret: SecretBytes {
    var bytes = [UInt8](repeating: 0, count: Self.secretBytes)
    defer { zero(&bytes) }
    let done = sfm_key_scalar(pointer, &bytes)
    precondition(done == 1, "OpenSSL cannot read the scalar of a P-256 key")
    return SecretBytes(bytes)
  }

  /// The unencrypted private key in PKCS #8, as PEM.
  public var pem: String {
    var bytes = openSSLBytes { sfm_key_pem(pointer, $0) }
    defer { zero(&bytes) }
    return String(decoding: bytes, as: UTF8.self)
  }

  func pem(encryptedWith passphrase: SecretBytes) -> String {
    let bytes = passphrase.withBytes { text in
      openSSLBytes { sfm_key_encrypted_pem(pointer, text, text.count, $0) }
    }
    return String(decoding: bytes, as: UTF8.self)
  }

  /// Signs with ECDSA and SHA-256. The signature is DER.
  public func signature(for bytes: [UInt8]) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: Self.maximumSignatureBytes) { buffer, count in
      count = sfm_key_sign(pointer, bytes, bytes.count, buffer.baseAddress!)
      precondition(count > 0, "OpenSSL cannot sign \(bytes.count) bytes")
    }
  }
}

/// The public half of a P-256 key.
public struct PublicKey: Equatable, Sendable {
  /// Owns OpenSSL's key and frees it with the last copy.
  final class Key: Sendable {
    nonisolated(unsafe) let pointer: OpaquePointer

    init(owning pointer: OpaquePointer) { self.pointer = pointer }

    deinit { sfm_key_free(pointer) }
  }

  let key: Key

  init(owning pointer: OpaquePointer) { key = Key(owning: pointer) }

  /// The public key as an uncompressed point of the curve, 65 bytes.
  public var point: [UInt8] { openSSLBytes { sfm_key_point(key.pointer, $0) } }

  /// The SHA-256 of the public key. The register of members and revocations name a key by it.
  public var digest: [UInt8] {
    var bytes = [UInt8](repeating: 0, count: 32)
    let done = sfm_key_digest(key.pointer, &bytes)
    precondition(done == 1, "OpenSSL cannot encode a public key")
    return bytes
  }

  /// Whether `signature` was made with this key by ``SigningKey/signature(for:)`` for `bytes`.
  public func isValid(_ signature: [UInt8], for bytes: [UInt8]) -> Bool {
    sfm_key_verify(key.pointer, bytes, bytes.count, signature, signature.count) == 1
  }

  public static func == (left: PublicKey, right: PublicKey) -> Bool {
    sfm_key_equal(left.key.pointer, right.key.pointer) == 1
  }
}

/// Copies and frees the buffer that a function of COpenSSL allocates. Stops if memory is missing.
func openSSLBytes(
  _ make: (UnsafeMutablePointer<Int>) -> UnsafeMutablePointer<UInt8>?
) -> [UInt8] {
  var count = 0
  guard let bytes = make(&count) else { preconditionFailure("OpenSSL has no memory") }
  defer { sfm_bytes_free(bytes, count) }
  return Array(UnsafeBufferPointer(start: bytes, count: count))
}
