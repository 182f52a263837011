import TestScheduling
import Testing

@testable import Consensus

@Suite(.computes) struct InboxTests {
  @Test func elementsThatCanWaitDoNotWakeAPatientConsumer() {
    var inbox = Inbox<Int>()
    #expect(inbox.rest(patiently: true) == true)
    #expect(inbox.put(1, canWait: true) == .queued)
    #expect(inbox.put(2) == .wakes)
    #expect(inbox.put(3) == .queued)
    #expect(inbox.takeAll() == [1, 2, 3])
  }

  @Test func anyElementWakesAnImpatientConsumer() {
    var inbox = Inbox<Int>()
    #expect(inbox.rest(patiently: false) == true)
    #expect(inbox.put(1, canWait: true) == .wakes)
  }

  @Test func anElementThatArrivesDuringAStepGetsAnotherStep() {
    var inbox = Inbox<Int>()
    #expect(inbox.put(1) == .queued)
    #expect(inbox.rest(patiently: false) == false)
    #expect(inbox.put(2) == .queued)
  }

  @Test func aClosedInboxRefusesElements() {
    var inbox = Inbox<Int>()
    #expect(inbox.put(1) == .queued)
    #expect(inbox.close() == [1])
    #expect(inbox.put(2) == .refused)
    #expect(inbox.close() == [])
  }
}
