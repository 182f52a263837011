import Base
import Crypto
import FoundationEssentials

/// ECDSA with P-256 and SHA-256. A public key has 65 bytes (X9.63), a signature 64.
public enum ECDSA {
  /// Nil if the secret is no key.
  public static func publicKey(of secret: SecretBytes) -> [UInt8]? {
    key(secret).map { [UInt8]($0.publicKey.x963Representation) }
  }

  /// Nil if the secret is no key.
  public static func sign(_ text: [UInt8], with secret: SecretBytes) -> [UInt8]? {
    (try? key(secret)?.signature(for: text)).map { [UInt8]($0.rawRepresentation) }
  }

  public static func isValid(_ signature: [UInt8], for text: [UInt8], publicKey: [UInt8]) -> Bool {
    guard publicKey.count == 65, signature.count == 64,
      let key = try? P256.Signing.PublicKey(x963Representation: publicKey),
      let signature = try? P256.Signing.ECDSASignature(rawRepresentation: signature)
    else { return false }
    return key.isValidSignature(signature, for: text)
  }

  private static func key(_ secret: SecretBytes) -> P256.Signing.PrivateKey? {
    secret.withBytes { try? P256.Signing.PrivateKey(rawRepresentation: $0) }
  }
}

/// Signs with Ed25519 and ML-DSA-65. A forger must break both.
public struct HybridSigner {
  /// Public keys, or signatures.
  public typealias Pair = (ed25519: [UInt8], mldsa: [UInt8])

  private let classical: Curve25519.Signing.PrivateKey
  private let postQuantum: MLDSA65.PrivateKey

  /// Each seed has 32 bytes.
  public init(seeds: Pair) throws {
    classical = try Curve25519.Signing.PrivateKey(rawRepresentation: seeds.ed25519)
    postQuantum = try MLDSA65.PrivateKey(seedRepresentation: seeds.mldsa, publicKey: nil)
  }

  public var publicKeys: Pair {
    (Array(classical.publicKey.rawRepresentation), Array(postQuantum.publicKey.rawRepresentation))
  }

  public func sign(_ text: [UInt8]) throws -> Pair {
    try (Array(classical.signature(for: text)), Array(postQuantum.signature(for: text)))
  }

  public static func isValid(_ signatures: Pair, for text: [UInt8], publicKeys: Pair) -> Bool {
    guard let classical = try? Curve25519.Signing.PublicKey(rawRepresentation: publicKeys.ed25519),
      let postQuantum = try? MLDSA65.PublicKey(rawRepresentation: publicKeys.mldsa)
    else { return false }
    return classical.isValidSignature(signatures.ed25519, for: text)
      && postQuantum.isValidSignature(signatures.mldsa, for: text)
  }
}
