import Base
import Messages

/// Gathers the small objects of one `Store` stream into groups, each of which is sent in one call
/// (docs/design/archive.md#4-commits-and-history).
///
/// A group leaves when it is full, or when no call runs and no further object is expected. So a
/// single object never waits for a timer. One of the group's tasks makes the call.
package final class ObjectGroups: Sendable {
  package typealias Object = (header: GroupedObject, sealed: [UInt8])

  private enum Turn {
    /// The task must send this group, whose first object is its own.
    case send([Waiter])
    /// Another task has sent the object. The reply is nil unless the object is stored.
    case sent(GroupedReply?)
  }

  private struct Waiter {
    let object: Object
    let turn: CheckedContinuation<Turn, Never>
  }

  private struct State {
    var waiting: [Waiter] = []
    /// The number of groups that have left. It names the waiting group.
    var departures = 0
    var running = 0
    var timer: Task<Void, any Error>?

    var isFull: Bool {
      waiting.count == UploadGroup.count
        || waiting.reduce(UploadGroup.objectBytes) { $0 + $1.object.header.sealedBytes }
          > UploadGroup.bytes
    }
  }

  /// The longest wait for further objects, or for a slow call.
  package static let patience = Duration.milliseconds(200)

  private let state = Locked(State())
  private let clock: any Clock
  private let expectsMore: @Sendable () -> Bool

  /// Creates the groups of a stream.
  ///
  /// - Parameter expectsMore: returns whether further objects are about to come. Call
  ///   ``reconsider()`` when that has ended.
  init(clock: any Clock = Runtime.clock, expectsMore: @escaping @Sendable () -> Bool) {
    self.clock = clock
    self.expectsMore = expectsMore
  }

  package var load: (running: Int, waiting: Int) {
    state.withLock { ($0.running, $0.waiting.count) }
  }

  /// Stores an object, and returns its reply.
  ///
  /// - Parameters:
  ///   - together: sends a group, and returns a reply for each of its objects.
  ///   - alone: sends only this object. It runs if the object has no company, or if its group has
  ///     not stored it.
  package func put(
    _ object: Object, together: ([Object]) async throws -> [GroupedReply],
    alone: () async throws -> GroupedReply
  ) async throws -> GroupedReply {
    let turn = await withCheckedContinuation { turn in
      change { $0.waiting.append(Waiter(object: object, turn: turn)) }
    }
    let reply: GroupedReply?
    switch turn {
    case .sent(let given): reply = given
    case .send(let group):
      defer { change { $0.running -= 1 } }
      if group.count == 1 { return try await alone() }
      // The calls for the single objects meet and report a failure.
      let replies = (try? await together(group.map(\.object))) ?? []
      let stored = group.indices.map {
        replies.count == group.count && replies[$0].commit != nil ? replies[$0] : nil
      }
      for (other, reply) in zip(group, stored).dropFirst() {
        other.turn.resume(returning: .sent(reply))
      }
      reply = stored[0]
    }
    guard let reply else { return try await alone() }
    return reply
  }

  /// Lets the waiting objects leave unless further ones are still expected.
  func reconsider() { change { _ in } }

  private func change(overdue: Int? = nil, _ body: (inout State) -> Void) {
    let (group, timer) = state.withLock { state -> ([Waiter], Task<Void, any Error>?) in
      body(&state)
      if state.waiting.isEmpty { return ([], nil) }
      guard state.isFull || overdue == state.departures || state.running == 0 && !expectsMore()
      else {
        state.timer = state.timer ?? startTimer(for: state.departures)
        return ([], nil)
      }
      state.departures += 1
      state.running += 1
      return (exchange(&state.waiting, with: []), state.timer.take())
    }
    timer?.cancel()
    group.first?.turn.resume(returning: .send(group))
  }

  private func startTimer(for group: Int) -> Task<Void, any Error> {
    Task {
      try await clock.sleep(for: Self.patience)
      change(overdue: group) { _ in }
    }
  }
}
