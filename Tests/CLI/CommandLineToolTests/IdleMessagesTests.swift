import Base
import TestScheduling
import TestSupport
import Testing

@testable import Terminal

@Suite(.computes) struct IdleMessagesTests {
  private let clock: ManualClock
  private let remarks: IdleMessages

  init() {
    clock = ManualClock()
    remarks = IdleMessages(clock: clock)
  }

  /// The messages while a command sleeps this many times. Each sleep advances the clock.
  /// - Parameter afterSleep: Gets the number of the sleep, starting at 1.
  private func said(
    sleeps: Int, afterSleep: @escaping @Sendable (Int) -> Void = { _ in }
  ) async -> [String] {
    let lines = Locked<[String]>([])
    let count = Locked(0)
    await remarks.run(
      sleep: { [clock] duration in
        clock.advance(seconds: UInt64(duration.components.seconds))
        let number = count.withLock { count -> Int in
          count += 1
          return count
        }
        afterSleep(number)
        // Like a cancelled task.
        if number == sleeps { throw CancellationError() }
      }, say: { line in lines.withLock { $0.append(line) } })
    return lines.withLock { $0 }
  }

  @Test func messagesBecomeLessFrequent() async {
    let times = await said(sleeps: 7).map { $0.dropFirst("still working after ".count) }
    #expect(
      times == ["5.0 s", "15.0 s", "35.0 s", "1 min 15 s", "2 min 15 s", "3 min 15 s"])
  }

  @Test func outputSuppressesMessages() async {
    let lines = await said(sleeps: 9) { [remarks] _ in remarks.noteOutput() }
    #expect(lines.isEmpty)
  }

  @Test func progressLinesSuppressMessages() async {
    remarks.noteProgress(true)
    let lines = await said(sleeps: 6) { [remarks] number in
      if number == 4 { remarks.noteProgress(false) }
    }
    // Five seconds after the end of the progress line, which came after 20 seconds.
    #expect(lines == ["still working after 25.0 s"])
  }
}
