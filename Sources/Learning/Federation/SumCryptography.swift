import Base
import Crypto
import Foundation

/// The public-key operations of a session. The simulator replaces them with fast imitations.
public protocol SumCryptography: Sendable {
  /// Returns the public key, 65 bytes.
  func nodeKey(of secret: SecretBytes) throws(FederationError) -> [UInt8]
  /// Returns 64 bytes.
  func sign(_ text: [UInt8], with secret: SecretBytes) throws(FederationError) -> [UInt8]
  func isValid(_ signature: [UInt8], for text: [UInt8], nodeKey: [UInt8]) -> Bool
  /// Returns the public key, 1216 bytes, for a seed of 32 bytes.
  func kemKey(seed: [UInt8]) throws(FederationError) -> [UInt8]
  /// Returns 1136 bytes more than `text` has.
  func seal(_ text: [UInt8], to kemKey: [UInt8], info: [UInt8]) throws(FederationError) -> [UInt8]
  func open(_ sealed: [UInt8], seed: [UInt8], info: [UInt8]) -> [UInt8]?
}

/// Lengths in bytes.
package enum SumLength {
  package static let nodeKey = 65
  package static let signature = 64
  package static let kemKey = 1216
  static let encapsulatedKey = 1120
  package static let sealing = encapsulatedKey + 16
  package static let seed = 32
  static let shareDigest = 16
}

/// ECDSA with P-256 and SHA-256; HPKE (RFC 9180) with X-Wing, HKDF-SHA256 and AES-256-GCM.
public struct StandardCryptography: SumCryptography {
  private typealias KEM = XWingMLKEM768X25519
  private static let suite = HPKE.Ciphersuite.XWingMLKEM768X25519_SHA256_AES_GCM_256

  public init() {}

  public func nodeKey(of secret: SecretBytes) throws(FederationError) -> [UInt8] {
    try usingKey("node") { try signingKey(secret).publicKey.x963Representation }
  }

  public func sign(_ text: [UInt8], with secret: SecretBytes) throws(FederationError) -> [UInt8] {
    try usingKey("node") { try signingKey(secret).signature(for: text).rawRepresentation }
  }

  public func isValid(_ signature: [UInt8], for text: [UInt8], nodeKey: [UInt8]) -> Bool {
    guard nodeKey.count == SumLength.nodeKey, signature.count == SumLength.signature,
      let key = try? P256.Signing.PublicKey(x963Representation: nodeKey),
      let signature = try? P256.Signing.ECDSASignature(rawRepresentation: signature)
    else { return false }
    return key.isValidSignature(signature, for: text)
  }

  public func kemKey(seed: [UInt8]) throws(FederationError) -> [UInt8] {
    try usingKey("KEM") {
      try KEM.PrivateKey(seedRepresentation: seed, publicKey: nil).publicKey.rawRepresentation
    }
  }

  public func seal(
    _ text: [UInt8], to kemKey: [UInt8], info: [UInt8]
  ) throws(FederationError) -> [UInt8] {
    try usingKey("KEM") {
      var sender = try HPKE.Sender(
        recipientKey: KEM.PublicKey(rawRepresentation: kemKey), ciphersuite: Self.suite,
        info: Data(info))
      let sealed = try sender.seal(text)
      return sender.encapsulatedKey + sealed
    }
  }

  public func open(_ sealed: [UInt8], seed: [UInt8], info: [UInt8]) -> [UInt8]? {
    guard sealed.count >= SumLength.sealing,
      var recipient = try? HPKE.Recipient(
        privateKey: KEM.PrivateKey(seedRepresentation: seed, publicKey: nil),
        ciphersuite: Self.suite, info: Data(info),
        encapsulatedKey: Data(sealed.prefix(SumLength.encapsulatedKey))),
      var text = try? recipient.open(Data(sealed.dropFirst(SumLength.encapsulatedKey)))
    else { return nil }
    defer { text.resetBytes(in: text.startIndex..<text.endIndex) }
    return [UInt8](text)
  }

  private func signingKey(_ secret: SecretBytes) throws -> P256.Signing.PrivateKey {
    try secret.withBytes { try P256.Signing.PrivateKey(rawRepresentation: $0) }
  }

  private func usingKey(
    _ name: String, _ body: () throws -> Data
  ) throws(FederationError) -> [UInt8] {
    guard let result = try? body() else {
      throw FederationError(.badKey, "the \(name) key is not valid")
    }
    return [UInt8](result)
  }
}
