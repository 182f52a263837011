import CSystem
import Glibc

/// Runs `body` on a thread outside Swift's pool and the event loops, and returns its result. Use it
/// for work that waits for a disk, a database, a process or a library's network call, or that
/// computes for seconds.
///
/// Cancellation does not interrupt `body`. At most 128 such calls of a node run at once, so a
/// caller that waits for another machine must limit the number of its own calls.
public func blocking<Value: Sendable, Failure: Error>(
  _ body: @escaping @Sendable () throws(Failure) -> Value
) async throws(Failure) -> Value {
  try await Runtime.current.sharedQueue.run(body)
}

/// Runs blocking jobs in the order of their arrival, at most `width` at a time.
///
/// A queue borrows its threads from the runtime while it has jobs, so it needs no shutdown and
/// loses no job. A queue of width 1 can be the executor of an actor that owns a file or a database.
public final class BlockingQueue: SerialExecutor, TaskExecutor {
  /// Work that may block its thread.
  public typealias Job = @Sendable () -> Void

  private struct State {
    var waiting: ArraySlice<Job> = []
    /// The number of threads that run this queue's jobs. Invariant: at most `width`, and at least 1
    /// while jobs wait.
    var running = 0
  }

  private let width: Int
  private let threads: any Threads
  private let state = Locked(State())

  /// The queue whose ``host(isolation:_:)`` the task is in, for ``assertMayBlock(_:)``.
  @TaskLocal fileprivate static var hosting: BlockingQueue?

  public convenience init(width: Int = 1) {
    self.init(width: width, threads: Runtime.current.threads)
  }

  init(width: Int, threads: any Threads) {
    precondition(width > 0, "a queue of width \(width)")
    self.width = width
    self.threads = threads
  }

  /// Returns a queue for the main code of a program, which may block: a command of the command
  /// line, or the start and the stop of a daemon. The queue has one thread more than there are
  /// processors, so child tasks can use all processors while one task waits.
  public static func forProgram() -> BlockingQueue {
    BlockingQueue(width: max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))) + 1)
  }

  /// Adds a job to the queue without waiting for it. The job runs with the caller's ``Runtime``.
  public func submit(_ job: @escaping Job) {
    let runtime = Runtime.current
    add { runtime.run(job) }
  }

  /// Adds a job to the queue after a delay. The timer has its own thread, so it is not late when
  /// Swift's thread pool is busy.
  public func submit(after delay: Duration, _ job: @escaping Job) {
    let runtime = Runtime.current
    threads.schedule(after: delay) { self.add { runtime.run(job) } }
  }

  /// Runs `body` on the queue and returns its result. Cancellation does not interrupt it.
  public func run<Value: Sendable, Failure: Error>(
    _ body: @escaping @Sendable () throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    // The result passes through a lock, because the thread sanitizer does not know that resuming a
    // continuation happens before its task continues.
    let outcome = Locked<Result<Value, Failure>?>(nil)
    // The job releases `body`, and the files and locks that it holds, before the caller continues.
    let work = Locked<(@Sendable () -> Result<Value, Failure>)?>({ Result(catching: body) })
    await withCheckedContinuation { continuation in
      submit {
        do {
          let result = work.withLock { $0.take() }?()
          outcome.withLock { $0 = result }
        }
        continuation.resume()
      }
    }
    return try outcome.withLock { $0.take()! }.get()
  }

  /// Runs asynchronous code on the queue's threads, so that it may block between its awaits, as a
  /// command or the start of a daemon does. Its child tasks run there too; a new `Task` does not.
  public func host<Value>(
    isolation: isolated (any Actor)? = #isolation, _ body: () async throws -> Value
  ) async rethrows -> Value {
    #if DEBUG
      try await Self.$hosting.withValue(self) {
        try await withTaskExecutorPreference(self, isolation: isolation, operation: body)
      }
    #else
      try await withTaskExecutorPreference(self, isolation: isolation, operation: body)
    #endif
  }

  public func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    add { [self] in
      guard width == 1 else { return job.runSynchronously(on: asUnownedTaskExecutor()) }
      job.runSynchronously(
        isolatedTo: asUnownedSerialExecutor(), taskExecutor: asUnownedTaskExecutor())
    }
  }

  public func asUnownedSerialExecutor() -> UnownedSerialExecutor {
    precondition(width == 1, "a queue of width \(width) cannot isolate an actor")
    return UnownedSerialExecutor(ordinary: self)
  }

  public func asUnownedTaskExecutor() -> UnownedTaskExecutor { UnownedTaskExecutor(ordinary: self) }

  private func add(_ job: @escaping Job) {
    let needsThread = state.withLock { state in
      state.waiting.append(job)
      guard state.running < width else { return false }
      state.running += 1
      return true
    }
    if needsThread { threads.run { while let job = self.next() { job() } } }
  }

  private func next() -> Job? {
    state.withLock { state in
      assert(
        state.running >= 1 && state.running <= width,
        "\(state.running) threads run a queue of width \(width)")
      guard let job = state.waiting.first else {
        state.running -= 1
        return nil
      }
      // A slice keeps the elements that it has dropped.
      state.waiting[state.waiting.startIndex] = {}
      state.waiting.removeFirst()
      return job
    }
  }
}

/// Traps in a debug build if a task on Swift's pool or on an event loop is about to block.
///
/// - Parameter what: the operation, for the message.
public func assertMayBlock(_ what: @autoclosure () -> String) {
  #if DEBUG
    guard sfm_thread_may_block() == 0 else { return }
    let isAllowed = withUnsafeCurrentTask { task in
      guard let task else { return true }
      // After a call of a busy actor, Swift may continue a hosted task on that actor's thread.
      guard let queue = BlockingQueue.hosting else { return false }
      return task.unownedTaskExecutor == queue.asUnownedTaskExecutor()
    }
    guard !isAllowed else { return }
    sfm_trap("\(what()) blocks Swift's pool or an event loop; put it into `blocking { }`")
  #endif
}

/// Runs `body` with the check of ``assertMayBlock(_:)`` switched off. Use it for calls that look
/// blocking but never wait for a device, such as reads of `/proc`. Each use must say why.
public func withoutWaiting<Value>(_ body: () throws -> Value) rethrows -> Value {
  let before = sfm_thread_set_may_block(1)
  defer { sfm_thread_set_may_block(before) }
  return try body()
}
