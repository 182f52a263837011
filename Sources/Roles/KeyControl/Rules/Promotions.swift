import Base
import Enrollment
import Keys
import Messages
import RPC

extension Promotion {
  fileprivate var signedBytes: [UInt8] { Array("sfmedir-promotion-1\n\(term)".utf8) }
}

/// Which of several key control entities makes changes (docs/design/trust.md#the-standby).
extension KeyStoreContents {
  var term: UInt64 { state.promotion?.term ?? 0 }
  /// Whether the cluster has had a standby.
  var isReplicated: Bool { !state.primary.isEmpty }

  /// Makes this copy of the key store the primary one. A restore does so too.
  mutating func promote(_ node: String, at now: Timestamp) throws {
    state.isStandby = false
    // Drop open decisions, because a root does not record which of them were used.
    state.decisions = []
    if isReplicated { register(primary: node, at: now) }
    advanceRoot(at: now)
    var promotion = Promotion(term: state.rootSerial)
    promotion.signature = try authority(at: now).key.signature(for: promotion.signedBytes)
    state.promotion = promotion
  }

  /// Whether a standby that misses this change would deliver the wrong keys, or forget an order.
  func changesAccess(after old: KeyStoreContents) -> Bool {
    secrets != old.secrets || state.grants != old.state.grants
      || state.erasures.last?.order != old.state.erasures.last?.order
  }

  /// Replaces these contents by the primary's. Throws if that would destroy a key that the primary
  /// has not retired.
  mutating func replace(by copy: KeyStoreContents) throws(RPCError) {
    let theirs = Set(copy.state.keys.map(\.fingerprint))
    let own = liveKeys.filter { !theirs.contains($0.fingerprint) }
    guard own.isEmpty else {
      throw RPCError(.otherKey, "the primary lacks \(own.names); see the runbook restore")
    }
    self = copy
  }

  /// Whether the promotion proves that another copy has replaced this one.
  func isReplaced(by promotion: Promotion) -> Bool {
    !state.isStandby && promotion.term > term
      && hasSigned(promotion.signedBytes, signature: promotion.signature, by: trustedAuthorities)
  }

  /// Records a node as the primary, and registers it as a member if it is none. The first key
  /// control entity has never joined. It needs an entry so that members can find it, and so that
  /// officers can revoke it after a promotion.
  mutating func register(primary node: String, at now: Timestamp) {
    state.primary = node
    guard member(named: node) == nil else { return }
    state.members.append(
      MemberRecord(
        name: node, roles: Role.keyControl.rawValue,
        keyDigest: sha256(Array("\(node) \(now)".utf8)), joinedAtMilliseconds: now.milliseconds))
  }
}
