import Base
import Crypto
import FoundationEssentials
import Logging
import Messages
import RPC

/// Delivers keys from the KCE to a node.
///
/// The keys travel over mutual TLS, and are also sealed to a key pair that the node makes for
/// one delivery. The seal is HPKE (RFC 9180) with the hybrid key exchange X-Wing, so that a future
/// quantum computer cannot decrypt recorded traffic. docs/formats/key-delivery.md describes the
/// format.
public enum KeyDelivery {
  public static let recipientKeyBytes = 1216
  public static let encapsulatedKeyBytes = 1120
  public static let maximumCodeSpaces = 16
  private static let suite = HPKE.Ciphersuite.XWingMLKEM768X25519_SHA256_AES_GCM_256

  /// The text that binds sealed keys to their node.
  static func info(_ identity: Identity) -> Data {
    Data("sfmedir-key-delivery-2\n\(identity.uri)".utf8)
  }

  /// Seals keys. They open only for `identity`, with the private key of `recipientKey`.
  public static func seal(
    _ keys: [KeyID: SecretBytes], to recipientKey: [UInt8], identity: Identity
  ) throws(EnrollmentError) -> SealedKeys {
    var text = KeyBundle.encode(keys)
    defer { zero(&text) }
    guard recipientKey.count == recipientKeyBytes else {
      throw .keyDelivery(
        "a recipient key has \(recipientKeyBytes) bytes, not \(recipientKey.count)")
    }
    do {
      let recipient = try XWingMLKEM768X25519.PublicKey(rawRepresentation: Data(recipientKey))
      var sender = try HPKE.Sender(
        recipientKey: recipient, ciphersuite: suite, info: info(identity))
      return SealedKeys(
        encapsulatedKey: [UInt8](sender.encapsulatedKey), sealed: [UInt8](try sender.seal(text)))
    } catch {
      throw .keyDelivery("the recipient key is not an X-Wing public key")
    }
  }

  /// The key pair of one delivery.
  public struct Recipient: Sendable {
    private let privateKey: XWingMLKEM768X25519.PrivateKey

    public init() throws(EnrollmentError) {
      do {
        privateKey = try XWingMLKEM768X25519.PrivateKey.generate()
      } catch {
        throw .keyDelivery("cannot make an X-Wing key pair")
      }
    }

    /// Makes the key pair of a seed, so that tests can compare bytes.
    init(seed: [UInt8]) throws {
      privateKey = try XWingMLKEM768X25519.PrivateKey(seedRepresentation: seed, publicKey: nil)
    }

    public var publicKey: [UInt8] { [UInt8](privateKey.publicKey.rawRepresentation) }

    /// Opens keys that ``KeyDelivery/seal(_:to:identity:)`` sealed.
    public func open(_ sealed: SealedKeys, identity: Identity) throws(EnrollmentError) -> [KeyID:
      SecretBytes]
    {
      guard sealed.encapsulatedKey.count == encapsulatedKeyBytes,
        sealed.sealed.count > AES256GCM.tagBytes
      else { throw .keyDelivery("the sealed keys have the wrong size") }
      var opened: Data
      do {
        var recipient = try HPKE.Recipient(
          privateKey: privateKey, ciphersuite: suite,
          info: info(identity),
          encapsulatedKey: Data(sealed.encapsulatedKey))
        opened = try recipient.open(sealed.sealed)
      } catch {
        throw .keyDelivery("the keys were altered or sealed for another node")
      }
      defer { opened.resetBytes(in: 0..<opened.count) }
      var text = [UInt8](opened)
      defer { zero(&text) }
      guard let (keys, rest) = KeyBundle.decode(text), rest.isEmpty else {
        throw .keyDelivery("the keys are malformed")
      }
      return keys
    }
  }

  /// Fetches all versions of the keys of `identity`.
  ///
  /// - Parameters:
  ///   - known: the keys of earlier deliveries. If the key store has lost some, they are returned.
  ///   - inventory: the inventory of an earlier delivery, if its keys are not in memory any more.
  ///     If the key store has lost some of them, the KCE delivers nothing.
  public static func fetch(
    channel: Channel, identity: Identity, known: KeyRing? = nil,
    inventory: SignedInventory? = nil, timeout: Duration
  ) async throws(EnrollmentError) -> KeyRing {
    let recipient = try Recipient()
    let request = FetchKeysRequest(
      recipientKey: recipient.publicKey, inventory: known?.inventory ?? inventory)
    var options = CallOptions(timeout: timeout)
    options.waitsForReady = true
    let reply: FetchKeysReply
    do {
      reply = try await channel.unary(KeyControlMethods.fetchKeys, request, options)
    } catch {
      throw .refused(operation: "deliver the keys", error)
    }
    if !reply.returnKey.isEmpty {
      try await returnKeys(known?.held ?? [:], to: reply.returnKey, channel, identity, options)
      throw .refused(
        operation: "deliver the keys",
        RPCError(
          .keyStoreBehind, "its key store is an older copy; nodes are returning the missing keys"))
    }
    return try open(reply, recipient, identity)
  }

  /// Returns keys to a KCE whose key store has lost them.
  private static func returnKeys(
    _ keys: [KeyID: SecretBytes], to returnKey: [UInt8],
    _ channel: Channel, _ identity: Identity, _ options: CallOptions
  ) async throws(EnrollmentError) {
    guard !keys.isEmpty else { return }
    let request = try seal(keys, to: returnKey, identity: identity)
    do {
      _ = try await channel.unary(KeyControlMethods.returnKeys, request, options)
    } catch {
      throw .refused(operation: "accept returned keys", error)
    }
  }

  /// Fetches the keys and retries until the KCE can be reached, with a warning for each attempt.
  ///
  /// Throws every other error, and when the task is cancelled.
  public static func fetchWhenReachable(
    channel: Channel, identity: Identity, inventory: SignedInventory? = nil, logger: Logger
  ) async throws -> KeyRing {
    while true {
      do {
        return try await fetch(
          channel: channel, identity: identity, inventory: inventory, timeout: .seconds(10))
      } catch {
        if error.rpcError.isCallerRevoked {
          throw RPCError(
            .unauthenticated,
            "the key of \(identity.node) was revoked: delete the folder 'identity' and "
              + "give it a new join file"
          )
        }
        let code = error.rpcError.code
        guard code == .unavailable || code == .deadlineExceeded || code == .resourceExhausted
        else { throw error }
        logger.warning(
          "cannot fetch keys from the key control entity; retrying",
          metadata: ["address": "\(channel.address)", "reason": "\(error)"])
        try await Task.sleep(for: .seconds(1))
      }
    }
  }

  static func open(
    _ reply: FetchKeysReply, _ recipient: Recipient, _ identity: Identity
  ) throws(EnrollmentError) -> KeyRing {
    let kinds = identity.role.profile.keys
    let keys = try recipient.open(reply.keys ?? SealedKeys(), identity: identity)
    if let id = keys.keys.first(where: { !kinds.contains($0.name.kind) }) {
      throw .keyDelivery("\(id) is not for role \(identity.role)")
    }
    // A user has no image key until its site has an owner or a grant.
    for kind in kinds where kind != .image && !keys.keys.contains(where: { $0.name.kind == kind }) {
      throw .keyDelivery("the \(kind.name) key is missing")
    }
    guard (1...maximumCodeSpaces).contains(reply.codeSpaces.count),
      reply.codeSpaces.allSatisfy(Identity.isName)
    else { throw .malformedReply("its code spaces are not 1 to \(maximumCodeSpaces) names") }
    guard reply.inventory?.keys.isEmpty == false else {
      throw .malformedReply("it has no inventory of keys")
    }
    return KeyRing(keys: keys, reply)
  }
}
