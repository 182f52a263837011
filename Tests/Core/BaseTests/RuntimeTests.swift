import Base
import Glibc
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct RuntimeTests {
  @Test func blockedJobsLeaveThePoolFree() async throws {
    let count = min(64, 2 * sysconf(Int32(_SC_NPROCESSORS_ONLN)) + 8)
    let started = Locked(0)
    let isOpen = Monitor(false)
    try await withThrowingTaskGroup(of: Void.self) { group in
      defer { isOpen.withLockSignalling { $0 = true } }
      for _ in 0..<count {
        group.addTask(executorPreference: globalConcurrentExecutor) {
          await blocking {
            started.withLock { $0 += 1 }
            isOpen.wait { $0 ? () : nil }
          }
        }
      }
      await eventually { started.withLock { $0 } == count }
      let product = try await compute { 6 * 7 }
      #expect(product == 42)
    }
  }

  @Test func shortSleepsEndBeforeALongOneWhichACancellationEnds() async throws {
    let long = Task { try await SystemClock().sleep(for: .hours(1)) }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for microseconds in (0..<200).map({ $0 * 37 % 200 * 10 }) {
        group.addTask {
          let clock = SystemClock()
          let end = clock.now + .microseconds(microseconds)
          try await clock.sleep(for: .microseconds(microseconds))
          #expect(clock.now >= end)
        }
      }
      try await group.waitForAll()
    }
    long.cancel()
    await #expect(throws: CancellationError.self) { try await long.value }
    let cancelled = Task {
      withUnsafeCurrentTask { $0?.cancel() }
      try await SystemClock().sleep(for: .hours(1))
    }
    await #expect(throws: CancellationError.self) { try await cancelled.value }
  }

  @Test func aQueueBorrowsNoMoreThreadsThanItsWidthAndKeepsTheOrder() {
    let threads = HeldThreads()
    let queue = Runtime(threads: threads).run { BlockingQueue(width: 2) }
    let done = Locked<[Int]>([])
    for number in 0..<5 { queue.submit { done.withLock { $0.append(number) } } }
    #expect(threads.runAll() == 2)
    // The queue has given its threads back, and must ask again.
    queue.submit { done.withLock { $0.append(5) } }
    #expect(threads.runAll() == 1)
    #expect(done.withLock { $0 } == [0, 1, 2, 3, 4, 5])
  }

  @Test func anEarlierTimerOvertakesALaterOne() async {
    let queue = BlockingQueue()
    let start = Instant.now
    let delays = Locked<[Duration]>([])
    for delay in [Duration.seconds(86_400), .milliseconds(20)] {
      queue.submit(after: delay) { delays.withLock { $0.append(delay) } }
    }
    await eventually { !delays.withLock { $0.isEmpty } }
    #expect(delays.withLock { $0 } == [.milliseconds(20)])
    #expect(Instant.now - start >= .milliseconds(20))
  }

  @Test func anInstantComesFromTheClockThatIsAsked() {
    let clock = ManualClock()
    let start = clock.now
    clock.advance(by: .microseconds(2500))
    let elapsed: Duration = clock.now - start
    #expect(elapsed == Duration.microseconds(2500))
    #expect(elapsed.wholeMilliseconds == 2)
    #expect(clock.now == Instant(nanoseconds: clock.monotonicNanoseconds()))
  }

  @Test func tasksAndJobsInheritTheRuntime() async throws {
    let time: @Sendable () -> UInt64 = { Runtime.clock.wallMilliseconds() }
    let times = try await Runtime(clock: ManualClock(wallMilliseconds: 7)).run {
      try await [Task { time() }.value, compute(time), blocking(time)]
    }
    #expect(times == [7, 7, 7])
    #expect(await blocking(time) != 7)
  }

  @Test func blockingInSwiftsPoolTraps() async {
    let end = await #expect(
      processExitsWith: .signal(SIGTRAP), observing: [\.standardErrorContent]
    ) {
      signal(SIGTRAP, SIG_DFL)
      // The host of the calling task is no excuse.
      try await BlockingQueue().host {
        try await compute { try Runtime.disk.synchronizeDirectory("/") }
      }
    }
    let message = String(decoding: end?.standardErrorContent ?? [], as: UTF8.self)
    #expect(message.contains("synchronizeDirectory of / blocks Swift's pool"))
  }

  @Test func aWaitThatNeverEndsFailsWithItsCondition() async throws {
    try await withKnownIssue {
      try await Wait.watching {
        await eventually(limit: .zero) { "never".isEmpty }
      }
    } matching: {
      "\($0.comments)".contains(".isEmpty }`")
    }
  }
}

/// Keeps jobs until the test runs them.
private final class HeldThreads: Threads {
  private let jobs = Locked<[@Sendable () -> Void]>([])

  func run(_ job: @escaping @Sendable () -> Void) { jobs.withLock { $0.append(job) } }
  func schedule(after delay: Duration, _ action: @escaping @Sendable () -> Void) { run(action) }

  /// Returns the number of jobs.
  func runAll() -> Int {
    let held = jobs.withLock { exchange(&$0, with: []) }
    for job in held { job() }
    return held.count
  }
}
