import Base
import TestScheduling
import Testing

@testable import Consensus

@Suite(.calls) struct InboxTests {
  /// A thread that takes elements once.
  private final class Consumer: Sendable {
    let taken = Locked<[[Int]]>([])
    let inbox: Inbox<Int>

    init(_ inbox: Inbox<Int>, patiently: Bool) {
      self.inbox = inbox
      let failure = startDetachedThread { [taken] in
        let found = inbox.take(withinNanoseconds: 60_000_000_000, patiently: patiently)
        taken.withLock { $0.append(found) }
      }
      #expect(failure == 0)
    }

    func waitUntilAsleep() async { while !inbox.isAwaited { await Task.yield() } }
    func elements() async -> [Int] {
      while taken.withLock({ $0.isEmpty }) { await Task.yield() }
      return taken.withLock { $0[0] }
    }
  }

  @Test func elementsThatCanWaitDoNotWakeAPatientThread() async {
    let inbox = Inbox<Int>()
    let consumer = Consumer(inbox, patiently: true)
    await consumer.waitUntilAsleep()
    #expect(inbox.put(1, canWait: true))
    #expect(inbox.put(2, canWait: true))
    #expect(inbox.isAwaited)
    #expect(inbox.put(3))
    #expect(!inbox.isAwaited)
    #expect(await consumer.elements() == [1, 2, 3])
  }

  @Test func everyElementWakesAnImpatientThread() async {
    let inbox = Inbox<Int>()
    let consumer = Consumer(inbox, patiently: false)
    await consumer.waitUntilAsleep()
    #expect(inbox.put(1, canWait: true))
    #expect(!inbox.isAwaited)
    #expect(await consumer.elements() == [1])
  }

  @Test func aClosedInboxRefusesElements() {
    let inbox = Inbox<Int>()
    #expect(inbox.put(1))
    #expect(inbox.put(3))
    #expect(inbox.close() == [1, 3])
    #expect(!inbox.put(4))
    #expect(inbox.close().isEmpty)
  }
}
