import Base
import Messages
import RPC

/// Learns from the leader which objects change (docs/design/cache.md#changes).
///
/// The index cannot tell this: it may lag, and other daemons may update a shared one.
final class ChangeWatch: Sendable {
  private struct State {
    var position = ChangePosition()
    var confirmedAt: Instant?
    var isListening = false
  }

  private let state = Locked(State())
  private let forget: @Sendable ([ObjectID]?) -> Void

  /// Creates a watch that has not asked the leader yet.
  ///
  /// - Parameter forget: gets the changed objects, or nil if any may have changed.
  init(forget: @escaping @Sendable ([ObjectID]?) -> Void) { self.forget = forget }

  /// Whether all changes from before this time have been passed on.
  func covers(_ time: Instant) -> Bool {
    state.withLock { $0.confirmedAt.map { $0 >= time } ?? false }
  }

  /// Whether a call waits at the leader, so that a change arrives at once.
  var isListening: Bool { state.withLock { $0.isListening } }

  /// Makes one call of the long poll that runs as long as the daemon does.
  func listen(to leader: ServiceClient, within timeout: Duration, waits: Bool) async throws {
    var succeeded = false
    defer { state.withLock { [succeeded] in $0.isListening = succeeded } }
    try await ask(
      leader, waits: waits, CallOptions(timeout: timeout + .seconds(waits ? 2 : 0)))
    succeeded = true
  }

  /// Asks the leader for changes, and passes them to `forget`. Calls may overlap: a late answer
  /// repeats changes, but omits none.
  func ask(_ leader: ServiceClient, waits: Bool = false, _ options: CallOptions) async throws {
    let start = Instant.now
    let position = state.withLock { $0.position }
    let call = try await leader.open(MasterCloudMethods.streamChanges, options)
    try await call.sendLast(StreamChangesRequest(position: position, idsOnly: true, waits: waits))
    let message = try await call.receiveOnly()
    if message.startsAgain || !message.changes.isEmpty {
      forget(message.startsAgain ? nil : message.changes.compactMap { ObjectID($0.objectID) })
    }
    state.withLock { state in
      if state.position == position { state.position = message.position ?? ChangePosition() }
      state.confirmedAt = max(start, state.confirmedAt ?? start)
    }
  }
}
