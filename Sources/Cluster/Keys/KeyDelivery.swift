import Base
import Enrollment
import Logging
import Messages
import RPC
import Secrets

/// Delivers keys from the KCE to a node.
///
/// The keys travel over mutual TLS, and are also sealed to a key pair that the node makes for
/// one delivery. The seal is HPKE (RFC 9180) with the hybrid key exchange X-Wing, so that a future
/// quantum computer cannot decrypt recorded traffic. docs/formats/key-delivery.md describes the
/// format.
public enum KeyDelivery {
  public static let recipientKeyBytes = SealingKey.publicKeyBytes
  public static let encapsulatedKeyBytes = SealingKey.encapsulatedBytes
  public static let maximumCodeSpaces = 16

  /// The text that binds sealed keys to their node.
  static func info(_ identity: Identity) -> [UInt8] {
    Array("sfmedir-key-delivery-2\n\(identity.uri)".utf8)
  }

  /// Encrypts keys for one node. They open only for `identity`, with the private key of
  /// `recipientKey`.
  public static func seal(
    _ keys: [KeyID: SecretBytes], to recipientKey: [UInt8], identity: Identity
  ) throws(EnrollmentError) -> SealedKeys {
    var text = KeyBundle.encode(keys)
    defer { zero(&text) }
    guard recipientKey.count == recipientKeyBytes else {
      throw .keyDelivery(
        "a recipient key has \(recipientKeyBytes) bytes, not \(recipientKey.count)")
    }
    guard let sealed = SealingKey.seal(text, to: recipientKey, info: info(identity)) else {
      throw .keyDelivery("the recipient key is not an X-Wing public key")
    }
    return SealedKeys(
      encapsulatedKey: Array(sealed[..<encapsulatedKeyBytes]),
      sealed: Array(sealed[encapsulatedKeyBytes...]))
  }

  /// The key pair that a node makes to receive one delivery of keys.
  public struct Recipient: Sendable {
    private let key: SealingKey

    public init(_ key: SealingKey = SealingKey()) { self.key = key }

    public var publicKey: [UInt8] { key.publicKey }

    /// Decrypts the keys that ``KeyDelivery/seal(_:to:identity:)`` has encrypted for this
    /// recipient.
    public func open(_ sealed: SealedKeys, identity: Identity) throws(EnrollmentError) -> [KeyID:
      SecretBytes]
    {
      guard sealed.encapsulatedKey.count == encapsulatedKeyBytes,
        sealed.sealed.count > AES256GCM.macBytes
      else { throw .keyDelivery("the sealed keys have the wrong size") }
      guard var text = key.open(sealed.encapsulatedKey + sealed.sealed, info: info(identity)) else {
        throw .keyDelivery("the keys were altered or sealed for another node")
      }
      defer { zero(&text) }
      guard let (keys, rest) = KeyBundle.decode(text), rest.isEmpty else {
        throw .keyDelivery("the keys are malformed")
      }
      return keys
    }
  }

  /// Fetches all versions of the keys of `identity` from the KCE.
  ///
  /// The request includes the signed list of the cluster's keys from an earlier delivery, if there
  /// is one. If the KCE's key store has lost a key of that list, the KCE delivers nothing. The list
  /// is taken from `known`, the keys that the node has now, or else from `inventory`.
  public static func fetch(
    channel: Channel, identity: Identity, known: KeyRing? = nil,
    inventory: SignedInventory? = nil, timeout: Duration
  ) async throws(EnrollmentError) -> KeyRing {
    let recipient = Recipient()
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
    return try open(reply, recipient, identity)
  }

  /// Fetches all versions of the keys of `identity` from the KCE. While the KCE is unreachable or
  /// overloaded, logs a warning and tries again. Throws any other error, and when the task is
  /// cancelled.
  ///
  /// - Parameter inventory: the signed list of the cluster's keys from an earlier delivery, if any.
  ///   If the KCE's key store has lost a key of that list, the KCE delivers nothing.
  public static func fetchWhenReachable(
    channel: Channel, identity: Identity, inventory: SignedInventory? = nil, logger: Logger
  ) async throws -> KeyRing {
    do {
      return try await Backoff(first: .milliseconds(250), longest: .seconds(1)).run {
        try await fetch(
          channel: channel, identity: identity, inventory: inventory, timeout: .seconds(10))
      } shouldRetry: {
        let code = RPCError(answering: $0).code
        guard [.unavailable, .deadlineExceeded, .resourceExhausted].contains(code) else {
          return false
        }
        logger.warning(
          "cannot fetch keys from the key control entity; retrying",
          metadata: ["address": "\(channel.address)", "reason": "\($0)"])
        return true
      }
    } catch let error as EnrollmentError where error.rpcError.isCallerRevoked {
      throw RPCError(
        .unauthenticated,
        "the key of \(identity.node) was revoked: delete the folder 'identity' and "
          + "give it a new join file")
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
    // A user has no image key after the erasure of its site.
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
