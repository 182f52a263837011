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
    let due = SystemClock().monotonicNanoseconds() + delay.wholeNanoseconds
    _ = TimerThread.shared.startTimer(atNanoseconds: due, action)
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
