import RPC

/// Repeats a call while the daemon of an owner or user restarts.
package enum RestartPatience {
  private static let limit = Duration.seconds(10)
  private static let pause = Duration.milliseconds(100)

  /// Runs `body` again as long as no daemon has begun its call, so nothing happens twice.
  package static func run<Value>(
    _ timeouts: CallTimeouts, _ body: () async throws -> Value
  ) async throws -> Value {
    let deadline = ContinuousClock.now + min(limit, timeouts.small)
    while true {
      do {
        return try await body()
      } catch let error as RPCError
        where error.code == .unavailable && error.wasNotStarted
        && (!error.isAnswer || error.reason == .draining) && ContinuousClock.now < deadline
      {
        try await Task.sleep(for: pause)
      }
    }
  }
}
