import Base

/// The clock, the random numbers and the scheduler of a simulation. Time passes only when no work
/// is left.
///
/// All work of a simulation runs on the thread that created it and calls
/// ``run(until:limitNanoseconds:)``. The order depends only on the program and the seed. Tasks take
/// part if they prefer one of the loops (`Task(executorPreference:)`). Work that uses the machine's
/// clock or runs elsewhere must not be part of a simulation.
public final class SimulatedTime: Clock, @unchecked Sendable {
  /// The simulated monotonic time. It starts at one second, so that earlier times can be expressed.
  public private(set) var nowNanoseconds: UInt64 = 1_000_000_000
  private var loops: [EventLoop] = []
  /// The loop whose work runs now.
  private(set) var current: EventLoop?
  /// The loop on which code outside ``run(until:limitNanoseconds:)`` counts as running. For tests
  /// that drive one loop by hand.
  var ambient: EventLoop?
  private var timers = TimerQueue()
  private var generator: any RandomNumberGenerator

  /// The number of rounds at one simulated time that counts as an endless loop.
  private static let mostRounds = 1_000_000

  /// Creates a simulation without loops or timers.
  ///
  /// - Parameter random: a generator with a known seed, for all random numbers of the simulation.
  public init(random: some RandomNumberGenerator) { generator = random }

  public func monotonicNanoseconds() -> UInt64 { nowNanoseconds }
  /// Returns the simulated date in milliseconds since 1970. It starts in November 2023.
  public func wallMilliseconds() -> UInt64 { 1_700_000_000_000 + nowNanoseconds / 1_000_000 }

  public func random(in range: ClosedRange<UInt64>) -> UInt64 {
    .random(in: range, using: &generator)
  }
  func jitter(in range: ClosedRange<Double>) -> Double { .random(in: range, using: &generator) }

  /// Creates loops of this simulation, which have no threads.
  public func makeLoops(count: Int) -> EventLoopGroup {
    EventLoopGroup(loops: (0..<count).map { _ in EventLoop(simulation: self) })
  }

  func adopt(_ loop: EventLoop) { loops.append(loop) }

  /// Schedules an action for a simulated time. It runs outside all event loops, after all earlier
  /// work.
  public func schedule(atNanoseconds moment: UInt64, _ action: @escaping () -> Void) {
    _ = timers.insert(deadline: moment, action)
  }

  public func schedule(afterNanoseconds delay: UInt64, _ action: @escaping () -> Void) {
    schedule(atNanoseconds: nowNanoseconds + delay, action)
  }

  /// Suspends the task for this much simulated time. Throws `CancellationError` as soon as the task
  /// is cancelled.
  public func sleep(nanoseconds: UInt64) async throws {
    let sleeper = Sleeper()
    await withTaskCancellationHandler {
      await withUnsafeContinuation { (waiting: UnsafeContinuation<Void, Never>) in
        sleeper.waiting = waiting
        if Task.isCancelled { sleeper.wake() }
        schedule(afterNanoseconds: nanoseconds) { sleeper.wake() }
      }
    } onCancel: {
      sleeper.wake()
    }
    try Task.checkCancellation()
  }

  public func sleep(for duration: Duration) async throws {
    try await sleep(nanoseconds: duration.wholeNanoseconds)
  }

  /// Advances the simulated time by `duration`. The simulation has one thread, so no other work
  /// runs meanwhile.
  public func block(for duration: Duration) { nowNanoseconds += duration.wholeNanoseconds }

  /// A task that sleeps in simulated time. It is confined to the simulation's thread.
  private final class Sleeper: @unchecked Sendable {
    var waiting: UnsafeContinuation<Void, Never>?

    func wake() {
      waiting?.resume()
      waiting = nil
    }
  }

  /// Runs the simulation until `isDone` returns true. It checks `isDone` each time no more work is
  /// ready at the present simulated time, before it advances the clock.
  ///
  /// - Returns: true if `isDone` became true, and false if no work is left up to
  ///   `limitNanoseconds`, which is a value of ``nowNanoseconds`` and not a duration.
  @discardableResult
  public func run(
    until isDone: () -> Bool = { false }, limitNanoseconds: UInt64 = .max
  ) -> Bool {
    precondition(current == nil, "run() inside run()")
    while true {
      finishMoment()
      if isDone() { return true }
      let next = loops.reduce(timers.earliest ?? .max) { min($0, $1.earliestTimer ?? .max) }
      guard next < .max, next <= limitNanoseconds else { return false }
      nowNanoseconds = max(nowNanoseconds, next)
    }
  }

  /// Advances the simulated time, and runs all work that becomes due meanwhile.
  public func advance(nanoseconds: UInt64) {
    let target = nowNanoseconds + nanoseconds
    run(limitNanoseconds: target)
    nowNanoseconds = target
  }

  /// Ends the simulation: releases its event loops and their work, which refer to each other.
  public func end() {
    loops = []
    ambient = nil
    timers = TimerQueue()
  }

  /// Runs all work that is due now. One round may create work for the next.
  private func finishMoment() {
    for _ in 0..<Self.mostRounds {
      let due = timers.round(at: nowNanoseconds)
      while let action = timers.takeNext(of: due) { action() }
      var busy = loops.filter { $0.hasWork || ($0.earliestTimer ?? .max) <= nowNanoseconds }
      // Real threads run in no fixed order either.
      if busy.count > 1 { busy.shuffle(using: &generator) }
      for loop in busy {
        current = loop
        loop.runtime.run {
          loop.runRound()
          loop.runDueTimers()
        }
        current = nil
      }
      if busy.isEmpty && (timers.earliest ?? .max) > nowNanoseconds { return }
    }
    preconditionFailure("endless loop: \(Self.mostRounds) rounds at one time")
  }
}
