import Base
import Logging
import Messages
import RPC

/// The keys of this node. They are refreshed when the key control entity makes a new version.
///
/// The node also has them on its disk, in a ``SealedKeyFile``. If data needs an unknown
/// version or code space, the keys are fetched again. If that does not help, the next attempt
/// waits for ``minimumRefreshInterval``: a caller that invents versions must not make this node
/// flood the key control entity.
public final class KeySource: Sendable {
  private struct State {
    var ring: KeyRing
    var nextRefresh: Instant?
    /// The refresh in progress. All callers that miss a key wait for it.
    var refresh: Task<RPCError?, Never>?
    /// The needs that the last refresh was for and did not meet.
    var unmet: Set<KeyNeed> = []
    /// The keys that the last delivery lacks or contradicts.
    var contradictions: [String] = []
    /// Why the key control entity delivers no keys, if its key store is an older copy.
    var storeProblem = ""
    /// Numbers of refreshes, so that a slow one does not undo a later one.
    var started = 0
    var applied = 0
    var refused = 0
  }

  private enum Step {
    /// A refresh has delivered the keys since the caller looked.
    case arrived
    /// The cluster does not have what is missing.
    case absent
    case tooSoon
    case wait(Task<RPCError?, Never>)
  }

  public static let minimumRefreshInterval = Duration.seconds(10)
  /// A wake-up that is signalled when keys from the KCE change the set of closed keys: the versions
  /// that take no new data, and whose data must be encrypted again.
  public let closings = Wakeup()
  private let state: Locked<State>
  private let fetch: @Sendable (KeyRing) async throws -> KeyRing
  private let clock: any Clock
  private let opensOnlyPseudonymised: Bool

  /// Creates the holder of a node's keys, which refreshes them when needed. It begins with the keys
  /// in `ring`.
  ///
  /// - Parameter fetch: a function that fetches all keys of this node's role, given its present
  ///   keys.
  public init(
    _ ring: KeyRing, clock: any Clock = Runtime.clock,
    fetch: @escaping @Sendable (KeyRing) async throws -> KeyRing
  ) {
    state = Locked(State(ring: ring))
    self.clock = clock
    self.fetch = fetch
    opensOnlyPseudonymised = false
  }

  /// Creates a view of the node's keys in `source` that decrypts records only in their
  /// pseudonymised form, as other sites see them. A refresh of the keys applies to both the view
  /// and `source`.
  public init(pseudonymised source: KeySource) {
    state = source.state
    clock = source.clock
    fetch = source.fetch
    opensOnlyPseudonymised = true
  }

  /// Creates the source of a node's keys. Loads the keys of `identity` from `file`, or else fetches
  /// them from the KCE over `channel`. Every later refresh uses that channel too.
  ///
  /// Retries until the key control entity can be reached. With stored keys it does not wait.
  ///
  /// - Parameters:
  ///   - inventory: the signed list of the cluster's keys that this node had before its start.
  ///   - file: the file in which the fetched keys are stored.
  public static func open(
    _ channel: Channel, identity: Identity, inventory: SignedInventory? = nil,
    storedIn file: SealedKeyFile, logger: Logger
  ) async throws -> KeySource {
    let writes = AdmissionGate(name: "writes of keys", places: 1, bytes: 1, queueLimit: 64)
    /// Stores a delivery. A key must be on the disk before data needs it.
    @Sendable func store(_ delivery: KeyRing) async throws -> KeyRing {
      try await writes.run(for: nil) { await blocking { file.add(delivery) } }
      return delivery
    }
    let ring: KeyRing
    if let stored = await blocking({ file.load() }) {
      ring = stored.knowing(inventory)
    } else {
      ring = try await store(
        KeyDelivery.fetchWhenReachable(
          channel: channel, identity: identity, inventory: inventory, logger: logger))
    }
    return KeySource(ring) { known in
      try await store(
        KeyDelivery.fetch(
          channel: channel, identity: identity, known: known, timeout: .seconds(5)))
    }
  }

  /// The node's keys as of the last refresh.
  public var ring: KeyRing {
    let ring = state.withLock { $0.ring }
    return opensOnlyPseudonymised ? KeyRing(pseudonymised: ring) : ring
  }

  /// A problem with the keys that an operator must solve; empty if there is none.
  public var alarm: String {
    let (contradictions, storeProblem) = state.withLock { ($0.contradictions, $0.storeProblem) }
    guard !contradictions.isEmpty else { return storeProblem }
    return "the key control entity \(contradictions.joined(separator: ", ")), unlike this node:"
      + " its key store is an older copy; see the runbook restore"
  }

  /// Fetches the node's keys from the KCE now. If the KCE has lost keys that the node holds, the
  /// node keeps them.
  ///
  /// - Parameter inventory: the signed list of the cluster's keys from the masters' log, if known.
  ///   If it is newer than the node's own list, it is sent instead, so that the KCE notices lost
  ///   keys.
  public func refresh(inventory: SignedInventory? = nil) async throws {
    let number = state.withLock { state in
      state.started += 1
      return state.started
    }
    let fetched: KeyRing
    do { fetched = try await fetch(ring.knowing(inventory)) } catch {
      let refusal = RPCError(answering: error)
      if [.keyStoreBehind, .otherKey].contains(refusal.reason) {
        state.withLock { state in
          guard number > max(state.applied, state.refused) else { return }
          state.refused = number
          state.storeProblem = refusal.message
        }
      }
      throw error
    }
    let hasChanged = state.withLock { state in
      guard number > state.applied else { return false }
      let closed = Set(state.ring.closed.map(\.id))
      state.applied = number
      if number > state.refused { state.storeProblem = "" }
      (state.ring, state.contradictions) = state.ring.merged(with: fetched)
      return Set(state.ring.closed.map(\.id)) != closed
    }
    if hasChanged { closings.signal() }
  }

  /// Returns the node's keys. If they lack the given version of the key `name`, first tries to
  /// fetch them from the KCE again. A failure is ignored, so the result may still lack that
  /// version.
  public func ring(holding name: KeyName, version: UInt32) async -> KeyRing {
    (try? await ring(meeting: [.key(name, version: version)])) ?? ring
  }

  /// Returns the node's keys. Fetches them from the KCE first if they lack one of the keys or code
  /// spaces in `needs`.
  ///
  /// If the result still lacks one, the cluster does not have it. Throws UNAVAILABLE if that is
  /// unknown, because the KCE is unreachable or may not be asked yet: after a fetch that failed or
  /// did not bring what was needed, the next one waits for ``minimumRefreshInterval``.
  public func ring(meeting needs: Set<KeyNeed>) async throws(RPCError) -> KeyRing {
    while true {
      let known = ring
      let missing = needs.filter { !known.meets($0) }
      if missing.isEmpty { return known }
      switch step(missing) {
      case .arrived: continue
      case .absent: return known
      case .tooSoon:
        throw RPCError(
          .keysNotFresh, "the keys were refreshed a moment ago; try again in a few seconds")
      case .wait(let refresh): if let error = await refresh.value { throw error }
      }
    }
  }

  private func step(_ missing: Set<KeyNeed>) -> Step {
    let now = clock.now
    return state.withLock { state in
      if missing.allSatisfy(state.ring.meets) { return .arrived }
      if let refresh = state.refresh { return .wait(refresh) }
      if let next = state.nextRefresh, now < next {
        return missing.isSubset(of: state.unmet) ? .absent : .tooSoon
      }
      let refresh = Task { await self.refresh(for: missing) }
      state.refresh = refresh
      return .wait(refresh)
    }
  }

  private func refresh(for missing: Set<KeyNeed>) async -> RPCError? {
    var failure: RPCError?
    do {
      try await refresh()
    } catch {
      failure = RPCError(
        .keyControlUnreachable, "cannot refresh the keys: \(RPCError(answering: error).message)")
    }
    let next = clock.now + Self.minimumRefreshInterval
    state.withLock { [failure] state in
      state.refresh = nil
      state.unmet = failure == nil ? missing.filter { !state.ring.meets($0) } : []
      if failure != nil || !state.unmet.isEmpty { state.nextRefresh = next }
    }
    return failure
  }
}
