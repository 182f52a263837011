import Base
import Messages
import RPC

/// Restricts what a standby serves. A standby refuses changes. If it may have missed a revocation,
/// it also refuses to issue certificates.
final class StandbyGate: ServerInterceptor {
  private let store: KeyStore
  /// The last confirmation of the key store by each voter, by name; nil stands for the primary.
  private let confirmations = Locked<[String?: (at: Instant, keysSerial: UInt64)]>([:])

  /// The methods that a standby serves. A new method is refused until it is added here.
  private static let served: Set<String> = [
    KeyControlMethods.renew.name, KeyControlMethods.fetchKeys.name, KeyControlMethods.listKeys.name,
    KeyControlMethods.fetchRoot.name, KeyControlMethods.listGrants.name, TrustMethods.report.name,
    TrustMethods.progress.name, TrustMethods.listMembers.name, TrustMethods.listErasures.name,
    TrustMethods.relayAudit.name,
  ]

  static let refusal = RPCError(
    .standby, "this key control entity is a standby; changes wait for the primary or a promotion")
  static let missedKeys = RPCError(
    .standbyBehind, "this key control entity has missed a change of keys or grants")

  init(_ store: KeyStore) { self.store = store }

  /// Records that the store has all revocations that a voter knows, or the primary if `voter` is
  /// nil. The confirmation lasts ten seconds.
  func confirm(by voter: String? = nil, keysSerial: UInt64 = 0) {
    confirmations.withLock { $0[voter] = (.now, keysSerial) }
  }

  private var recent: [String?: UInt64] {
    confirmations.withLock { $0.filter { .now < $1.at + .seconds(10) }.mapValues(\.keysSerial) }
  }

  /// Waits up to three seconds for new confirmations of most voters, and returns whether they have
  /// come. An earlier one proves nothing for a promotion: its voter may have returned to the
  /// primary, and confirmed a change there.
  func hearsFromMostVoters() async throws -> Bool {
    let start = Instant.now
    while Instant.now < start + .seconds(3) {
      try await Runtime.clock.sleep(for: .milliseconds(100))
      let fresh = confirmations.withLock { Set($0.filter { start < $1.at }.keys) }
      if areMostVoters(fresh) { return true }
    }
    return false
  }

  private func areMostVoters(_ names: Set<String?>) -> Bool {
    let voters = store.contents.state.voters
    return voters.count(where: { names.contains($0) }) > voters.count / 2
  }

  /// Throws on a standby unless the primary or most voters have recently confirmed its key store.
  /// One voter is not enough, because the missed revocation may be its own.
  ///
  /// - Parameter node: a member who renews. A voter always may, because it needs a valid
  ///   certificate to confirm the store.
  func requireCurrent(for node: String? = nil) throws(RPCError) {
    let state = store.contents.state
    guard state.isStandby, !state.voters.contains(where: { $0 == node }), recent[nil] == nil,
      !areMostVoters(Set(recent.keys))
    else { return }
    throw RPCError(
      .standbyBehind, "this standby hears neither from the primary nor from most voters")
  }

  /// Throws if a voter knows of a change of keys or grants that this standby has missed.
  func requireKeys() throws(RPCError) {
    let state = store.contents.state
    guard state.isStandby, recent.values.contains(where: { $0 > state.keysSerial }) else { return }
    throw Self.missedKeys
  }

  func begins(_ context: CallContext) throws(RPCError) {
    guard store.contents.state.isStandby, !Self.served.contains(context.method),
      ["sfmedir.v1.KeyControl/", "sfmedir.v1.Trust/"].contains(where: context.method.hasPrefix)
    else { return }
    throw Self.refusal
  }

  func ended(_ context: CallContext, _ record: CallRecord) {}
}
