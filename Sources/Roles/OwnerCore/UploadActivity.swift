import Base

/// Tracks the uploads in progress, so that background work can yield to them.
package final class UploadActivity: Sendable {
  private let state = Locked<(running: Int, lastEnd: Instant?)>((0, nil))
  private let clock: any Clock

  init(clock: any Clock = Runtime.clock) { self.clock = clock }

  /// Represents one upload, which lasts until the token is released.
  package final class Token: Sendable {
    private let activity: UploadActivity

    fileprivate init(_ activity: UploadActivity) { self.activity = activity }

    deinit { activity.end() }
  }

  func begin() -> Token {
    state.withLock { $0.running += 1 }
    return Token(self)
  }

  private func end() {
    let now = clock.now
    state.withLock { $0 = ($0.running - 1, now) }
  }

  /// Whether no upload has been in progress for this long.
  package func isQuiet(for duration: Duration) -> Bool {
    let (running, lastEnd) = state.withLock { $0 }
    guard running == 0, let lastEnd else { return running == 0 }
    return clock.now >= lastEnd + duration
  }

  /// The time at which the last upload ended, or nil before the first.
  var lastEnd: Instant? { state.withLock { $0.lastEnd } }

  package func waitUntilQuiet(for duration: Duration, atMost limit: Duration = .seconds(60))
    async throws
  {
    let end = clock.now + limit
    while !isQuiet(for: duration), clock.now < end {
      try await Runtime.clock.sleep(for: .milliseconds(100))
    }
  }
}
