import Base
import Secrets

/// The public-key operations of the secure sum, the protocol that adds the participants' training
/// results without revealing any single one. The simulator replaces them with fast imitations.
public protocol SumCryptography: Sendable {
  /// Returns the public key, 65 bytes, that belongs to a participant's private signing key.
  func nodeKey(of secret: SecretBytes) throws(FederationError) -> [UInt8]
  /// Signs a text with a participant's private signing key, and returns the signature of 64 bytes.
  func sign(_ text: [UInt8], with secret: SecretBytes) throws(FederationError) -> [UInt8]
  func isValid(_ signature: [UInt8], for text: [UInt8], nodeKey: [UInt8]) -> Bool
  /// Derives a key pair for encryption (by a key encapsulation mechanism, KEM) from a seed of 32
  /// bytes, and returns its public key of 1216 bytes.
  func kemKey(seed: [UInt8]) throws(FederationError) -> [UInt8]
  /// Encrypts a text for the participant whose public encryption key is `kemKey`. The result is
  /// 1136 bytes longer than `text`.
  func seal(_ text: [UInt8], to kemKey: [UInt8], info: [UInt8]) throws(FederationError) -> [UInt8]
  func open(_ sealed: [UInt8], seed: [UInt8], info: [UInt8]) -> [UInt8]?
}

/// The lengths, in bytes, of the keys, signatures and seeds in the protocol that sums the
/// participants' training results without revealing any single one.
package enum SumLength {
  package static let nodeKey = 65
  package static let signature = 64
  package static let kemKey = 1216
  static let encapsulatedKey = SealingKey.encapsulatedBytes
  package static let sealing = encapsulatedKey + 16
  package static let seed = 32
  static let shareDigest = 16
}

/// The real cryptography of the protocol that sums the participants' training results securely:
/// ECDSA with P-256 and SHA-256 for signatures, and HPKE (RFC 9180) with X-Wing, HKDF-SHA256 and
/// AES-256-GCM for sealing.
public struct StandardCryptography: SumCryptography {
  public init() {}

  public func nodeKey(of secret: SecretBytes) throws(FederationError) -> [UInt8] {
    try required(ECDSA.publicKey(of: secret), "node")
  }

  public func sign(_ text: [UInt8], with secret: SecretBytes) throws(FederationError) -> [UInt8] {
    try required(ECDSA.sign(text, with: secret), "node")
  }

  public func isValid(_ signature: [UInt8], for text: [UInt8], nodeKey: [UInt8]) -> Bool {
    ECDSA.isValid(signature, for: text, publicKey: nodeKey)
  }

  public func kemKey(seed: [UInt8]) throws(FederationError) -> [UInt8] {
    try required(SealingKey(seed: seed)?.publicKey, "KEM")
  }

  public func seal(
    _ text: [UInt8], to kemKey: [UInt8], info: [UInt8]
  ) throws(FederationError) -> [UInt8] {
    try required(SealingKey.seal(text, to: kemKey, info: info), "KEM")
  }

  public func open(_ sealed: [UInt8], seed: [UInt8], info: [UInt8]) -> [UInt8]? {
    SealingKey(seed: seed)?.open(sealed, info: info)
  }

  private func required(_ result: [UInt8]?, _ key: String) throws(FederationError) -> [UInt8] {
    guard let result else { throw FederationError(.badKey, "the \(key) key is not valid") }
    return result
  }
}
