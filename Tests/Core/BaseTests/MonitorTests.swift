import Base
import TestScheduling
import Testing

@Suite(.calls) struct MonitorTests {
  @Test func aWaitReturnsTheValueOfAnotherThread() {
    let monitor = Monitor<Int?>(nil)
    let failure = startDetachedThread { monitor.withLockSignalling { $0 = 7 } }
    #expect(failure == 0)
    #expect(monitor.wait { $0 } == 7)
    #expect(monitor.wait(untilNanoseconds: .max / 2) { $0 } == 7)
  }

  @Test func aWaitEndsAtItsDeadline() {
    let monitor = Monitor(0)
    let clock = SystemClock()
    let deadline = clock.monotonicNanoseconds() + 20_000_000
    let found = monitor.wait(untilNanoseconds: deadline) { state -> Int? in
      state += 1
      return nil
    }
    #expect(found == nil)
    #expect(clock.monotonicNanoseconds() >= deadline)
    #expect(monitor.withLock { $0 } > 0)
  }
}
