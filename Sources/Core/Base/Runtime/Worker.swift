import Logging

/// The name and the schedule of a daemon's background job. ``Workers`` runs the job's steps.
public struct Worker: Sendable {
  /// The result of a worker's step, which says when the next step must run.
  public enum Next: Sendable {
    /// The next step runs after the worker's interval.
    case idle
    /// The next step runs at once.
    case busy
    case after(Duration)
    /// The worker has finished, and no further step runs.
    case done
  }

  /// The state of a daemon's background job, as operators see it: whether it is busy, its numbers
  /// of steps and failures, and its last error.
  public struct Status: Sendable, Equatable {
    public let name: String
    /// Whether a step of the worker is running.
    public var isBusy = false
    /// The number of the worker's steps that have ended, including the failed ones.
    public var steps: UInt64 = 0
    public var failures: UInt64 = 0
    /// The error of the worker's last step; empty if that step succeeded.
    public var problem = ""
    /// The time of the first of the worker's consecutive failures, in milliseconds since 1970; 0 if
    /// the last step succeeded.
    public var failingSinceMilliseconds: UInt64 = 0
  }

  let name: String
  let interval: Duration
  let delay: Duration
  let wakeup: Wakeup?
  let backoff: Backoff
  let priority: TaskPriority?
  let severity: Logger.Level
  let isLight: Bool

  /// Describes a background job that repeats a function, its step, with pauses of `interval`.
  ///
  /// - Parameters:
  ///   - name: unique in the daemon. Logs, metrics and `sfmedir status` show it.
  ///   - delay: the pause before the first step.
  ///   - wakeup: a signal that ends a pause early, or nil for none.
  ///   - backoff: the pauses after failures. With nil, they begin at 1 s, or at `interval` if that
  ///     is shorter. They double up to a maximum, which is `interval` clamped to 5 to 30 s.
  ///   - priority: the priority of the job's task, or nil to inherit it.
  ///   - severity: the level at which failures are logged.
  ///   - isLight: whether the steps compute for only milliseconds between their waits. Such workers
  ///     share one thread, so that an idle daemon wakes few.
  public init(
    _ name: String, every interval: Duration, after delay: Duration = .zero,
    wakeOn wakeup: Wakeup? = nil, backoff: Backoff? = nil, priority: TaskPriority? = nil,
    severity: Logger.Level = .warning, isLight: Bool = false
  ) {
    self.name = name
    self.interval = interval
    self.delay = delay
    self.wakeup = wakeup
    self.priority = priority
    self.severity = severity
    self.isLight = isLight
    let longest = min(max(interval, .seconds(5)), .seconds(30))
    self.backoff = backoff ?? Backoff(first: min(interval, .seconds(1)), longest: longest)
  }
}

/// Runs the background jobs of a daemon, with its clock and its log.
///
/// A step that throws is retried with backoff. Each new error is logged once.
public final class Workers: Sendable {
  public let clock: any Clock
  public let logger: Logger
  /// The status of each running worker, by name. All groups of a daemon share this table.
  private let board: Locked<[String: Worker.Status]>
  private let tasks = Locked<[Task<Void, Never>]>([])
  private let lightExecutor: (any TaskExecutor)?

  /// Creates the workers of a daemon.
  ///
  /// - Parameter lightExecutor: runs the light workers. With nil they run like the others.
  public convenience init(
    clock: any Clock = Runtime.clock, logger: Logger, lightExecutor: (any TaskExecutor)? = nil
  ) {
    self.init(clock, logger, Locked([:]), lightExecutor)
  }

  private init(
    _ clock: any Clock, _ logger: Logger, _ board: Locked<[String: Worker.Status]>,
    _ lightExecutor: (any TaskExecutor)?
  ) {
    self.lightExecutor = lightExecutor
    self.clock = clock
    self.logger = logger
    self.board = board
  }

  /// Returns a new group of workers, which shares the clock, the log and ``statuses`` with this
  /// one, but needs its own ``stop()``.
  public func group() -> Workers { Workers(clock, logger, board, lightExecutor) }

  /// The status of each running worker of the daemon, in all groups, sorted by name.
  public var statuses: [Worker.Status] {
    board.withLock { $0.values }.sorted { $0.name < $1.name }
  }

  /// Starts a background job that calls `step` repeatedly, on the schedule of `worker`, until
  /// `step` returns `.done` or ``stop()`` is called. The calls never overlap.
  public func start(_ worker: Worker, _ step: sending @escaping () async throws -> Worker.Next) {
    board.withLock { $0[worker.name] = Worker.Status(name: worker.name, isBusy: true) }
    let executor = worker.isLight ? lightExecutor : nil
    let task = Task(executorPreference: executor, priority: worker.priority) { [self] in
      await run(worker, step)
      board.withLock { $0[worker.name] = nil }
    }
    tasks.withLock { $0.append(task) }
  }

  /// Cancels the workers of this group and waits for them. Others can be started afterwards.
  public func stop() async {
    // A step may start further workers until it has ended.
    while case let running = tasks.withLock({ exchange(&$0, with: []) }), !running.isEmpty {
      for task in running { task.cancel() }
      for task in running { await task.value }
    }
  }

  private func run(_ worker: Worker, _ step: () async throws -> Worker.Next) async {
    var pause = worker.delay
    var failures = 0
    while true {
      board.withLock { $0[worker.name]?.isBusy = false }
      if pause > .zero, let wakeup = worker.wakeup {
        await wakeup.wait(atMost: pause, on: clock)
      } else if pause > .zero {
        try? await clock.sleep(for: pause)
      }
      if Task.isCancelled { return }
      board.withLock { $0[worker.name]?.isBusy = true }
      do {
        let next = try await step()
        failures = 0
        record(nil, of: worker)
        switch next {
        case .idle: pause = coalesced(worker.interval)
        case .busy: pause = .zero
        case .after(let duration): pause = duration
        case .done: return
        }
      } catch {
        if Task.isCancelled { return }
        failures += 1
        record("\(error)", of: worker)
        pause = worker.backoff.delay(afterFailures: failures)
      }
    }
  }

  /// Shortens the pauses of frequent workers, so that they end together and share one wake-up.
  private func coalesced(_ interval: Duration) -> Duration {
    guard (Duration.milliseconds(500) ... .seconds(5)).contains(interval) else { return interval }
    let grid = min(interval, .seconds(1)).wholeNanoseconds
    return interval - .nanoseconds(clock.monotonicNanoseconds() % grid)
  }

  private func record(_ problem: String?, of worker: Worker) {
    let now = clock.wallMilliseconds()
    let before = board.withLock { board in
      var status = board[worker.name] ?? Worker.Status(name: worker.name)
      defer { board[worker.name] = status }
      status.steps += 1
      if problem == nil {
        status.failingSinceMilliseconds = 0
      } else {
        status.failures += 1
        if status.problem.isEmpty { status.failingSinceMilliseconds = now }
      }
      return exchange(&status.problem, with: problem ?? "")
    }
    if let problem, problem != before {
      logger.log(
        level: worker.severity, "background job failed; it will be retried",
        metadata: ["job": "\(worker.name)", "reason": "\(problem)"])
    } else if problem == nil, !before.isEmpty {
      logger.notice("background job works again", metadata: ["job": "\(worker.name)"])
    }
  }
}
