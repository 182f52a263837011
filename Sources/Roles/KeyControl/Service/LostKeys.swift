import Base
import Enrollment
import Keys
import Logging
import Messages
import RPC

/// Delivers keys, and detects an older copy of the key store.
///
/// A signed inventory proves which keys existed. While keys are missing, none are delivered or
/// made: a new key with the version of a lost one would make files unreadable.
extension KeyControlService {
  /// The keys that a node has shown to exist and that the store still lacks.
  private var missingKeys: [KnownKey] {
    let keys = lost.withLock { $0 }
    if keys.isEmpty { return [] }
    let present = Set(store.contents.state.keys.map(\.id))
    return keys.filter { !present.contains($0.id) }
  }

  func checkNoKeyIsLost(_ code: StatusCode = .failedPrecondition) throws(RPCError) {
    let missing = missingKeys
    guard !missing.isEmpty else { return }
    throw RPCError(
      code,
      "the key store is an older copy and lacks \(missing.names); see the runbook restore",
      reason: .keyStoreBehind)
  }

  func fetchKeys(_ request: FetchKeysRequest, _ context: CallContext) async throws -> FetchKeysReply
  {
    let identity = context.identity
    guard request.recipientKey.count == KeyDelivery.recipientKeyBytes else {
      throw RPCError(.invalidArgument, "a recipient key has \(KeyDelivery.recipientKeyBytes) bytes")
    }
    try checkIsNoFormerPeer(identity)
    try standby.requireCurrent()
    try standby.requireKeys()
    if let signed = request.inventory {
      try await compare(signed, context)
      if store.contents.mayLead(identity) { isConfirmed.withLock { $0 = true } }
    }
    // Nodes wait for the restore.
    try checkNoKeyIsLost(.unavailable)
    let contents = store.contents
    let keys = contents.keys(for: identity)
    context.audit(detail: contents.state.keys.filter { keys[$0.id] != nil }.names)
    return try await compute { [self] in
      guard let sealed = try? KeyDelivery.seal(keys, to: request.recipientKey, identity: identity)
      else {
        throw RPCError(.invalidArgument, "the recipient key is not an X-Wing public key")
      }
      return FetchKeysReply(
        keys: sealed, codeSpaces: configuration.inheriting(from: contents.state).codeSpaces,
        inventory: try contents.signedInventory(at: now),
        grants: identity.role == .master ? contents.acceptedGrants : [])
    }
  }

  private func compare(_ signed: SignedInventory, _ context: CallContext) async throws {
    guard store.contents.hasSigned(signed) else {
      throw RPCError(.invalidArgument, "this cluster's authority did not sign the inventory")
    }
    let inventory = (try? KeyInventory(decoding: signed.inventory)) ?? KeyInventory()
    let keys = inventory.keys
    let (own, revived) = try await change(context) { contents, _ in
      // This closes keys, so the stolen key of a former authority must not be enough.
      let isTrusted = contents.hasSigned(signed, by: contents.trustedAuthorities)
      let before = contents.state.keys
      let revived = isTrusted ? contents.adoptStates(of: keys) : []
      // A standby or a replaced primary only lags. If it revived a key, the true primary would take
      // that key for a lost one.
      let lags = contents.state.isStandby || inventory.promotionTerm > contents.term
      if lags, contents.state.keys != before { throw StandbyGate.missedKeys }
      let own = contents.state.keys.map { ($0.id, $0.fingerprint) }
      return (Dictionary(own) { first, _ in first }, revived)
    }
    if !revived.isEmpty {
      try await audit.record(
        AuditEvent(
          action: "retired keys are back",
          detail: "the key store is an older copy with \(revived.names); retire them again",
          isAlarm: true))
    }
    // Only a person can decide which key is right. Continue to serve nodes without such keys.
    let contradictions = keys.filter { own[$0.id] != nil && own[$0.id] != $0.fingerprint }
    guard contradictions.isEmpty else {
      throw RPCError(
        .otherKey,
        "the key store's \(contradictions.names) differ from the keys that this node was given")
    }
    let missing = keys.filter { own[$0.id] == nil }
    guard missing.count > missingKeys.count else { return }

    lost.withLock { $0 = missing }
    logger.critical(
      "the key store is an older copy",
      metadata: ["missing": "\(missing.names)", "seen_by": "\(context.identity)"])
    await blocking { self.removeTokens() }
  }

  /// Removes all tokens, because the older copy may have restored used ones.
  private func removeTokens() {
    do {
      let count = try tokens.removeAll()
      logger.warning("removed all join tokens", metadata: ["count": "\(count)"])
    } catch {
      logger.error(
        "cannot remove the join tokens, and used ones may be valid again: delete their folder",
        metadata: ["folder": "\(tokens.directory)", "reason": "\(error)"])
    }
  }
}
