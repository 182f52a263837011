import CSystem
import Glibc

/// Calls actions at times of the machine's monotonic clock.
package protocol Timers: AnyObject, Sendable {
  /// Starts a timer whose action must not block. Returns a function that cancels the timer, and
  /// that any thread may call.
  func startTimer(atNanoseconds due: UInt64, _ action: @escaping @Sendable () -> Void)
    -> @Sendable () -> Void
}

/// An executor with one thread and its own timers. Its tasks sleep without waking another thread.
package protocol TimedExecutor: Timers, TaskExecutor {}

/// The ``TimedExecutor`` of each thread that has one.
package enum ThreadExecutor {
  private static let key: pthread_key_t = {
    var key = pthread_key_t()
    let failure = pthread_key_create(&key, nil)
    precondition(failure == 0, "no key for the threads' executors: error \(failure)")
    return key
  }()

  private final class Box {
    let executor: any TimedExecutor
    init(_ executor: any TimedExecutor) { self.executor = executor }
  }

  /// Makes `executor` that of the calling thread while `body` runs.
  package static func serve(_ executor: any TimedExecutor, _ body: () -> Void) {
    let box = Box(executor)
    pthread_setspecific(key, Unmanaged.passUnretained(box).toOpaque())
    withExtendedLifetime(box, body)
    pthread_setspecific(key, nil)
  }

  /// The executor of the calling thread, or nil unless the calling task prefers that executor.
  static var ofTask: (any TimedExecutor)? {
    guard let box = pthread_getspecific(key) else { return nil }
    let executor = Unmanaged<Box>.fromOpaque(box).takeUnretainedValue().executor
    // An actor may run another task on this thread, and that task can outlive the executor.
    let isPreferred = withUnsafeCurrentTask {
      $0?.unownedTaskExecutor == executor.asUnownedTaskExecutor()
    }
    return isPreferred ? executor : nil
  }
}

/// One sleep of a task.
///
/// `Task.sleep` wakes a thread to start its timer and two to end it, even after a cancellation.
final class Sleep: Sendable {
  private struct State {
    var sleeper: UnsafeContinuation<Void, Never>?
    var cancelTimer: (@Sendable () -> Void)?
    var isOver = false
  }

  private let state = Locked(State())

  /// Returns at a time of the monotonic clock. Throws if the task is cancelled.
  static func until(nanoseconds due: UInt64) async throws {
    let sleep = Sleep()
    await withTaskCancellationHandler {
      await withUnsafeContinuation { sleep.begin($0, until: due) }
    } onCancel: {
      sleep.end()?()
    }
    try Task.checkCancellation()
  }

  private func begin(_ sleeper: UnsafeContinuation<Void, Never>, until due: UInt64) {
    let timers: any Timers = ThreadExecutor.ofTask ?? TimerThread.shared
    let cancel = timers.startTimer(atNanoseconds: due) { _ = self.end() }
    let isOver = state.withLock { state in
      if !state.isOver { state = State(sleeper: sleeper, cancelTimer: cancel) }
      return state.isOver
    }
    guard isOver else { return }
    cancel()
    sleeper.resume()
  }

  /// Resumes the task, and returns the function that cancels its timer.
  private func end() -> (@Sendable () -> Void)? {
    let before = state.withLock { exchange(&$0, with: State(isOver: true)) }
    before.sleeper?.resume()
    return before.cancelTimer
  }
}

/// The timers of all code that does not run on a ``TimedExecutor``.
final class TimerThread: Timers {
  private struct Timer {
    let due: UInt64
    let number: UInt64
    let action: @Sendable () -> Void
  }

  private struct State {
    /// Invariant: they are sorted by `due` and `number`, and the earliest is the last element.
    var timers: [Timer] = []
    var count: UInt64 = 0
    /// The time by which the thread looks at the timers without a signal.
    var looksAt = UInt64.max

    /// Returns the place of the first timer that is not later than this one.
    func place(of due: UInt64, _ number: UInt64) -> Int {
      var range = timers.indices
      while !range.isEmpty {
        let middle = range.lowerBound + range.count / 2
        let isLater = (timers[middle].due, timers[middle].number) > (due, number)
        range = isLater ? middle + 1..<range.upperBound : range.lowerBound..<middle
      }
      return range.lowerBound
    }
  }

  static let shared = TimerThread()
  /// How late a timer may be, so that workers with the same schedule do not each wake the thread.
  private static let slackNanoseconds: UInt64 = 100_000

  private let state = Monitor(State())

  private init() {
    let failure = startDetachedThread { self.run() }
    precondition(failure == 0, "no thread for timers: error \(failure)")
  }

  func startTimer(atNanoseconds due: UInt64, _ action: @escaping @Sendable () -> Void)
    -> @Sendable () -> Void
  {
    let (number, isEarly) = state.withLock { state in
      state.count += 1
      let timer = Timer(due: due, number: state.count, action: action)
      state.timers.insert(timer, at: state.place(of: due, timer.number))
      let isEarly = due + Self.slackNanoseconds < state.looksAt
      if isEarly { state.looksAt = due }
      return (timer.number, isEarly)
    }
    if isEarly { state.signal() }
    return { [state] in
      // The action is released outside the lock.
      _ = state.withLock { state -> Timer? in
        let place = state.place(of: due, number)
        let isPending = place < state.timers.count && state.timers[place].number == number
        return isPending ? state.timers.remove(at: place) : nil
      }
    }
  }

  private func run() {
    sfm_thread_name("timers")
    while true {
      while let timer = takeDue() { timer.action() }
      let due = state.wait { $0.looksAt == .max ? nil : $0.looksAt }
      _ = state.wait(untilNanoseconds: due) { $0.looksAt == due ? nil : true }
    }
  }

  private func takeDue() -> Timer? {
    let now = SystemClock().monotonicNanoseconds()
    return state.withLock { state in
      state.looksAt = state.timers.last?.due ?? .max
      return state.looksAt <= now ? state.timers.removeLast() : nil
    }
  }
}
