import Base
import RPC

/// Limits the concurrent requests of each person or address, with a queue for each, so that a flood
/// delays only its sender.
final class ConcurrencyLimiter: Sendable {
  private let makeGate: @Sendable () -> AdmissionGate
  private let places: Int
  private let queues = Locked<[String: (gate: AdmissionGate, callers: Int)]>([:])

  /// The most waiting requests in all queues together. Each holds a connection, and others must
  /// still get one.
  private static let maximumWaiting = 256
  private static let queueTimeout = Duration.seconds(60)

  init(name: String, places: Int, queueLimit: Int) {
    self.places = places
    makeGate = { AdmissionGate(name: name, places: places, bytes: 1, queueLimit: queueLimit) }
  }

  var isEmpty: Bool { queues.withLock { $0.isEmpty } }

  /// Waits for a place, and returns the function that frees it; call that once. Throws
  /// RESOURCE_EXHAUSTED if the queue is full, or after a minute in it.
  func enter(_ name: String) async throws -> @Sendable () -> Void {
    let queue = try queues.withLock { queues in
      let queue = queues[name] ?? (gate: makeGate(), callers: 0)
      guard
        queue.callers < places
          || queues.values.reduce(0, { $0 + max(0, $1.callers - places) }) < Self.maximumWaiting
      else { throw RPCError(.queueFull, "too many requests wait") }
      queues[name] = (queue.gate, queue.callers + 1)
      return queue
    }
    do {
      let place = try await queue.callers < places ? queue.gate.enter() : Self.wait(at: queue.gate)
      return { [self] in
        place.leave()
        forget(name)
      }
    } catch {
      forget(name)
      throw error
    }
  }

  private func forget(_ name: String) {
    queues.withLock {
      $0[name]?.callers -= 1
      if $0[name]?.callers == 0 { $0[name] = nil }
    }
  }

  private static func wait(at gate: AdmissionGate) async throws -> AdmissionPass {
    try await withThrowingTaskGroup(of: AdmissionPass?.self) { group in
      defer { group.cancelAll() }
      group.addTask { try await gate.enter() }
      group.addTask {
        try await Runtime.clock.sleep(for: queueTimeout)
        return nil
      }
      guard case let place?? = try await group.next() else {
        throw RPCError(.queueFull, "no place has become free")
      }
      return place
    }
  }
}
