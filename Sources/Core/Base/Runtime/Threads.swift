import CSystem

/// Provides the threads of each ``BlockingQueue``. Daemons use the machine's threads, and
/// simulations a scheduler.
public protocol Threads: Sendable {
  /// Starts a job that may block, without waiting for other jobs.
  func run(_ job: @escaping @Sendable () -> Void)
  /// Calls an action after a delay. The action must not block.
  func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void)
}

/// A pool of the machine's threads, on which each ``BlockingQueue`` runs its jobs. A new thread
/// starts if none is idle, so only the queues' limits on parallel jobs bound the number of threads.
///
/// Idle threads never end, because the kernel kills a sandboxed child process when the thread that
/// has started it ends.
public final class SystemThreads: Threads {
  private typealias Job = @Sendable () -> Void
  /// Where an idle thread waits for its next job.
  private typealias Mailbox = Monitor<Job?>

  private struct State {
    /// The idle threads. The one that was used last gets the next job, because its caches are warm.
    var idle: [Mailbox] = []
    /// Jobs for which the system refused a thread. They wait for another job's end.
    var refused: [Job] = []
    var count = 0
  }

  public static let shared = SystemThreads()
  private static let timers = TimerThread()
  private let state = Locked(State())

  public func run(_ job: @escaping @Sendable () -> Void) {
    let mailbox = state.withLock { state -> Mailbox? in
      if let idle = state.idle.popLast() { return idle }
      let mailbox = Mailbox(nil)
      let failure = startDetachedThread { self.serve(mailbox) }
      guard failure == 0 else {
        precondition(state.count > 0, "cannot start any thread: error \(failure)")
        state.refused.append(job)
        return nil
      }
      state.count += 1
      return mailbox
    }
    mailbox?.withLockSignalling { $0 = job }
  }

  public func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) {
    Self.timers.add(action, at: SystemClock().monotonicNanoseconds() + delay.wholeNanoseconds)
  }

  private func serve(_ mailbox: Mailbox) {
    sfm_thread_name("blocking")
    sfm_thread_set_may_block(1)
    while true {
      mailbox.wait { $0.take() }()
      while let job = refusedJob(orRestIn: mailbox) { job() }
    }
  }

  private func refusedJob(orRestIn mailbox: Mailbox) -> Job? {
    state.withLock { state in
      guard state.refused.isEmpty else { return state.refused.removeFirst() }
      state.idle.append(mailbox)
      return nil
    }
  }
}

/// Calls actions at times of the monotonic clock. A daemon has only a few at a time.
private final class TimerThread: Sendable {
  /// The pending timers. The earliest is the last element.
  private let timers = Monitor<[(due: UInt64, action: @Sendable () -> Void)]>([])

  init() {
    let failure = startDetachedThread { self.run() }
    precondition(failure == 0, "no thread for timers: error \(failure)")
  }

  func add(_ action: @escaping @Sendable () -> Void, at due: UInt64) {
    let isEarliest = timers.withLock { timers in
      let place = timers.firstIndex { $0.due <= due } ?? timers.count
      timers.insert((due, action), at: place)
      return place == timers.count - 1
    }
    if isEarliest { timers.signal() }
  }

  private func run() {
    sfm_thread_name("timers")
    while true {
      let due = timers.wait { $0.last?.due }
      let hasEarlier = timers.wait(untilNanoseconds: due) { $0.last?.due == due ? nil : true }
      if hasEarlier == nil { timers.withLock { $0.removeLast() }.action() }
    }
  }
}
