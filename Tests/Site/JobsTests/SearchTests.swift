import Base
import Jobs
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@Suite(.calls) struct SearchTests {
  private let fixture = QueueFixture()
  private let archive = Archive([1, 2, 3, 4, 5])

  private func job(
    _ scope: JobScope = .site, pauses: JobPauses = .never, backlog: JobBacklog<Int> = JobBacklog(),
    version: (@Sendable () -> [UInt8])? = nil, completed: (@Sendable () -> Void)? = nil,
    before: @escaping @Sendable ([Int]) async throws -> Void = { _ in }
  ) -> Job<Int> {
    let search = JobSearch(scope: scope, pauses: pauses, version: version, completed: completed) {
      archive.page(after: $0)
    }
    return Job("job", backlog: backlog, batchSize: 2, search: search) { batch in
      try await before(batch.items)
      fixture.note(batch.items)
      archive.finish(batch.items)
    }
  }

  @Test func aSearchReadsOnePageAtATimeAndEventsComeFirst() async {
    let gate = Gate()
    let job = job(before: { _ in await gate.wait() })
    fixture.start(job)
    await eventually { job.backlog.progress.waiting == 5 && !job.backlog.awaitsAttempt(1) }
    #expect(!job.backlog.awaitsAttempt(3))
    job.backlog.add([9])
    await gate.open()
    await eventually { job.backlog.progress == JobStatus(done: 6) }
    #expect(fixture.batches == [[1, 2], [9], [3, 4], [5]])
    await fixture.workers.stop()
  }

  @Test func onlyTheDaemonThatRunsJobsSearchesButEachDoesItsOwnItems() async {
    fixture.runsJobs.withLock { $0 = false }
    let job = job()
    fixture.start(job)
    job.backlog.add([9])
    await fixture.advance { fixture.second > 10 }
    #expect(fixture.batches == [[9]] && archive.searchCount == 0)
    #expect(job.backlog.progress.elsewhere)
    fixture.runsJobs.withLock { $0 = true }
    await fixture.advance { job.backlog.progress == JobStatus(done: 6) }
    await fixture.workers.stop()
  }

  @Test func aDaemonThatLosesTheJobsDropsWhatItHasFound() async {
    let job = job(before: { items in
      fixture.runsJobs.withLock { $0 = false }
      if items.contains(1) { throw Failure() }
    })
    fixture.start(job)
    await fixture.advance { fixture.second > 60 }
    #expect(fixture.batches == [[2]])
    #expect(job.backlog.progress.waiting == 0 && job.backlog.progress.failing == 0)
    await fixture.workers.stop()
  }

  @Test func nothingRunsWhileTheQueuesRequirementFails() async {
    fixture.isReady.withLock { $0 = false }
    let job = job()
    job.backlog.add([9])
    fixture.start(job)
    await fixture.advance { fixture.second > 10 }
    #expect(fixture.batches.isEmpty && archive.searchCount == 0)
    #expect(job.backlog.progress == JobStatus(waiting: 1, problem: "Outage()"))
    fixture.isReady.withLock { $0 = true }
    await fixture.advance { job.backlog.progress == JobStatus(done: 6) }
    await fixture.workers.stop()
  }

  @Test func otherDaemonsCanCountTheWork() async {
    fixture.runsJobs.withLock { $0 = false }
    let job = job(.siteCountedByAll)
    job.backlog.add([1])
    fixture.start(job)
    await fixture.advance { fixture.second > 10 }
    #expect(job.backlog.progress.waiting == 4 && fixture.batches == [[1]])
    await fixture.workers.stop()
  }

  @Test func anIdleJobSearchesOnlyWhenTheVersionHasChanged() async {
    let version = Locked<[UInt8]>([1])
    fixture.start(job(.daemon, pauses: .every(.hours(1)), version: { version.withLock { $0 } }))
    await fixture.advance { fixture.second > 36_000 }
    #expect(archive.searchCount == 1)
    archive.open.withLock { $0 = [7] }
    version.withLock { $0 = [2] }
    await fixture.advance { fixture.batches.last == [7] }
    await fixture.workers.stop()
  }

  @Test(arguments: [false, true])
  func anItemThatIsLeftIsFoundAgainAlthoughTheVersionStays(isSkipped: Bool) async {
    let search = JobSearch(
      scope: .daemon, pauses: .every(.hours(1)), version: { [1] }, page: { _ in JobPage([7]) })
    fixture.start(
      Job("job", retries: JobRetries(attempts: 1), search: search) { batch in
        fixture.note(batch.items)
        guard fixture.batches.count == 1 else { return }
        if isSkipped { batch.skip(7) } else { throw Failure() }
      })
    await fixture.advance { fixture.second > 36_000 }
    #expect(fixture.batches == [[7], [7]])
    await fixture.workers.stop()
  }

  @Test func aSearchThatKnowsMoreThanItReturnsIsRepeatedAtOnce() async {
    let search = JobSearch<Int>(scope: .daemon, pauses: .never) { _ in
      let open = archive.open.withLock { $0 }
      return JobPage(Array(open.prefix(2)), remaining: open.count - 2)
    }
    let job = Job("job", search: search) { archive.finish($0.items) }
    fixture.start(job)
    await eventually { job.backlog.progress == JobStatus(done: 5) }
    await fixture.workers.stop()
  }

  @Test func aRequirementThatFailsIsNotAskedAgainBeforeItsPause() async {
    let queue = JobQueue(logger: fixture.log.logger, requirement: { throw Failure() })
    let job = job(.daemon)
    job.backlog.searchSoon()
    queue.add(job)
    queue.start(on: fixture.workers)
    await eventually {
      fixture.workers.statuses[0].steps > 0 && !fixture.workers.statuses[0].isBusy
    }
    await fixture.advance { fixture.second > 10 }
    #expect(fixture.workers.statuses[0].steps < 100)
    await fixture.workers.stop()
  }

  @Test func aSearchIsCompletedOnlyIfNoItemFails() async {
    let isBroken = Locked(true)
    let isCompleted = Locked(false)
    let job = job(
      .daemon, pauses: .every(.hours(1)), completed: { isCompleted.withLock { $0 = true } },
      before: { if $0.contains(1), isBroken.withLock({ $0 }) { throw Failure() } })
    fixture.start(job)
    await fixture.advance { archive.searchCount >= 2 }
    #expect(!isCompleted.withLock { $0 })
    isBroken.withLock { $0 = false }
    await fixture.advance { isCompleted.withLock { $0 } }
    #expect(archive.open.withLock { $0.isEmpty })
    await fixture.workers.stop()
  }

  @Test func itemsWithoutRoomAreLeftToASearch() async {
    archive.finish([1, 2, 3, 4, 5])
    let job = job(.daemon, backlog: JobBacklog(capacity: 1))
    fixture.start(job)
    await eventually { archive.searchCount == 1 && !fixture.workers.statuses[0].isBusy }
    archive.open.withLock { $0 = [1, 2, 3] }
    job.backlog.add([1, 2, 3])
    await eventually { fixture.batches == [[1], [2, 3]] }
    await fixture.workers.stop()
  }

  @Test func aFailingSearchIsShownAndHoldsUpNoItem() async {
    let search = JobSearch<Int>(scope: .daemon, pauses: .never) { _ in throw Failure() }
    let job = Job("job", search: search) { fixture.note($0.items) }
    fixture.start(job)
    await eventually { fixture.workers.statuses[0].problem == "it is broken" }
    #expect(job.backlog.progress.problem == "it is broken")
    job.backlog.add([1, 2])
    await eventually { fixture.batches == [[1], [2]] }
    await fixture.workers.stop()
  }

  @Test func aJobWithoutItemsStepsUntilItIsDoneAndAgainAfterAnEvent() async {
    let events = JobEvents<Bool>()
    let gate = Gate()
    let job = Job("job", every: .seconds(600), after: .seconds(5)) {
      fixture.note([])
      await gate.wait()
      let left = max(0, 3 - fixture.batches.count)
      return JobStep(done: 1, waiting: left, goesOn: left > 0)
    }.searching(after: events) { $0 }
    fixture.start(job)
    await fixture.advance { !fixture.batches.isEmpty }
    await gate.open()
    await eventually { job.backlog.progress == JobStatus(done: 3) }
    events.post(false)
    events.post(true)
    await eventually { job.backlog.progress == JobStatus(done: 4) }
    #expect(fixture.seconds.allSatisfy { (5..<600).contains($0) })
    await fixture.advance { fixture.batches.count > 4 }
    #expect(fixture.seconds[4] >= 605)
    await fixture.workers.stop()
  }

  @Test func aPassTriesEachItemOnce() async throws {
    let job = job(before: { if $0.contains(3) { throw Failure() } })
    fixture.queue.add(job)
    #expect(try await fixture.queue.pass(job) == (4, 1))
    #expect(try await fixture.queue.pass("job") == (0, 1))
    #expect(fixture.log.lines.count == 2)
  }
}
