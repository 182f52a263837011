import Base
import Enrollment
import Messages
import RPC
import SiteClient
import SiteMessages

/// Hands spooled objects to the owner's daemon until they are stored or refused.
final class Forwarder: Sendable {
  private let context: GatewayContext
  private let backlog: Locked<Backlog>
  /// The last error of each running object.
  private let problems = Locked<[UInt64: String]>([:])
  /// The latest objects that have arrived damaged, and have no intact copy yet.
  private let damaged = Locked<[(entry: SpoolEntry, problem: String)]>([])

  /// The task of each running object. It changes only under the lock of `backlog`.
  private let tasks = Locked<[UInt64: Task<Void, Never>]>([:])

  /// Whether a task waits for the end of a series. It changes only under the lock of `backlog`.
  private let isWatching = Locked(false)

  /// The size from which an object counts as large. By default, the owner holds no larger file in
  /// memory.
  private static let largeBytes: UInt64 = 256 << 20

  /// The refusal of an object whose retry would undo a correction, unless a person names it.
  private static let outdated =
    "a later copy of this instance is stored; discard this one, or retry it by its number"

  init(_ context: GatewayContext) {
    self.context = context
    backlog = Locked(Backlog(spoolBytes: context.spool.quotaBytes))
  }

  var isIdle: Bool { backlog.withLock { $0.count == 0 } }

  /// The acknowledged objects that only the spool has.
  var unsafeFiles: UnsafeFiles {
    backlog.withLock {
      UnsafeFiles(waiting: UInt64($0.count), refused: UInt64($0.refused.values.joined().count))
    }
  }

  /// The waiting and refused objects.
  var entries: [SpoolEntry] { backlog.withLock { $0.entries } }

  func isPending(_ instanceUID: String) -> Bool {
    backlog.withLock { $0.isPending(SpoolEntry.key(instanceUID)) }
  }

  /// Whether the spool has a pending or refused copy of the instance.
  func isSpooled(_ instanceUID: String) -> Bool {
    let key = SpoolEntry.key(instanceUID)
    return backlog.withLock { $0.isPending(key) || $0.refused[key] != nil }
  }

  /// Throws if the object is likely to be refused, and would then take the room of other senders.
  func checkRoom(for sizeBytes: UInt64, from title: String) throws {
    let refused = backlog.withLock { $0.refusedBytes }
    let quota = context.spool.quotaBytes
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

  /// Queues spooled objects, each with the UID of its series if that is known.
  func add(_ entries: [(entry: SpoolEntry, series: String?)]) {
    var mayStart = false
    let needsWatch = backlog.withLock { backlog in
      var hasSeries = false
      for (var entry, series) in entries {
        if entry.kind == .object, entry.refusal == nil, series != "" { entry.series = series }
        backlog.add(entry)
        backlog.expectMore(like: entry, at: .now)
        hasSeries = hasSeries || entry.series != nil
        mayStart = mayStart || entry.series.map(backlog.isHeldBack) != true
      }
      return hasSeries && !isWatching.withLock { exchange(&$0, with: true) }
    }
    if needsWatch { context.spawn { try? await self.watchSeries() } }
    // Each search reads all waiting objects.
    if mayStart { startMore() }
  }

  /// Releases objects whose keys an owner has opened.
  func unlock(_ entries: [SpoolEntry]) {
    backlog.withLock { $0.unlock(entries) }
    startMore()
  }

  /// Releases series whose move has ended.
  func endSeries(_ uids: Set<String>) {
    backlog.withLock { $0.endSeries(uids) }
    startMore()
  }

  /// Releases each series after a pause without a new object. Nothing in DICOM marks the end of a
  /// series, and some senders open an association for each object.
  private func watchSeries() async throws {
    var isNeeded = true
    while isNeeded {
      try await Runtime.clock.sleep(for: context.seriesPause / 4)
      isNeeded = backlog.withLock { backlog in
        let isNeeded = backlog.endSeries(quietSince: .now - context.seriesPause)
        isWatching.withLock { $0 = isNeeded }
        return isNeeded
      }
      startMore()
    }
  }

  func retry(_ numbers: [UInt64]) -> Int {
    defer { startMore() }
    return backlog.withLock { backlog in
      let entries = backlog.takeRefused(Set(numbers))
      var count = 0
      for var entry in entries {
        let needNumbers = [Self.outdated, SpoolEntry.lockedRefusal, SpoolEntry.namelessRefusal]
        if !numbers.isEmpty || !needNumbers.contains(entry.refusal ?? "") {
          entry.refusal = nil
          count += 1
        }
        backlog.add(entry)
      }
      return count
    }
  }

  /// Deletes refused or waiting objects; all refused ones if no number is given.
  func discard(_ numbers: [UInt64], areErased: Bool = false) async throws -> Int {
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
      let others = tasks.withLock {
        $0.filter { running[$0.key] == nil && ended.values.contains($0.value) }
      }
      for number in [ended.keys, others.keys].joined() { forget(number) }
      // The others were in one stream with a discarded object.
      backlog.putBack(backlog.running.filter { others[$0.number] != nil })
      return backlog.takePending { ended[$0] != nil } + backlog.takeRefused(chosen)
    }
    defer { startMore() }
    do {
      try await blocking { [context, entries] in
        if areErased {
          context.unkept.forget(entries)
        } else {
          // A full disk must not prevent a discard, which frees it.
          try? context.unkept.record(entries, [:])
        }
        try context.spool.remove(entries)
      }
    } catch {
      add(entries.map { ($0, $0.series) })
      throw error
    }
    return entries.count
  }

  func report(into status: inout GatewayStatusReply) {
    let (refused, pending) = backlog.withLock {
      status.waitingObjects = UInt64($0.count)
      status.oldestWaitingSeconds = $0.oldestSeconds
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
    status.problems += damaged.withLock { $0 }.filter { $0.entry.age < .days(7) }.map(
      \.problem)
    status.problems += problems.withLock { Set($0.values) }.sorted().map { "storing: \($0)" }
  }

  private func startMore() {
    backlog.withLock { backlog in
      while case let batch = backlog.next(), !batch.isEmpty {
        // The task fails only if it is cancelled, and then the objects stay in the spool.
        let task = context.spawn { try? await self.forward(batch) }
        tasks.withLock { for entry in batch { $0[entry.number] = task } }
      }
    }
  }

  private func forget(_ number: UInt64) {
    tasks.withLock { $0[number] = nil }
    problems.withLock { $0[number] = nil }
  }

  private func forward(_ batch: [SpoolEntry]) async throws {
    var delivery = Delivery(batch)
    var stored = context.counters.withLock { $0.stored }
    var failedStreams = 0
    while case let entries = delivery.next, !entries.isEmpty {
      let (replies, streamError) = await send(entries)
      try Task.checkCancellation()
      let storedBefore = exchange(&stored, with: context.counters.withLock { $0.stored })
      var finished: [SpoolEntry] = []
      for entry in entries {
        let reply = replies[entry.number]
        if let reply, reply.failure == nil {
          note(reply, for: entry)
          finished.append(entry)
        } else if let error = reply?.failure?.error ?? streamError {
          let suspects = reply == nil ? entries.count - replies.count : 1
          if delivery.refuses(
            entry, after: error, suspects: suspects, siteWorks: stored > storedBefore)
          {
            finished.append(refusing(entry, because: error))
          } else {
            logFailure(error, entry)
          }
        }
      }
      delivery.finish(finished)
      if !finished.isEmpty { try await finish(finished, replies) }
      guard finished.count < entries.count else { continue }
      failedStreams += 1
      try await Runtime.clock.sleep(for: context.backoff.delay(afterFailures: failedStreams))
    }
  }

  /// Sends the objects in one stream. Returns the answers by the numbers of their objects, and why
  /// the others have none.
  private func send(_ entries: [SpoolEntry]) async -> ([UInt64: StoreReply], RPCError?) {
    let replies = Locked<[UInt64: StoreReply]>([:])
    var streamError: RPCError?
    do {
      try await context.site.store(entries, of: context.spool) { entry, reply in
        replies.withLock { $0[entry.number] = reply }
      }
    } catch let error as DiskError {
      streamError = RPCError(.internalError, "\(error)")
    } catch {
      streamError = RPCError(answering: error)
    }
    return (replies.withLock { $0 }, streamError)
  }

  private func refusing(_ entry: SpoolEntry, because error: RPCError) -> SpoolEntry {
    context.warn(
      "object refused; it stays in the spool, see 'sfmedir admin pacs status'",
      ["object": "\(entry.number)", "title": "\(entry.title)", "reason": "\(error)"])
    var entry = entry
    entry.refusal = String("\(error)".prefix(300))
    return entry
  }

  private func note(_ reply: StoreReply, for entry: SpoolEntry) {
    guard reply.verdict.isKept else { return context.unkept.count(entry, droppedBy: reply) }
    context.counters.withLock { $0.stored += 1 }
    guard let damage = reply.metadata?.damage, !damage.isEmpty else {
      return damaged.withLock { $0.removeAll { $0.entry.instance == entry.instance } }
    }
    let file = reply.fileID.hex
    context.warn(
      "damaged object stored; it gets no commitment",
      ["file": "\(file)", "title": "\(entry.title)", "reason": "\(damage)"])
    let problem =
      "file \(file.prefix(12)) from \(entry.title) is damaged (\(damage)); send it again"
    damaged.withLock {
      $0 = $0.filter { $0.entry.instance != entry.instance }.suffix(19) + [(entry, problem)]
    }
  }

  private func finish(_ entries: [SpoolEntry], _ replies: [UInt64: StoreReply]) async throws {
    try await context.backoff.run {
      try await blocking {
        try self.context.unkept.record(entries.filter { $0.refusal == nil }, replies)
        try self.markOutdated(by: entries.filter { replies[$0.number]?.fileID.isEmpty == false })
        try self.record(entries)
      }
    } shouldRetry: {
      logFailure($0, entries[0])
      return true
    }
    backlog.withLock { backlog in
      for entry in entries {
        forget(entry.number)
        backlog.finish(entry)
      }
    }
    startMore()
  }

  /// Marks the refused objects that have arrived before these stored ones. Blocks on the disk.
  private func markOutdated(by stored: [SpoolEntry]) throws {
    for entry in stored {
      for var older in backlog.withLock({ $0.refused[entry.instance] ?? [] })
      where older.number < entry.number && older.refusal != Self.outdated {
        try context.spool.refuse(older, because: Self.outdated)
        older.refusal = Self.outdated
        // No call takes a refused object while another copy of its instance is pending.
        backlog.withLock { backlog in
          backlog.forget(refused: older)
          backlog.add(older)
        }
      }
    }
  }

  /// Writes the outcome to the spool. Blocks on the disk.
  private func record(_ entries: [SpoolEntry]) throws {
    for entry in entries {
      // A refused copy with other bytes may be the only good one.
      for older in backlog.withLock({ $0.refused[entry.instance] ?? [] })
      where (try? context.spool.open(older).isCopy(of: context.spool.open(entry))) == true {
        try context.spool.remove([older])
        backlog.withLock { $0.forget(refused: older) }
      }
      if let reason = entry.refusal { try context.spool.refuse(entry, because: reason) }
    }
    let stored = entries.filter { $0.refusal == nil }
    if !stored.isEmpty { try context.spool.remove(stored) }
  }

  private func logFailure(_ error: any Error, _ entry: SpoolEntry) {
    let text = "\(error)"
    // All objects of a stream may fail for one reason, which is logged once.
    let isNew = problems.withLock { problems in
      defer { problems[entry.number] = text }
      return problems[entry.number] == nil && !problems.values.contains(text)
    }
    guard isNew else { return }
    context.warn(
      "object not stored; retrying", ["object": "\(entry.number)", "reason": "\(error)"])
  }
}
