import Base
import Messages
import RPC

/// Fetches the slices around the one that a viewer shows into the cache.
final class ReadAhead: Sendable {
  private struct State {
    var viewers = 0
    /// The files that are being fetched.
    var fetching: Set<FileID> = []
    /// Files that wait for their viewer, the oldest first. This saves reading them from the folder.
    var ready: [(name: CacheFolder.Name, bytes: [UInt8], end: Instant)] = []
  }

  private let state = Locked(State())
  private let arrivals = Broadcast()

  private static let maximumViewers = 8
  /// The time for which a viewer waits for a file that is being fetched, before it fetches the file
  /// itself.
  private static let maximumWait = Duration.seconds(2)

  private static let readyBytes = 32 << 20
  private static let readyLife = Duration.seconds(30)

  /// Removes a decrypted file from the waiting ones, and returns it. The caller must have admitted
  /// the file.
  func take(_ name: CacheFolder.Name) -> [UInt8]? {
    state.withLock { state in
      state.ready.firstIndex { $0.name == name }.map { state.ready.remove(at: $0).bytes }
    }
  }

  private func offer(_ bytes: [UInt8], as name: CacheFolder.Name) {
    state.withLock { state in
      state.ready.append((name, bytes, .now + Self.readyLife))
      while state.ready.reduce(0, { $0 + max($1.bytes.count, 64 << 10) }) > Self.readyBytes {
        state.ready.removeFirst()
      }
    }
  }

  func removeExpired() { state.withLock { $0.ready.removeAll { $0.end <= .now } } }

  func removeAll() { state.withLock { $0.ready = [] } }

  var isIdle: Bool { state.withLock { $0.viewers == 0 } }

  /// Waits until the file is no longer being fetched, at most for `maximumWait`.
  func wait(for file: FileID) async {
    let deadline = Instant.now + Self.maximumWait
    while case let seen = arrivals.count, state.withLock({ $0.fetching.contains(file) }),
      .now < deadline, !Task.isCancelled
    {
      await arrivals.wait(after: seen, atMost: deadline - .now)
    }
  }

  func start(around file: FileID, in object: ObjectID, for access: CaseAccess) {
    let user = access.user
    let use = access.use
    guard user.cache.folder.isWritable, user.link.outage == nil,
      state.withLock({ $0.viewers < Self.maximumViewers })
    else { return }
    let runs = user.cache.known.withLock { $0.runs(around: file, in: object) }
    guard let own = runs.first else { return }
    state.withLock { $0.viewers += 1 }
    // The viewer's next request must find its file claimed.
    let first = claim(own, user.cache)
    Task {
      await fetch(first, use, at: user)
      await withTaskGroup(of: Void.self) { group in
        for (number, run) in runs.dropFirst().enumerated() {
          if number >= 2 { await group.next() }
          group.addTask { await self.fetch(self.claim(run, user.cache), use, at: user) }
        }
      }
      state.withLock { $0.viewers -= 1 }
    }
  }

  private func claim(_ run: KnownObjects.Run, _ cache: ObjectCache) -> [FileID] {
    let missing = run.files.filter { id in
      !cache.hasContent(of: id) || cache.known.withLock { $0.file(id) } == nil
    }
    return state.withLock { state in missing.filter { state.fetching.insert($0).inserted } }
  }

  /// Fetches the files into the cache. No person has asked for them, so the call is the daemon's
  /// own. After a failure, a viewer gets the error when it needs one of the files.
  private func fetch(_ files: [FileID], _ use: CaseAccess.Use, at user: ImageUser) async {
    if files.isEmpty { return }
    let reader = CaseAccess(user: user, context: .background(seconds: 60), use: use).reader
    var rest = files[...]
    while !rest.isEmpty,
      let batch = try? await reader.fetch(
        Array(rest), withContents: !rest.allSatisfy(user.cache.hasContent))
    {
      for fetched in batch.files where use == .viewer && fetched.content != nil {
        guard let file = try? fetched.description.get(), reader.unpacks(file),
          let (view, permit) = try? await reader.access.admit(fetched)
        else { continue }
        if case .whole(let bytes) = try? await reader.content(
          of: file, in: view, sealed: fetched.content, permit)
        {
          offer(bytes, as: ObjectCache.unpacked(file.id, in: view.id))
        }
        release([file.id])
      }
      batch.memory?.leave()
      rest = rest.dropFirst(batch.files.count)
    }
    release(files)
  }

  private func release(_ files: [FileID]) {
    state.withLock { $0.fetching.subtract(files) }
    arrivals.signal()
  }
}
