import Base
import Jobs
import Messages
import RPC

/// The daemon's only source of changes at the masters.
///
/// One call always waits at the leader, and returns the ids of changed objects. Caches forget these
/// at once, and jobs wake. An index then takes the records from its own position, because it may
/// lag, is saved over restarts, and may be shared with other daemons.
final class ChangeFeed: Sendable {
  /// Requests the changed records from a master, and passes each message to `take`.
  typealias RecordSource =
    @Sendable (
      StreamChangesRequest, Duration, _ take: @Sendable (ObjectChanges) async throws -> Void
    ) async throws -> Void

  private struct State {
    var position = ChangePosition()
    var confirmedAt: Instant?
    var isListening = false
  }

  private let state = Locked(State())
  private let leader: ServiceClient
  /// The changed objects, or nil if any may have changed.
  let changes = JobEvents<[ObjectID]?>()
  /// The leader, and then any master for the time without one.
  let recordSources: [RecordSource]

  init(leader: ServiceClient, any: ServiceClient?) {
    self.leader = leader
    var sources = [Self.records(from: leader, maximumAgeMilliseconds: 0)]
    if let any {
      sources.append(
        Self.records(from: any, maximumAgeMilliseconds: ImageUserLimits.outageMilliseconds))
    }
    recordSources = sources
  }

  private static func records(from master: ServiceClient, maximumAgeMilliseconds age: UInt64)
    -> RecordSource
  {
    { request, timeout, take in
      var request = request
      request.maximumAgeMilliseconds = age
      let call = try await master.open(
        MasterCloudMethods.streamChanges, CallOptions(timeout: timeout))
      try await call.sendLast(request)
      while let changes = try await call.receiveMessage() { try await take(changes) }
    }
  }

  /// Whether all changes from before this time have been passed on.
  func covers(_ time: Instant) -> Bool {
    state.withLock { $0.confirmedAt.map { $0 >= time } ?? false }
  }

  /// Whether a call waits at the leader, so that a change arrives at once.
  var isListening: Bool { state.withLock { $0.isListening } }

  /// Makes one call of the long poll that runs as long as the daemon does.
  func listen(within timeout: Duration, waits: Bool) async throws {
    var succeeded = false
    defer { state.withLock { [succeeded] in $0.isListening = succeeded } }
    try await ask(waits: waits, CallOptions(timeout: timeout + .seconds(waits ? 2 : 0)))
    succeeded = true
  }

  /// Asks the leader for changes, and posts them. Calls may overlap: a late answer
  /// repeats changes, but omits none.
  func ask(waits: Bool = false, _ options: CallOptions) async throws {
    let start = Instant.now
    let position = state.withLock { $0.position }
    let call = try await leader.open(MasterCloudMethods.streamChanges, options)
    try await call.sendLast(StreamChangesRequest(position: position, idsOnly: true, waits: waits))
    let message = try await call.receiveOnly()
    if message.startsAgain || !message.changes.isEmpty {
      changes.post(message.startsAgain ? nil : message.changes.compactMap { ObjectID($0.objectID) })
    }
    state.withLock { state in
      if state.position == position { state.position = message.position ?? ChangePosition() }
      state.confirmedAt = max(start, state.confirmedAt ?? start)
    }
  }
}
