import Base
import Messages

/// Orders, writes and flushes the entries of many threads.
///
/// While the disk is fast, the caller's thread writes a small entry into the page cache, which
/// saves two thread switches. All other work runs on two queues. No thread waits for another's I/O.
final class AuditJournal: Sendable {
  enum Durability { case written, flushed }

  struct Status {
    var entries: UInt64 = 0
    var lostEntries: UInt64 = 0
    /// The end of the flushed entries. Readers stop here, so that they never see an entry that a
    /// power failure could undo.
    var flushed = JournalPosition()
    /// Why entries cannot be recorded now.
    var problem: String?
  }

  private struct Waiter {
    let deadline: Instant
    let continuation: CheckedContinuation<Bool, Never>
  }

  private struct Pending {
    let entry: AuditEntry
    var durability = Durability.written
    var waiter: UInt64?
  }

  private struct State {
    var status = Status()
    /// The writer, or nil while a thread uses it and after ``close()``.
    var writer: AuditWriter?
    var isClosed = false
    var pending: ArraySlice<Pending> = []
    var pendingBytes = 0
    var reportedLosses: UInt64 = 0
    /// Whether the last write has failed. If so, only ``maintain()`` tries again.
    var lastWriteFailed = false
    var waiters: [UInt64: Waiter] = [:]
    var waiterCount: UInt64 = 0
    /// The file and the end of the entries that await a flush. If not nil, a flush is scheduled.
    var unflushed: (file: any DiskFile, end: JournalPosition)?
    var flushWaiters: [UInt64] = []
    var flushBegan: Instant?
    var slowUntil: Instant?

    mutating func prepend(_ item: Pending) {
      pending.insert(item, at: pending.startIndex)
      pendingBytes += item.entry.maximumBytes
    }
  }

  private static let flushDelay = Duration.milliseconds(100)
  private static let timeout = Duration.seconds(20)
  /// The duration above which a write or a flush counts as slow. Callers' threads then do not write
  /// for a while.
  private static let slowDuration = Duration.milliseconds(20)
  private static let maximumDirectBytes = 8 << 10
  private static let maximumPendingBytes = 64 << 20

  let folder: AuditFolder
  let alarms: AlarmBoard
  private let node: String
  private let clock: any Clock
  private let state: Locked<State>
  private let writing = BlockingQueue()
  private let flushing = BlockingQueue()

  /// Creates a journal without touching the disk. The first entry opens the folder.
  init(_ folder: AuditFolder, node: String, clock: any Clock, segmentBytes: Int = 8 << 20) {
    self.folder = folder
    self.node = node
    self.clock = clock
    alarms = AlarmBoard(folder, clock: clock)
    state = Locked(State(writer: AuditWriter(folder, segmentBytes: segmentBytes)))
  }

  var status: Status { state.withLock { $0.status } }

  /// Appends an entry, and waits until it is written or flushed. Returns false if the disk fails or
  /// is too slow. The entry then waits in memory, up to a limit. Cancellation does not end the
  /// wait.
  @discardableResult
  func append(_ entry: AuditEntry, _ durability: Durability) async -> Bool {
    let item = Pending(entry: stamped(entry), durability: durability)
    if durability == .written, let isWritten = writeDirectly(item) { return isWritten }
    return await withCheckedContinuation { continuation in
      if !enqueue(item, continuation) { continuation.resume(returning: false) }
      startWriting()
    }
  }

  /// Ends overdue waits and retries after a failure. Call it about once a second.
  func maintain() {
    let now = clock.now
    let overdue = state.withLock { state in
      let overdue = state.waiters.filter { $0.value.deadline < now }.keys
      if !overdue.isEmpty { state.status.problem = "the disk does not respond" }
      return Array(overdue)
    }
    resume(overdue, false)
    startWriting(isRetry: true)
  }

  /// Releases the folder. Entries that are still in memory are lost.
  func close() {
    let waiters = state.withLock { state in
      state.isClosed = true
      state.writer.take()?.close()
      return Array(state.waiters.keys)
    }
    resume(waiters, false)
  }

  private func stamped(_ entry: AuditEntry) -> AuditEntry {
    if entry.alarm, JournalEvent(rawValue: entry.action)?.staysOpen == true {
      alarms.raise(entry.action, detail: entry.detail)
    }
    var entry = entry
    entry.node = node
    entry.timeMilliseconds = clock.wallMilliseconds()
    return entry
  }

  /// Writes an entry on the caller's thread, and returns whether that succeeded. Returns nil if the
  /// entry must go through the queue.
  private func writeDirectly(_ item: Pending) -> Bool? {
    guard item.entry.maximumBytes <= Self.maximumDirectBytes else { return nil }
    let now = clock.now
    let writer = state.withLock { state -> AuditWriter? in
      guard state.pending.isEmpty, state.status.problem == nil, state.writer?.hasRoom == true,
        now >= (state.slowUntil ?? now),
        now < (state.flushBegan ?? now) + Self.slowDuration
      else { return nil }
      return state.writer.take()
    }
    guard let writer else { return nil }
    defer { giveBack(writer) }
    // The conditions above have shown that the page cache takes the entry at once.
    return withoutWaiting { write(item, writer) }
  }

  /// Queues an entry for the writer. Returns whether the continuation will be resumed.
  private func enqueue(_ item: Pending, _ continuation: CheckedContinuation<Bool, Never>) -> Bool {
    let deadline = clock.now + Self.timeout
    return state.withLock { state in
      // While the disk works, callers wait for their entries, and that bounds the queue.
      let works = state.status.problem == nil
      guard !state.isClosed, works || state.pendingBytes < Self.maximumPendingBytes else {
        state.status.lostEntries += 1
        return false
      }
      var item = item
      if works {
        state.waiterCount += 1
        item.waiter = state.waiterCount
        state.waiters[state.waiterCount] = Waiter(
          deadline: deadline, continuation: continuation)
      }
      state.pending.append(item)
      state.pendingBytes += item.entry.maximumBytes
      return works
    }
  }

  private func giveBack(_ writer: AuditWriter) {
    state.withLock { if $0.isClosed { writer.close() } else { $0.writer = writer } }
    startWriting()
  }

  private func startWriting(isRetry: Bool = false) {
    let writer = state.withLock { state in
      state.pending.isEmpty || (state.lastWriteFailed && !isRetry) ? nil : state.writer.take()
    }
    guard let writer else { return }
    writing.submit { [self] in
      defer { giveBack(writer) }
      do throws(DiskError) {
        for note in try writer.open() {
          state.withLock { $0.prepend(Pending(entry: stamped(note))) }
        }
      } catch { return fail(error, retrying: nil) }
      while let item = nextPending(), write(item, writer) {}
    }
  }

  private func nextPending() -> Pending? {
    state.withLock { state in
      if state.isClosed { return nil }
      if let item = state.pending.popFirst() {
        state.pendingBytes -= item.entry.maximumBytes
        return item
      }
      state.pending = []
      let count = state.status.lostEntries - state.reportedLosses
      state.reportedLosses += count
      return count == 0 ? nil : Pending(entry: stamped(AuditEntry(.lost, "\(count) entries")))
    }
  }

  private func write(_ item: Pending, _ writer: AuditWriter) -> Bool {
    let began = clock.now
    do { try writer.append(item.entry) } catch {
      fail(error, retrying: item)
      return false
    }
    let now = clock.now
    let delay = state.withLock { state -> Duration? in
      state.status.entries += 1
      state.lastWriteFailed = false
      let taken = began.duration(to: now)
      if taken > Self.slowDuration { state.slowUntil = now + taken * 20 }
      let isScheduled = state.unflushed != nil
      state.unflushed = writer.file.map { ($0, writer.end) }
      guard item.durability == .flushed, let waiter = item.waiter else {
        return isScheduled ? nil : Self.flushDelay
      }
      state.flushWaiters.append(waiter)
      return state.flushWaiters.count == 1 ? Duration.zero : nil
    }
    if delay == Duration.zero {
      flushing.submit { self.flush() }
    } else if let delay {
      flushing.submit(after: delay) { self.flush() }
    }
    if item.durability == .written, let waiter = item.waiter { resume([waiter], true) }
    return true
  }

  private func fail(_ error: DiskError, retrying item: Pending?) {
    let waiters = state.withLock { state in
      if let item { state.prepend(item) }
      state.lastWriteFailed = true
      state.status.problem = "\(error)"
      return Array(state.waiters.keys)
    }
    resume(waiters, false)
  }

  /// Group commit: one flush serves all entries that were written before it began.
  private func flush() {
    let (unflushed, waiters) = state.withLock { state in
      defer { state.flushWaiters = [] }
      if state.unflushed != nil { state.flushBegan = clock.now }
      return (state.unflushed.take(), state.flushWaiters)
    }
    guard let unflushed else { return }
    defer { state.withLock { $0.flushBegan = nil } }
    do { try unflushed.file.synchronizeData() } catch {
      let note = stamped(AuditEntry(.lost, "recent entries may be damaged: \(error)"))
      state.withLock { state in
        state.pending.append(Pending(entry: note))
        state.pendingBytes += note.maximumBytes
      }
      return fail(error, retrying: nil)
    }
    state.withLock { state in
      state.status.flushed = unflushed.end
      if !state.lastWriteFailed { state.status.problem = nil }
    }
    resume(waiters, true)
  }

  private func resume(_ numbers: [UInt64], _ result: Bool) {
    let waiters = state.withLock { state in
      numbers.compactMap { state.waiters.removeValue(forKey: $0) }
    }
    for waiter in waiters { waiter.continuation.resume(returning: result) }
  }
}
