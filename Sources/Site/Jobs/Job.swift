import Base

/// One kind of pending work of a daemon: how to find it, which events bring more, and how to do one
/// batch. A ``JobQueue`` runs it.
///
/// The queue keeps items only in memory. So a search must find them again after a restart, unless
/// the job may lose them. Doing an item twice must do no harm.
public struct Job<Item: Hashable & Sendable>: Sendable {
  /// The name in `sfmedir status`, in logs and in metrics. It is unique in the daemon.
  public let name: String
  /// The items that wait.
  public let backlog: JobBacklog<Item>
  let priority: JobPriority
  let batchSize: Int
  let retries: JobRetries
  let yielding: JobYielding?
  let search: JobSearch<Item>?
  let run: @Sendable (JobBatch<Item>) async throws -> Void

  /// Describes a job that works on items.
  ///
  /// - Parameters:
  ///   - search: finds the items that no event has brought, or nil if there are none.
  ///   - run: does one batch. If it throws, the halves of the batch are tried, down to the single
  ///     item that fails.
  public init(
    _ name: String, priority: JobPriority = .normal, backlog: JobBacklog<Item> = JobBacklog(),
    batchSize: Int = 1, retries: JobRetries = JobRetries(), yielding: JobYielding? = nil,
    search: JobSearch<Item>? = nil,
    run: @escaping @Sendable (JobBatch<Item>) async throws -> Void
  ) {
    precondition(batchSize > 0, "the job \(name) has the batch size \(batchSize)")
    self.name = name
    self.priority = priority
    self.backlog = backlog
    self.batchSize = batchSize
    self.retries = retries
    self.yielding = yielding
    self.search = search
    self.run = run
  }

  /// Lets each event add the items that `items` returns for it.
  public func woken<Event>(
    by events: JobEvents<Event>, _ items: @escaping @Sendable (Event) -> [Item]
  ) -> Job {
    events.observe { [backlog] in backlog.add(items($0)) }
    return self
  }

  /// Lets each event for which `matters` returns true begin a search, or a step of a job without
  /// items.
  public func searching<Event>(
    after events: JobEvents<Event>, if matters: @escaping @Sendable (Event) -> Bool = { _ in true }
  ) -> Job {
    events.observe { [backlog] in if matters($0) { backlog.searchSoon() } }
    return self
  }
}

extension Job where Item == Never {
  /// Describes a job that has no items, because it keeps its own position or does all in one step.
  /// ``JobBacklog/searchSoon()`` ends its pause.
  ///
  /// - Parameters:
  ///   - pause: the time from a step that does not go on to the next one.
  ///   - delay: the time before the first step.
  public init(
    _ name: String, priority: JobPriority = .normal, backlog: JobBacklog<Never> = JobBacklog(),
    scope: JobScope = .daemon, every pause: Duration, after delay: Duration = .zero,
    step: @escaping @Sendable () async throws -> JobStep
  ) {
    self.init(
      name, priority: priority, backlog: backlog, scope: scope, pauses: .every(pause), after: delay,
      step: step)
  }

  /// Describes a job without items whose pauses differ.
  public init(
    _ name: String, priority: JobPriority = .normal, backlog: JobBacklog<Never> = JobBacklog(),
    scope: JobScope = .daemon, pauses: JobPauses, after delay: Duration = .zero,
    step: @escaping @Sendable () async throws -> JobStep
  ) {
    let search = JobSearch<Never>(scope: scope, pauses: pauses, after: delay) { _ in
      let result = try await step()
      var page = JobPage<Never>([], next: result.goesOn ? [] : nil, remaining: result.waiting)
      page.done = result.done
      return page
    }
    self.init(name, priority: priority, backlog: backlog, search: search) { _ in }
  }
}

/// The result of one step of a job without items.
public struct JobStep: Sendable {
  let done: Int
  let waiting: Int
  let goesOn: Bool

  /// - Parameters:
  ///   - done: how much this step has done, in any unit.
  ///   - waiting: how much is left, in the same unit.
  ///   - goesOn: whether the next step must follow without a pause.
  public init(done: Int = 0, waiting: Int = 0, goesOn: Bool = false) {
    self.done = done
    self.waiting = waiting
    self.goesOn = goesOn
  }
}

/// The rank of a job. While a job of a higher rank works, a lower one waits and works in turns
/// of a second. No job waits for one of a lower rank.
public enum JobPriority: Sendable, Comparable {
  /// Work that may take days, such as a migration.
  case background
  case normal
  /// Work for which a person waits. It runs at the task priority of calls.
  case urgent
}

/// What happens to an item that fails.
public struct JobRetries: Sendable {
  let pauses: Backoff
  let attempts: Int
  let raisesAlert: Bool

  /// - Parameters:
  ///   - attempts: the number of failures in a row after which the item is tried only if an event,
  ///     a request or a search brings it again. It still counts as failing.
  ///   - raisesAlert: whether the job's worker counts as failing while an item fails.
  public init(
    pauses: Backoff = Backoff(first: .seconds(10), longest: .hours(1)), attempts: Int = .max,
    raisesAlert: Bool = false
  ) {
    self.pauses = pauses
    self.attempts = attempts
    self.raisesAlert = raisesAlert
  }
}

/// An activity of the daemon that goes before a job's batches, such as uploads.
public struct JobYielding: Sendable {
  let patience: Duration
  let isActive: @Sendable () -> Bool

  /// - Parameter patience: the time of uninterrupted activity after which the job runs beside it.
  public init(atMost patience: Duration, while isActive: @escaping @Sendable () -> Bool) {
    self.patience = patience
    self.isActive = isActive
  }
}

/// The events of a daemon that bring work, such as its commits.
///
/// It holds no job, only backlogs and observers. So a job may hold the object that posts.
public final class JobEvents<Event>: Sendable {
  private let observers = Locked<[@Sendable (Event) -> Void]>([])

  public init() {}

  /// Calls `observer` with each later event, after the earlier observers.
  public func observe(_ observer: @escaping @Sendable (Event) -> Void) {
    observers.withLock { $0.append(observer) }
  }

  public func post(_ event: Event) {
    for observer in observers.withLock({ $0 }) { observer(event) }
  }
}
