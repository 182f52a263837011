import Base
import Messages
import RPC

/// Fetches files into the cache before a call needs them, such as the slices around the one that a
/// viewer shows.
final class ReadAhead: Sendable {
  private struct State {
    var viewers = 0
    /// The files that are being fetched.
    var fetching: Set<FileID> = []
    /// The number of holds on each file.
    var holds: [FileID: Int] = [:]
  }

  /// Files that a call fetches and opens itself. While the hold lives, they are not read ahead.
  /// Other calls do not wait for these files, because the holding call may be slow.
  final class Hold: Sendable {
    private let files: [FileID]
    private let readAhead: ReadAhead

    init(_ files: some Sequence<FileID>, in readAhead: ReadAhead) {
      let files = Array(files)
      self.files = files
      self.readAhead = readAhead
      readAhead.state.withLock { for id in files { $0.holds[id, default: 0] += 1 } }
    }

    deinit {
      readAhead.state.withLock { state in
        for id in files { state.holds[id] = state.holds[id].flatMap { $0 > 1 ? $0 - 1 : nil } }
      }
    }
  }

  private let state = Locked(State())
  private let arrivals = Broadcast()

  private static let maximumViewers = 8
  /// The time for which a viewer waits for a file that is being fetched, before it fetches the file
  /// itself.
  private static let maximumWait = Duration.seconds(2)

  var isIdle: Bool { state.withLock { $0.viewers == 0 } }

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

  /// Starts to fetch the runs of files around this one.
  func start(around file: FileID, in object: ObjectID, for access: CaseAccess) {
    let user = access.user
    guard mayStart(at: user) else { return }
    let runs = user.cache.known.withLock { $0.runs(around: file, in: object) }
    if !runs.isEmpty { start(runs.map(\.files), at: user) }
  }

  private func mayStart(at user: ImageUser) -> Bool {
    user.cache.folder.isWritable && user.link.outage == nil
      && state.withLock { $0.viewers < Self.maximumViewers }
  }

  private func start(_ runs: [[FileID]], at user: ImageUser) {
    state.withLock { $0.viewers += 1 }
    // The viewer's next request must find its file claimed.
    let first = claim(runs[0], user.cache)
    Task {
      await fetch(claimed: first, at: user)
      await withTaskGroup(of: Void.self) { group in
        for (number, run) in runs.dropFirst().enumerated() {
          if number >= 2 { await group.next() }
          group.addTask { await self.fetch(run, at: user) }
        }
      }
      state.withLock { $0.viewers -= 1 }
    }
  }

  /// Fetches those of the files into the cache that are neither there nor on their way.
  func fetch(_ files: [FileID], at user: ImageUser) async {
    await fetch(claimed: claim(files, user.cache), at: user)
  }

  /// Fetches as many of the files into the cache as one batch holds, so at most 4 MiB.
  func fetchBatch(of files: [FileID], at user: ImageUser) async {
    await fetch(claimed: claim(files, user.cache), at: user, isOneBatch: true)
  }

  private func claim(_ files: [FileID], _ cache: ObjectCache) -> [FileID] {
    let missing = files.filter { id in
      !cache.hasContent(of: id) || cache.known.withLock { $0.file(id) } == nil
    }
    return state.withLock { state in
      missing.filter { state.holds[$0] == nil && state.fetching.insert($0).inserted }
    }
  }

  /// No person has asked for the files, so the call is the daemon's own. After a failure, a viewer
  /// gets the error when it needs one of them.
  private func fetch(claimed files: [FileID], at user: ImageUser, isOneBatch: Bool = false) async {
    if files.isEmpty { return }
    let access = CaseAccess(user: user, context: .background(seconds: 60), use: .filling)
    var rest = files[...]
    while !rest.isEmpty, !isOneBatch || rest.startIndex == 0,
      let batch = try? await access.reader.fetch(
        Array(rest), withContents: !rest.allSatisfy(user.cache.hasContent))
    {
      for fetched in batch.files {
        let id = rest.removeFirst()
        if !user.cache.hasContent(of: id), !isOneBatch || fetched.content != nil {
          _ = try? await access.open(fetched)
        }
        release([id])
      }
      batch.memory?.leave()
    }
    release(Array(rest))
  }

  private func release(_ files: [FileID]) {
    state.withLock { $0.fetching.subtract(files) }
    arrivals.signal()
  }
}
