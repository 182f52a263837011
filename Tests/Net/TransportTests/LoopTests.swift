import Base
import TestScheduling
import TestSupport
import Testing

@testable import Transport

/// Timers and the decision whether an idle loop sleeps.
@Suite(.calls) struct LoopTests {
  @Test func timersFireInOrderUnlessCancelled() {
    let entropy = SeededEntropy.announced()
    var queue = TimerQueue()
    let fired = Locked<[UInt64]>([])
    var expected: [UInt64] = []
    for _ in 0..<500 {
      let deadline = entropy.uniform(below: 1000)
      let timer = queue.insert(deadline: deadline) { fired.withLock { $0.append(deadline) } }
      if entropy.uniform(below: 3) == 0 {
        queue.cancel(timer)
      } else if deadline <= 600 {
        expected.append(deadline)
      }
    }
    let round = queue.round(at: 600)
    while let action = queue.takeNext(of: round) { action() }
    #expect(fired.withLock { $0 } == expected.sorted())
    #expect((queue.earliest ?? 601) > 600)
  }

  @Test func aLightWorkerSleepsOnTheTimersOfItsLoop() async {
    let group = EventLoopGroup(count: 1)
    defer { withExtendedLifetime(group) {} }
    // The end of a part of the group must not stop the loop.
    let loop = group.first.nextLoop()
    let workers = Workers(logger: CapturedLog().logger, lightExecutor: loop)
    let steps = Locked<[Bool]>([])
    workers.start(Worker("light", every: .hours(1), wakeOn: Wakeup(), isLight: true)) {
      steps.withLock { $0.append(loop.inLoop) }
      return steps.withLock { $0.count } < 3 ? .after(.milliseconds(1)) : .idle
    }
    await eventually {
      guard steps.withLock({ $0 }) == [true, true, true] else { return false }
      return await withCheckedContinuation { done in
        loop.execute { done.resume(returning: loop.earliestTimer != nil) }
      }
    }
    await workers.stop()
  }

  @Test func aNewThreadDoesNotBelongToAStoppedLoop() async {
    // The C library gives the id of an ended thread to one of the next threads.
    var stopped: [EventLoop] = []
    for _ in 0..<20 {
      let loop = EventLoop(name: "brief")
      let isConfused = Locked<Bool?>(nil)
      loop.execute { [stopped] in isConfused.withLock { $0 = stopped.contains(where: \.inLoop) } }
      await eventually { isConfused.withLock { $0 } != nil }
      #expect(isConfused.withLock { $0 } == false)
      loop.stop()
      stopped.append(loop)
    }
  }

  @Test func newTimersWaitForTheNextRound() {
    var queue = TimerQueue()
    let fired = Locked<[Int]>([])
    let second = queue.insert(deadline: 2) { fired.withLock { $0.append(2) } }
    _ = queue.insert(deadline: 1) { fired.withLock { $0.append(1) } }
    let round = queue.round(at: 5)
    queue.takeNext(of: round)?()
    queue.cancel(second)
    _ = queue.insert(deadline: 3) { fired.withLock { $0.append(3) } }
    #expect(queue.takeNext(of: round).map { _ in true } == nil)
    #expect(fired.withLock { $0 } == [1])
    let next = queue.round(at: 5)
    queue.takeNext(of: next)?()
    #expect(fired.withLock { $0 } == [1, 3])
  }

  @Test func anActionMayCancelTheNextTimer() {
    var queue = TimerQueue()
    let fired = Locked<[Int]>([])
    _ = queue.insert(deadline: 1) { fired.withLock { $0.append(1) } }
    let second = queue.insert(deadline: 2) { fired.withLock { $0.append(2) } }
    _ = queue.insert(deadline: 3) { fired.withLock { $0.append(3) } }
    let round = queue.round(at: 5)
    queue.takeNext(of: round)?()
    queue.cancel(second)
    while let action = queue.takeNext(of: round) { action() }
    #expect(fired.withLock { $0 } == [1, 3])
  }

  @Test func onlyLoopsWithShortWaitsPollWithoutSleeping() {
    var policy = WaitPolicy(busyPollNanoseconds: 50_000)
    #expect(policy.spinsUntil(100) == 100)
    // The policy adapts within a few dozen waits in both directions.
    for _ in 0..<40 { policy.gapEnded(after: 10_000) }
    #expect(policy.spinsUntil(100) == 50_100)
    for _ in 0..<3 { policy.gapEnded(after: 3_600_000_000_000) }
    #expect(policy.spinsUntil(100) == 100)
    for _ in 0..<40 { policy.gapEnded(after: 10_000) }
    #expect(policy.spinsUntil(100) == 50_100)
    var never = WaitPolicy(busyPollNanoseconds: 0)
    for _ in 0..<40 { never.gapEnded(after: 1) }
    #expect(never.spinsUntil(100) == 100)
  }
}
