import Base
import Crypto
import FoundationEssentials

/// A key pair that receives sealed messages: HPKE (RFC 9180) with X-Wing, HKDF-SHA256 and
/// AES-256-GCM.
///
/// X-Wing is a hybrid of ML-KEM-768 and X25519, so that a future quantum computer cannot decrypt
/// recorded messages.
public struct SealingKey: Sendable {
  public static let seedBytes = 32
  public static let publicKeyBytes = 1216
  /// The size of the encapsulated key with which a sealed message begins. The cipher text and its
  /// MAC of 16 bytes follow.
  public static let encapsulatedBytes = 1120
  private static let suite = HPKE.Ciphersuite.XWingMLKEM768X25519_SHA256_AES_GCM_256

  private let key: XWingMLKEM768X25519.PrivateKey

  /// Derives a key pair from a seed. Returns nil unless the seed has ``seedBytes`` bytes.
  public init?(seed: [UInt8]) {
    guard seed.count == Self.seedBytes,
      let key = try? XWingMLKEM768X25519.PrivateKey(seedRepresentation: seed, publicKey: nil)
    else { return nil }
    self.key = key
  }

  /// Makes a random key pair.
  public init() {
    var seed = Runtime.entropy.bytes(Self.seedBytes)
    defer { zero(&seed) }
    self.init(seed: seed)!
  }

  public var publicKey: [UInt8] { [UInt8](key.publicKey.rawRepresentation) }

  /// Encrypts `text` for the owner of a public key. Returns nil if the public key is not valid.
  ///
  /// - Parameter info: binds the message to its purpose. It is not part of the result.
  public static func seal(_ text: [UInt8], to publicKey: [UInt8], info: [UInt8]) -> [UInt8]? {
    guard publicKey.count == publicKeyBytes,
      var sender = try? HPKE.Sender(
        recipientKey: XWingMLKEM768X25519.PublicKey(rawRepresentation: publicKey),
        ciphersuite: suite, info: Data(info)),
      let sealed = try? sender.seal(text)
    else { return nil }
    return [UInt8](sender.encapsulatedKey + sealed)
  }

  /// Decrypts a sealed message. Returns nil if the message was altered, or sealed for another key
  /// or with another `info`.
  public func open(_ sealed: [UInt8], info: [UInt8]) -> [UInt8]? {
    guard sealed.count >= Self.encapsulatedBytes + AES256GCM.macBytes,
      var recipient = try? HPKE.Recipient(
        privateKey: key, ciphersuite: Self.suite, info: Data(info),
        encapsulatedKey: Data(sealed.prefix(Self.encapsulatedBytes))),
      var text = try? recipient.open(Data(sealed.dropFirst(Self.encapsulatedBytes)))
    else { return nil }
    defer { text.resetBytes(in: text.startIndex..<text.endIndex) }
    return [UInt8](text)
  }
}
