/// A serial executor with a thread of its own, for an actor whose work may block on a file. Tasks
/// that mainly call this actor can run on it too.
public final class SerialThread: SerialExecutor, TaskExecutor {
  private struct State {
    var jobs: [UnownedJob] = []
    var isStopping = false
  }

  private let state = Monitor(State())

  public init() {
    // The thread retains this object until stop().
    let failure = startDetachedThread { self.run() }
    precondition(failure == 0, "the thread did not start: error \(failure)")
  }

  public func enqueue(_ job: consuming ExecutorJob) {
    let unowned = UnownedJob(job)
    state.withLockSignalling { $0.jobs.append(unowned) }
  }

  public func asUnownedSerialExecutor() -> UnownedSerialExecutor {
    UnownedSerialExecutor(ordinary: self)
  }

  public func asUnownedTaskExecutor() -> UnownedTaskExecutor { UnownedTaskExecutor(ordinary: self) }

  /// Ends the thread once its queue is empty.
  public func stop() { state.withLockSignalling { $0.isStopping = true } }

  private func run() {
    while true {
      let jobs = state.wait { state -> [UnownedJob]? in
        if state.jobs.isEmpty && !state.isStopping { return nil }
        defer { state.jobs.removeAll(keepingCapacity: true) }
        return state.jobs
      }
      if jobs.isEmpty { return }
      for job in jobs {
        job.runSynchronously(
          isolatedTo: asUnownedSerialExecutor(), taskExecutor: asUnownedTaskExecutor())
      }
    }
  }
}
