import Base
import Enrollment
import Keys
import Messages
import RPC
import TestSupport
import Testing

@testable import KeyControl

/// The rules of a key control entity in simulated time, and the private keys of its members.
final class Rules {
  var contents: KeyStoreContents
  var now: Timestamp
  let policy = TrustPolicy()
  let recoveryKey = RecoveryKey()
  /// What each name got when it last joined.
  private(set) var credentials: [String: Credentials] = [:]

  init(daysAgo: UInt64 = 0, _ members: KeyValuePairs<String, Role> = [:]) throws {
    now = SystemClock().wallTime() - .days(Int(daysAgo))
    contents = try KeyStoreContents(cluster: Fixture.cluster, at: now)
    contents.use(recoveryKey, at: now)
    for (name, role) in members { try admit(role, name) }
  }

  /// Changes nothing if `body` throws, like the key store.
  @discardableResult
  func change<Value>(_ body: (inout KeyStoreContents, Timestamp) throws -> Value) throws -> Value {
    var changed = contents
    let value = try body(&changed, now)
    contents = changed
    return value
  }

  @discardableResult
  func admit(_ role: Role, _ name: String, key: SigningKey = SigningKey()) throws -> Certificate {
    let certificate = try change {
      try $0.admit(Fixture.identity(role, name), key.publicKey, addedBy: "", policy, at: $1)
    }
    credentials[name] = Credentials(
      certificatePEM: certificate.pem, privateKeyPEM: key.pem,
      authorityPEM: try contents.authority(at: now).certificate.pem)
    return certificate
  }

  func key(_ name: String) throws -> SigningKey {
    try #require(SigningKey(pem: credentials[name]?.privateKeyPEM ?? ""))
  }

  func identity(_ name: String) throws -> Identity {
    try #require(Certificate(pem: credentials[name]?.certificatePEM ?? "")?.identity)
  }

  func renew(_ name: String) throws -> Certificate {
    try change { try $0.renew(key(name).publicKey, policy, at: $1) }
  }

  func revoke(_ name: String) throws { try change { try $0.revoke(name, by: "test", at: $1) } }

  /// Nil if the change was made.
  func refusal(_ body: (inout KeyStoreContents, Timestamp) throws -> Any) -> RPCError? {
    errorOf { try change(body) }
  }
}

/// Nil if the body succeeds.
func errorOf(_ body: () throws -> Any) -> RPCError? {
  do {
    _ = try body()
    return nil
  } catch {
    return RPCError(answering: error)
  }
}

extension KeyName {
  /// The key of the default collection of main.
  static let images = KeyName.image(CollectionName(site: "main"))
}
