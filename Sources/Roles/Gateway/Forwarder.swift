import Base
import Messages
import RPC

/// Hands spooled objects to the owner's daemon until they are stored or refused.
final class Forwarder: Sendable {
  private let context: GatewayContext
  private let backlog = Locked(Backlog())
  /// The last error of each running object.
  private let problems = Locked<[UInt64: String]>([:])

  /// The task of each running object. It changes only under the lock of `backlog`.
  private let tasks = Locked<[UInt64: Task<Void, Never>]>([:])

  /// An object is refused after so many failures that no outage explains.
  private static let maximumFailures = 8
  /// By default, the owner takes no more.
  private static let largeBytes: UInt64 = 256 << 20

  init(_ context: GatewayContext) { self.context = context }

  var isIdle: Bool { backlog.withLock { $0.count == 0 } }

  func isPending(_ instanceUID: String) -> Bool {
    backlog.withLock { $0.isPending(SpoolEntry.key(instanceUID)) }
  }

  /// Whether a copy is pending or refused.
  func isSpooled(_ instanceUID: String) -> Bool {
    let key = SpoolEntry.key(instanceUID)
    return backlog.withLock { $0.isPending(key) || $0.refused[key] != nil }
  }

  /// Throws if the object may well be refused, and would then take the room of other senders.
  func checkRoom(for sizeBytes: UInt64, from title: String) throws {
    let (refused, quota) = (backlog.withLock { $0.refusedBytes }, context.spool.quotaBytes)
    let total = refused.values.reduce(sizeBytes, +)
    let advice = "raise spool_mib, or retry or discard refused objects"
    if total > quota / 2, sizeBytes > min(Self.largeBytes, quota / 8) {
      throw RPCError(
        .resourceExhausted, "it and the refused objects exceed half of the spool; \(advice)")
    }
    if total > quota / 4 * 3, refused[title, default: 0] > quota / 16 {
      throw RPCError(.resourceExhausted, "\(title) has too many refused objects; \(advice)")
    }
  }

  func add(_ entry: SpoolEntry) {
    backlog.withLock { $0.add(entry) }
    startMore()
  }

  func retry(_ numbers: [UInt64]) -> Int {
    defer { startMore() }
    return backlog.withLock { backlog in
      let entries = backlog.takeRefused(Set(numbers))
      for var entry in entries {
        entry.refusal = nil
        backlog.add(entry)
      }
      return entries.count
    }
  }

  /// Deletes refused or waiting objects; all refused ones if no number is given.
  func discard(_ numbers: [UInt64]) async throws -> Int {
    let chosen = Set(numbers)
    var (entries, running) = backlog.withLock { backlog in
      let running = tasks.withLock { $0.filter { chosen.contains($0.key) } }
      return (backlog.takePending { chosen.contains($0) && running[$0] == nil }, running)
    }
    for task in running.values { task.cancel() }
    for task in running.values { await task.value }
    entries += backlog.withLock { backlog in
      // A cancelled task stays in the list. A retry may have started another one meanwhile.
      let ended = running.filter { number, task in tasks.withLock { $0[number] == task } }
      for number in ended.keys { forget(number) }
      return backlog.takePending { ended[$0] != nil } + backlog.takeRefused(chosen)
    }
    defer { startMore() }
    do { try await offload { [context, entries] in try context.spool.remove(entries) } } catch {
      for entry in entries { add(entry) }
      throw error
    }
    return entries.count
  }

  func report(into status: inout GatewayStatusReply) {
    let (refused, pending) = backlog.withLock {
      (status.waitingObjects, status.oldestWaitingSeconds) = (UInt64($0.count), $0.oldestSeconds)
      return (Array($0.refused.values.joined()), $0.pending(100))
    }
    func described(_ entry: SpoolEntry) -> SpooledObject {
      SpooledObject(
        number: entry.number, callingTitle: entry.title, fileBytes: entry.sizeBytes,
        reason: entry.refusal ?? problems.withLock { $0[entry.number] } ?? "")
    }
    status.refusedObjects = UInt64(refused.count)
    status.refused = refused.sorted { $0.number < $1.number }.prefix(100).map(described)
    status.waiting = pending.map(described)
    status.problems += problems.withLock { Set($0.values) }.sorted().map { "storing: \($0)" }
  }

  private func startMore() {
    backlog.withLock { backlog in
      while let entry = backlog.next() {
        // It fails only if it is cancelled, and then the object stays in the spool.
        let task = context.spawn { try? await self.forward(entry) }
        tasks.withLock { $0[entry.number] = task }
      }
    }
  }

  private func forget(_ number: UInt64) {
    tasks.withLock { $0[number] = nil }
    problems.withLock { $0[number] = nil }
  }

  private func forward(_ original: SpoolEntry) async throws {
    var entry = original
    do { try await store(entry) } catch {
      try Task.checkCancellation()
      entry.refusal = String("\(error)".prefix(300))
      context.warn(
        "object refused; it stays in the spool, see 'sfmedir admin pacs status'",
        ["object": "\(entry.number)", "title": "\(entry.title)", "reason": "\(error)"])
    }
    try await context.backoff.run {
      try await offload { [entry] in try self.record(entry) }
    } shouldRetry: {
      logFailure($0, original)
      return true
    }
    if entry.refusal == nil { context.counters.withLock { $0.stored += 1 } }
    backlog.withLock {
      forget(entry.number)
      $0.finish(entry)
    }
    startMore()
  }

  private func store(_ entry: SpoolEntry) async throws {
    var (failures, stored) = (0, context.counters.withLock { $0.stored })
    try await context.backoff.run {
      let file = try await offload { [context] in try context.spool.open(entry) }
      try await context.site.store(file, named: "\(entry.instance).dcm", from: entry.title)
    } shouldRetry: { error in
      let failure = RPCError(answering: error)
      if failure.refusesObject { return false }
      logFailure(error, entry)
      let before = exchange(&stored, with: context.counters.withLock { $0.stored })
      if stored > before || [.internalError, .dataLoss].contains(failure.code) { failures += 1 }
      return failures < Self.maximumFailures
    }
  }

  /// Writes the outcome to the spool. Blocks on the disk.
  private func record(_ entry: SpoolEntry) throws {
    // A refused copy with other bytes may be the only good one.
    for older in backlog.withLock({ $0.refused[entry.instance] ?? [] })
    where (try? context.spool.open(older).isCopy(of: context.spool.open(entry))) == true {
      try context.spool.remove([older])
      backlog.withLock { $0.forget(refused: older) }
    }
    guard let reason = entry.refusal else { return try context.spool.remove([entry]) }
    try context.spool.refuse(entry, because: reason)
  }

  private func logFailure(_ error: any Error, _ entry: SpoolEntry) {
    guard problems.withLock({ $0.updateValue("\(error)", forKey: entry.number) }) == nil else {
      return
    }
    context.warn(
      "object not stored; retrying", ["object": "\(entry.number)", "reason": "\(error)"])
  }
}
