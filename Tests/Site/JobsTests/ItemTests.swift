import Base
import Jobs
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct ItemTests {
  private let fixture = QueueFixture()
  private let slowRetries = JobRetries(pauses: Backoff(first: .seconds(100), longest: .hours(1)))

  @Test func eventsBringItemsWhichAreDoneOnceAndInOrder() async {
    let events = JobEvents<[Int]>()
    let job = Job<Int>("job", batchSize: 2) { fixture.note($0.items) }.woken(by: events) { $0 }
    events.post([5, 3, 5, 9])
    fixture.start(job)
    await eventually { job.backlog.progress.done == 3 }
    events.post([1])
    await eventually { job.backlog.progress == JobStatus(done: 4) }
    #expect(fixture.batches == [[5, 3], [9], [1]])
    #expect(fixture.workers.statuses.map(\.name) == ["job"])
    await fixture.workers.stop()
  }

  @Test func anItemSettlesAfterItsLastChange() async throws {
    let job = Job<Int>("job", backlog: JobBacklog(settling: .seconds(10))) {
      fixture.note($0.items)
    }
    fixture.start(job)
    job.backlog.add([1, 2])
    fixture.clock.advance(seconds: 6)
    job.backlog.add([1])
    await fixture.advance { job.backlog.progress.done == 2 }
    #expect(fixture.batches == [[2], [1]])
    #expect(fixture.seconds[0] >= 10 && fixture.seconds[1] >= 16)
    await fixture.workers.stop()
  }

  @Test func anItemThatChangesInItsBatchIsDoneAgain() async {
    let backlog = JobBacklog<Int>()
    fixture.start(
      Job("job", backlog: backlog) { batch in
        fixture.note(batch.items)
        if fixture.batches.count == 1 { backlog.add([1]) }
      })
    backlog.add([1])
    await eventually { backlog.progress == JobStatus(done: 2) }
    await fixture.workers.stop()
  }

  @Test func aBadItemBlocksNoOtherAndIsRetriedAloneWithGrowingPauses() async {
    let isBroken = Locked(true)
    let job = Job<Int>("job", batchSize: 4, retries: slowRetries) { batch in
      fixture.note(batch.items)
      if batch.items.contains(2), isBroken.withLock({ $0 }) { throw Failure() }
    }
    job.backlog.add([1, 2, 3, 4])
    fixture.start(job)
    await eventually { job.backlog.progress.done == 3 }
    #expect(fixture.batches == [[1, 2, 3, 4], [1, 2], [1], [2], [3, 4]])
    #expect(job.backlog.progress.failing == 1 && job.backlog.progress.problem == "it is broken")
    #expect(fixture.log.contains("item=2 job=job reason=it is broken"))
    await fixture.advance { fixture.batches.count >= 7 }
    #expect(fixture.batches[5...6] == [[2], [2]])
    #expect(fixture.seconds[5] >= 80 && fixture.seconds[6] >= fixture.seconds[5] + 160)
    #expect(fixture.workers.statuses[0].failures == 0)
    isBroken.withLock { $0 = false }
    await fixture.advance { job.backlog.progress == JobStatus(done: 4) }
    await fixture.workers.stop()
  }

  @Test func anItemRestsAfterItsAttemptsAndStillCountsAsFailing() async {
    let job = Job<Int>("job", batchSize: 2, retries: JobRetries(attempts: 3)) { batch in
      fixture.note([batch.failures(of: 1)])
      batch.fail(1, Failure())
    }
    job.backlog.add([1, 2])
    fixture.start(job)
    await fixture.advance { fixture.second > 36_000 }
    #expect(fixture.batches == [[0], [1], [2]])
    #expect(
      job.backlog.progress == JobStatus(waiting: 1, done: 1, failing: 1, problem: "it is broken"))
    job.backlog.add([1])
    await eventually { fixture.batches.last == [3] }
    await fixture.workers.stop()
  }

  @Test func aFailingItemCanRaiseTheAlertOfItsWorkerWhileOthersGoOn() async {
    let job = Job<Int>("job", retries: JobRetries(raisesAlert: true)) { batch in
      if batch.items == [1] { throw Failure() }
    }
    job.backlog.add([1, 2, 3])
    fixture.start(job)
    await eventually { job.backlog.progress.done == 2 }
    #expect(fixture.workers.statuses[0].problem == "it is broken")
    await fixture.workers.stop()
  }

  @Test func anOutageIsNoFailureOfTheItems() async {
    let job = Job<Int>("job", batchSize: 2, retries: JobRetries(attempts: 1)) { batch in
      fixture.note(batch.items)
      if fixture.batches.count < 4 { throw Outage() }
    }
    job.backlog.add([1, 2])
    fixture.start(job)
    await eventually { job.backlog.progress.problem == "Outage()" }
    #expect(job.backlog.progress.waiting == 2 && job.backlog.progress.failing == 0)
    await fixture.advance { job.backlog.progress == JobStatus(done: 2) }
    #expect(fixture.batches == Array(repeating: [1, 2], count: 4))
    #expect(fixture.log.lines.isEmpty)
    await fixture.workers.stop()
  }

  @Test func aBatchCanSkipItemsAndLeaveOthersToLaterOnes() async throws {
    let job = Job<Int>("job", batchSize: 4) { batch in
      batch.keep { $0.isMultiple(of: 2) }
      batch.skip(3)
      fixture.note(batch.items)
    }
    job.backlog.add([1, 2, 3, 5, 6])
    #expect(try await fixture.queue.pass(job) == (4, 0))
    #expect(fixture.batches == [[1, 2], [6], [3], [5]])
  }

  @Test func aRequestDoesNotWaitForASlowBatch() async {
    let gate = Gate()
    let job = Job<Int>("job", backlog: JobBacklog(takesRequests: true), retries: slowRetries) {
      fixture.note($0.items)
      if $0.items == [1] { await gate.wait() }
      if $0.items == [4] { throw Failure() }
    }
    job.backlog.add([1, 2, 3])
    fixture.start(job)
    await eventually { fixture.batches == [[1]] }
    #expect(job.backlog.request([3, 4, 1]) == [3, 4, 1])
    #expect(await job.backlog.wait(for: [3, 4], atMost: .hours(1)) == 0)
    #expect(await job.backlog.wait(for: [1], atMost: .zero) == 1)
    #expect(job.backlog.request([4]).isEmpty, "it pauses after its failure")
    await gate.open()
    #expect(await job.backlog.wait(for: [1], atMost: .hours(1)) == 0)
    await eventually { job.backlog.progress.done == 3 }
    #expect(fixture.batches == [[1], [3], [4], [2]])
    await fixture.workers.stop()
  }

  @Test func aSlowJobStarvesNoUrgentOne() async {
    let gate = Gate()
    let slow = Job<Int>("slow", priority: .background) { _ in await gate.wait() }
    let urgent = Job<Int>("urgent", priority: .urgent) { fixture.note($0.items) }
    slow.backlog.add([1])
    fixture.queue.add(slow)
    fixture.start(urgent)
    await eventually { slow.backlog.progress.running }
    urgent.backlog.add([2])
    await eventually { fixture.batches == [[2]] }
    #expect(fixture.queue.statuses.map(\.name) == ["slow", "urgent"])
    await fixture.workers.stop()
  }

  @Test func aJobYieldsToAnUrgentOneButIsNotStarved() async {
    let gate = Gate()
    let urgent = Job<Int>("urgent", priority: .urgent) { _ in await gate.wait() }
    let other = Job<Int>("other") { fixture.note($0.items) }
    urgent.backlog.add([1])
    fixture.queue.add(urgent)
    fixture.start(other)
    await eventually { urgent.backlog.progress.running }
    other.backlog.add([2, 3, 4])
    await eventually {
      if !fixture.workers.statuses[0].isBusy { fixture.clock.advance(by: .milliseconds(50)) }
      return !fixture.batches.isEmpty
    }
    // The clock stands still, so its turn does not end.
    await eventually { fixture.batches == [[2], [3], [4]] }
    #expect(fixture.seconds[0] >= 1)
    await fixture.workers.stop()
  }

  @Test func aJobYieldsToUploadsUntilItsPatienceEnds() async {
    let job = Job<Int>("job", yielding: JobYielding(atMost: .seconds(30)) { true }) {
      fixture.note($0.items)
    }
    job.backlog.add([1, 2])
    fixture.start(job)
    await fixture.advance { fixture.batches.count == 2 }
    #expect(fixture.seconds.allSatisfy { (30..<60).contains($0) })
    await fixture.workers.stop()
  }
}
