import Base

/// One kind of a store's blocking work. It refuses jobs beyond a limit and after the store has
/// closed.
final class StoreJobs: Sendable {
  private struct State {
    var unfinished = 0
    var isClosed = false
    var endWaiters: [CheckedContinuation<Void, Never>] = []
  }

  private let queue: BlockingQueue
  private let limit: Int
  private let state = Locked(State())

  /// Creates a queue of jobs.
  ///
  /// - Parameter width: how many jobs run at once.
  init(width: Int, maximumWaiting: Int) {
    queue = BlockingQueue(width: width)
    limit = width + maximumWaiting
  }

  func run<Value: Sendable>(
    _ job: @escaping @Sendable () throws(SegmentStoreError) -> Value
  ) async throws(SegmentStoreError) -> Value {
    try state.withLock { state throws(SegmentStoreError) in
      if state.isClosed { throw .closed }
      if state.unfinished >= limit { throw .overloaded }
      state.unfinished += 1
    }
    return try await queue.run { () throws(SegmentStoreError) in
      defer { self.finishOne() }
      return try job()
    }
  }

  var isClosed: Bool { state.withLock { $0.isClosed } }

  /// Refuses new jobs. Accepted jobs are still done.
  func close() { state.withLock { $0.isClosed = true } }

  func waitForEnd() async {
    await withCheckedContinuation { continuation in
      let hasEnded = state.withLock { state in
        if state.unfinished > 0 { state.endWaiters.append(continuation) }
        return state.unfinished == 0
      }
      if hasEnded { continuation.resume() }
    }
  }

  private func finishOne() {
    let waiters = state.withLock { state in
      assert(state.unfinished > 0, "a job ends, but \(state.unfinished) are unfinished")
      state.unfinished -= 1
      return state.unfinished == 0 ? exchange(&state.endWaiters, with: []) : []
    }
    for waiter in waiters { waiter.resume() }
  }
}
