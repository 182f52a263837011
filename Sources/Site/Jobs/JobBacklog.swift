import Base
import SiteMessages

/// The items that wait for one job, and the job's progress.
///
/// It does not hold its job. So the code that brings work can hold it without a cycle.
public final class JobBacklog<Item: Hashable & Sendable>: Sendable {
  struct State {
    var items = PendingItems<Item>()
    var clock: any Clock = Runtime.clock
    /// Whether a search must begin as soon as the present one has ended.
    var wantsSearch = false
    /// Whether an item was dropped for lack of room since the last search began.
    var hasOverflowed = false
    /// Whether an item was left to a search since then, so that the next one must not be left out.
    var hasLeftItems = false
    /// The items that the search has announced besides its last page.
    var remaining = 0
    var done: UInt64 = 0
    /// The priorities of the batches and pages that are in work.
    var working: [JobPriority] = []
    var isElsewhere = false
    var itemProblem = ""
    var searchProblem = ""
    /// Why the job cannot work now through no fault of its own.
    var outage = ""
  }

  let state = Locked(State())
  let capacity: Int
  let takesRequests: Bool
  let wakeup = Wakeup()
  let requests = Wakeup()
  let attempts = Broadcast()
  private let settling: Duration

  /// - Parameters:
  ///   - settling: the time from the last ``add(_:)`` of an item until it is due. It is up to
  ///     half as long again, so that items which come one by one share batches.
  ///   - capacity: the most items. Further ones are left to a search.
  ///   - takesRequests: whether the job has a second worker for ``request(_:)``.
  public init(settling: Duration = .zero, capacity: Int = 100_000, takesRequests: Bool = false) {
    self.settling = settling
    self.capacity = capacity
    self.takesRequests = takesRequests
  }

  /// Adds items that have changed. An item that is in work is done again afterwards, and one that
  /// has failed does not wait for its retry.
  public func add(_ items: [Item]) {
    if items.isEmpty { return }
    let mustWake = state.withLock { state in
      let grid = max(1, settling.wholeNanoseconds / 2)
      let end = state.clock.monotonicNanoseconds() + settling.wholeNanoseconds
      let due = Instant(nanoseconds: (end + grid - 1) / grid * grid)
      // If items are settling already, the worker knows when to wake.
      let isFirst = state.items.firstDue(in: .added) == nil
      for item in items {
        if state.items.count < capacity || state.items.contains(item) {
          state.items.add(item, due: due)
        } else {
          state.hasOverflowed = true
        }
      }
      return isFirst
    }
    if mustWake { wakeup.signal() }
  }

  /// Has items done at once and one by one, beside the job's other batches. Returns those that will
  /// be tried, which omits the ones that pause after a failure.
  public func request(_ items: [Item]) -> [Item] {
    precondition(takesRequests, "the backlog was made without takesRequests")
    defer { requests.signal() }
    return state.withLock { state in
      let now = state.clock.now
      return items.filter { state.items.count < 2 * capacity && state.items.request($0, at: now) }
    }
  }

  /// Waits until these requested items have been tried, or the time is over. Returns the number of
  /// those that still wait.
  public func wait(for items: [Item], atMost duration: Duration) async -> Int {
    let end = Instant.now + duration
    while true {
      let seen = attempts.count
      let waiting = state.withLock { items.count(where: $0.items.isRequested) }
      guard waiting > 0, .now < end, !Task.isCancelled else { return waiting }
      await attempts.wait(after: seen, atMost: end - .now)
    }
  }

  /// Begins a search now, or after the one that is running.
  public func searchSoon() {
    state.withLock { $0.wantsSearch = true }
    wakeup.signal()
  }

  /// Starts a worker that begins a search after each signal, for code that knows no jobs.
  public func search(after signal: Wakeup, named name: String, on workers: Workers) {
    let rarely = Duration.hours(24)
    workers.start(Worker(name, every: rarely, after: rarely, wakeOn: signal, isLight: true)) {
      self.searchSoon()
      return .idle
    }
  }

  /// Whether the item needs an attempt that has not begun yet.
  public func awaitsAttempt(_ item: Item) -> Bool {
    state.withLock { $0.items.awaitsAttempt(item) }
  }

  /// How far the job has come in this daemon, without its name. The failing items and those in work
  /// count as waiting too.
  public var progress: JobStatus {
    state.withLock { state in
      let problems = [state.searchProblem, state.items.failing > 0 ? state.itemProblem : ""]
      return JobStatus(
        waiting: UInt64(state.items.count + state.remaining), done: state.done,
        failing: UInt64(state.items.failing), running: !state.working.isEmpty,
        problem: problems.first { !$0.isEmpty } ?? state.outage, elsewhere: state.isElsewhere)
    }
  }
}

/// The items that a job does together.
public final class JobBatch<Item: Hashable & Sendable>: Sendable {
  struct Result {
    var items: [Item]
    var errors: [Item: any Error] = [:]
    var skipped: Set<Item> = []
  }

  let result: Locked<Result>
  private let backlog: JobBacklog<Item>

  init(_ items: [Item], of backlog: JobBacklog<Item>) {
    result = Locked(Result(items: items))
    self.backlog = backlog
  }

  /// The items in the order of the backlog. Invariant: not empty.
  public var items: [Item] { result.withLock { $0.items } }

  /// Reports that one item has failed. The other items of the batch count as done.
  public func fail(_ item: Item, _ error: any Error) {
    result.withLock { $0.errors[item] = error }
  }

  /// Drops an item that is neither done nor to blame. The next search may find it again.
  public func skip(_ item: Item) { result.withLock { _ = $0.skipped.insert(item) } }

  /// Leaves the items for which `isKept` returns false to a later batch. The first one stays, so
  /// that the job advances.
  public func keep(where isKept: (Item) -> Bool) {
    let all = items
    let kept = all.prefix(1) + all.dropFirst().filter(isKept)
    result.withLock { $0.items = Array(kept) }
    let staying = Set(kept)
    backlog.state.withLock { $0.items.putBack(all.filter { !staying.contains($0) }) }
    backlog.requests.signal()
  }

  /// Returns how often in a row the item has failed before this attempt.
  public func failures(of item: Item) -> Int {
    backlog.state.withLock { $0.items.failures(of: item) }
  }
}
