import Base
import Crypto
import FoundationEssentials

/// ECDSA with P-256 and SHA-256. A public key has 65 bytes (X9.63), a signature 64.
public enum ECDSA {
  /// Returns the 65-byte public key of a P-256 private key, or nil if `secret` is not such a key.
  public static func publicKey(of secret: SecretBytes) -> [UInt8]? {
    key(secret).map { [UInt8]($0.publicKey.x963Representation) }
  }

  /// Returns the 64-byte ECDSA signature of `text`, or nil if `secret` is not a P-256 private key.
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
