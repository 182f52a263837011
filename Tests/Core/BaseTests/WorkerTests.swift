import Base
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct WorkerTests {
  private struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  private let clock = ManualClock()
  private let log = CapturedLog()
  private let workers: Workers
  /// The whole seconds at which steps began.
  private let steps = Locked<[UInt64]>([])

  init() { workers = Workers(clock: clock, logger: log.logger) }

  /// Returns the number of this step, from 1.
  @discardableResult
  private func step() -> Int {
    let seconds = clock.monotonicNanoseconds() / 1_000_000_000
    return steps.withLock {
      $0.append(seconds)
      return $0.count
    }
  }

  private var times: [UInt64] { steps.withLock { $0 } }

  @Test func aStepSaysWhenTheNextOneRuns() async {
    let answers: [Worker.Next] = [.idle, .busy, .after(.seconds(100)), .done]
    workers.start(Worker("job", every: .seconds(10), after: .seconds(3))) { answers[step() - 1] }
    await clock.advance(workers) { workers.statuses.isEmpty }
    #expect(times == [3, 13, 13, 113])
  }

  @Test func failuresBackOffAreShownAndAreLoggedOnce() async throws {
    let backoff = Backoff(first: .seconds(100), longest: .seconds(400))
    workers.start(Worker("job", every: .seconds(1), backoff: backoff)) {
      if step() <= 4 { throw Failure(description: "disk is full") }
      return .idle
    }
    await clock.advance(workers) { workers.statuses[0].failures == 3 }
    let failing = workers.statuses[0]
    #expect(failing.problem == "disk is full")
    #expect(clock.wallMilliseconds() - failing.failingSinceMilliseconds >= 240_000)
    await clock.advance(workers) { workers.statuses[0].steps >= 5 }
    await workers.stop()
    for (number, longest): (Int, UInt64) in [(1, 100), (2, 200), (3, 400), (4, 400)] {
      #expect((longest * 4 / 5...longest * 6 / 5 + 1).contains(times[number] - times[number - 1]))
    }
    #expect(log.lines.count { $0.contains("background job failed") } == 1)
    #expect(log.lines.count { $0.contains("background job works again") } == 1)
  }

  @Test func aSignalEndsThePauseAlsoIfItComesDuringTheStep() async {
    let wakeup = Wakeup()
    workers.start(Worker("job", every: .seconds(60), wakeOn: wakeup)) {
      if step() == 1 { wakeup.signal() }
      return .idle
    }
    await eventually { workers.statuses[0].steps == 2 && !workers.statuses[0].isBusy }
    wakeup.signal()
    await eventually { times.count == 3 }
    await workers.stop()
    #expect(times == [0, 0, 0])
  }

  @Test func stoppingAGroupWaitsForItsStepsAndLeavesOthersRunning() async {
    let group = workers.group()
    let hasEnded = Locked(false)
    workers.start(Worker("other", every: .seconds(1))) { .idle }
    group.start(Worker("job", every: .seconds(1))) {
      step()
      defer { hasEnded.withLock { $0 = true } }
      try await clock.sleep(for: .seconds(60))
      return .idle
    }
    await eventually { times.count == 1 }
    await group.stop()
    #expect(hasEnded.withLock { $0 } && workers.statuses.map(\.name) == ["other"])
    #expect(log.lines.isEmpty, "a cancelled step is no failure")
    await workers.stop()
  }
}
