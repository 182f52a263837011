import Base

/// Knows which files are on their way from the masters, so that none is fetched twice.
final class FetchClaims: Sendable {
  private struct State {
    /// The files that are being read ahead.
    var fetching: Set<FileID> = []
    /// The number of holds on each file.
    var holds: [FileID: Int] = [:]
  }

  /// Files that a call fetches and opens itself. While the hold lives, they are not read ahead.
  /// Other calls do not wait for these files, because the holding call may be slow.
  final class Hold: Sendable {
    private let files: [FileID]
    private let claims: FetchClaims

    init(_ files: some Sequence<FileID>, in claims: FetchClaims) {
      let files = Array(files)
      self.files = files
      self.claims = claims
      claims.state.withLock { for id in files { $0.holds[id, default: 0] += 1 } }
    }

    deinit {
      claims.state.withLock { state in
        for id in files { state.holds[id] = state.holds[id].flatMap { $0 > 1 ? $0 - 1 : nil } }
      }
    }
  }

  private let state = Locked(State())
  private let arrivals = Broadcast()

  /// The time for which a viewer waits for a file that is being fetched, before it fetches the file
  /// itself.
  private static let maximumWait = Duration.seconds(2)

  func isFetching(_ file: FileID) -> Bool { state.withLock { $0.fetching.contains(file) } }

  /// Waits until the file is no longer being fetched, at most for `maximumWait`.
  func wait(for file: FileID) async {
    let deadline = Instant.now + Self.maximumWait
    while case let seen = arrivals.count, isFetching(file),
      .now < deadline, !Task.isCancelled
    {
      await arrivals.wait(after: seen, atMost: deadline - .now)
    }
  }

  /// Returns the files that nobody else fetches. The caller must release them.
  func claim(_ files: [FileID]) -> [FileID] {
    state.withLock { state in
      files.filter { state.holds[$0] == nil && state.fetching.insert($0).inserted }
    }
  }

  func release(_ files: [FileID]) {
    state.withLock { $0.fetching.subtract(files) }
    arrivals.signal()
  }
}
