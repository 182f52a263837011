import Base
import Glibc

/// Turns SIGINT, SIGTERM and SIGHUP (a closed terminal) into cancellation of the command's task, so
/// that it can clean up. A second signal ends the process at once.
package enum Interruption {
  private struct State {
    var happenedAt: Instant?
    var cancel: (@Sendable () -> Void)?
  }
  private static let state = Locked(State())
  private static let duplicateSignalWindow = Duration.milliseconds(300)

  package static var happened: Bool { state.withLock { $0.happenedAt != nil } }

  static func cancelling<Value: Sendable>(
    _ body: @escaping @Sendable () async throws -> Value
  ) async throws -> Value {
    install()
    let task = Task { try await body() }
    let alreadyHappened = state.withLock { state in
      state.cancel = { task.cancel() }
      return state.happenedAt != nil
    }
    if alreadyHappened { task.cancel() }
    defer { state.withLock { $0.cancel = nil } }
    return try await task.value
  }

  private static func install() {
    // Background jobs and `nohup` ignore signals deliberately: keep that.
    Signals.receive([SIGINT, SIGTERM, SIGHUP], evenIfIgnored: false) { interrupt($0) }
    // Let write(2) fail with EPIPE instead; `Output` handles it.
    signal(SIGPIPE, SIG_IGN)
  }

  private static func interrupt(_ number: Int32) {
    let now = Instant.now
    let cancel = state.withLock { state -> (@Sendable () -> Void)? in
      if let first = state.happenedAt {
        // timeout(1) and some shells signal the process and then its group: count that as one
        // signal.
        if now - first < duplicateSignalWindow { return nil }
        _exit(128 + number)
      }
      state.happenedAt = now
      return state.cancel
    }
    cancel?()
  }
}
