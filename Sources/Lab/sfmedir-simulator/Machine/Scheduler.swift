import Base
import CSimulation
import Simulator
@_spi(ExperimentalCustomExecutors) import _Concurrency

/// Runs all jobs of all simulated machines on one thread, in an order that the seed determines.
///
/// It replaces Swift's pool. A job belongs to the process that was running when the job was added,
/// so the end of a process drops all its work. The simulation has no other thread, and therefore
/// its classes are `@unchecked Sendable`.
final class Scheduler: TaskExecutor, ExecutorFactory, @unchecked Sendable {
  private final class Event {
    let process: SimulatedProcess?
    let action: () -> Void

    init(process: SimulatedProcess?, action: @escaping () -> Void) {
      self.process = process
      self.action = action
    }
  }

  static let shared = Scheduler()
  static var defaultExecutor: any TaskExecutor { shared }
  static var mainExecutor: any MainExecutor { PlatformExecutorFactory.mainExecutor }

  /// The monotonic time of all machines, in nanoseconds.
  private(set) var now: UInt64 = 1_000_000_000
  /// The process whose job runs now; nil while a job of the workload or the network runs.
  private(set) var current: SimulatedProcess?
  private(set) var jobCount = 0
  var random = SplitMix64(seed: 0)

  private var isRunning = false
  private var skippedNanoseconds: UInt64 = 0
  private var events = ObjectQueue()
  /// The jobs of ended processes. They are kept, because releasing them would run their
  /// destructors.
  private var dropped: [Event] = []

  /// The simulated time without the parts that ``skip(_:)`` has left out.
  var runningTime: Duration { .nanoseconds(now - skippedNanoseconds) }

  /// Runs `main` and all that it starts, until `main` returns. The next call continues the jobs
  /// that are left.
  func run(seed: UInt64, _ main: @escaping @Sendable () async -> Void) {
    random = SplitMix64(seed: seed)
    sfm_simulation_seed(random.next())
    if jobCount == 0 { _createExecutors(factory: Self.self) }
    isRunning = true
    Task.detached { [self] in
      await main()
      isRunning = false
    }
    while isRunning, let (time, next) = events.next() {
      let event = unsafeDowncast(next, to: Event.self)
      now = max(now, time)
      current = event.process
      if let process = event.process {
        guard process.isAlive else {
          dropped.append(event)
          continue
        }
        guard process.host.frozenUntil <= now else {
          events.add(event, at: process.host.frozenUntil + random.next() % 1_000_000)
          continue
        }
        sfm_simulation_set_time(now, Int64(process.wallMilliseconds() / 1000))
      }
      jobCount += 1
      event.action()
      event.process?.host.finishJob()
    }
    precondition(!isRunning, "no job is left, but the workload has not ended")
    current = nil
  }

  /// Adds a job. Jobs that are due within a few microseconds run in a random order.
  func post(
    afterNanoseconds delay: UInt64 = 0, in process: SimulatedProcess?,
    _ action: @escaping () -> Void
  ) {
    events.add(Event(process: process, action: action), at: now + delay + random.next() % 8192)
  }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    post(in: current) { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }

  /// Advances all clocks at once, as if all machines had been suspended.
  func skip(_ duration: Duration) {
    now += duration.wholeNanoseconds
    skippedNanoseconds += duration.wholeNanoseconds
  }

  /// Returns after this simulated time, or when the task is cancelled.
  func sleep(for duration: Duration) async {
    let sleeper = Sleeper()
    await withTaskCancellationHandler {
      await withUnsafeContinuation { continuation in
        sleeper.continuation = continuation
        if Task.isCancelled { return sleeper.wake() }
        post(afterNanoseconds: duration.wholeNanoseconds, in: current, sleeper.wake)
      }
    } onCancel: {
      sleeper.wake()
    }
  }

  private final class Sleeper: @unchecked Sendable {
    var continuation: UnsafeContinuation<Void, Never>?

    func wake() { continuation.take()?.resume() }
  }
}

var scheduler: Scheduler { .shared }

/// Random choices that depend only on the seed of the run.
enum Random {
  static func chance(_ probability: Double) -> Bool {
    SplitMix64.unit(scheduler.random.next()) < probability
  }

  static func number(_ range: ClosedRange<Int>) -> Int {
    .random(in: range, using: &scheduler.random)
  }

  static func element<Element>(_ elements: [Element]) -> Element? {
    elements.randomElement(using: &scheduler.random)
  }

  /// Returns a random duration up to the limit. It lies between 1/2^(k+1) and 1/2^k of the limit,
  /// where each k from 0 to 4 is equally likely.
  static func duration(upTo limit: Duration) -> Duration {
    limit * number(512...1024) / (1024 << number(0...4))
  }
}
