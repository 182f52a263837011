import Base
import ImageTestSupport
import Messages
import OwnerTestSupport
import RPC
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import OwnerCore

/// The queue of a running owner.
@Suite(.calls, .teardown) struct JobTests {
  @Test func theStatusShowsWhatEachJobHasDoneAndWhichRunElsewhere() async throws {
    let fixture = try OwnerFixture()
    let workers = Workers(logger: CapturedLog().logger)
    let runsJobs = Locked(false)
    func status(of name: String) async throws -> JobStatus {
      let jobs = try await fixture.ask(ImageOwnerMethods.ownerStatus, Empty()).jobs
      return try #require(jobs.first { $0.name == name })
    }
    try await fixture.studyInFormatOne(1, of: .anna)
    fixture.daemon.start(on: workers) { runsJobs.withLock { $0 } }
    try await eventually { try await status(of: "patients").elsewhere }
    #expect(try await status(of: "patients").done == 0)
    #expect(try await !status(of: "key slices").elsewhere)
    runsJobs.withLock { $0 = true }
    try await eventually {
      try await status(of: "patients") == JobStatus(name: "patients", done: 1)
    }
    await workers.stop()
  }

  @Test func belowTheLevelJobsWaitWithoutAFailure() async throws {
    let fixture = try OwnerFixture()
    let workers = Workers(logger: CapturedLog().logger)
    try await fixture.studyInFormatOne(1, of: .anna)
    fixture.master.alter(MasterCloudMethods.lookup) { $0.level = 1 }
    fixture.daemon.start(on: workers)
    var patients: JobStatus? { fixture.daemon.jobs.statuses.first { $0.name == "patients" } }
    await eventually { patients?.problem.contains("'sfmedir admin upgrade'") == true }
    #expect(workers.statuses.allSatisfy { $0.failures == 0 })
    fixture.master.alter(MasterCloudMethods.lookup) { _ in }
    await eventually { patients == JobStatus(name: "patients", done: 1) }
    await workers.stop()
  }

  @Test func anErrorOfOneObjectIsNoOutageWhileTheMastersAnswer() async throws {
    let fixture = try OwnerFixture()
    let error = RPCError(.unavailable, "a slave is down")
    #expect(await !fixture.owner.isOutage(error))
    #expect(await fixture.owner.isOutage(RPCError(.logFull, "a master is absent")))
    fixture.owner.link.note(RPCError(.mastersUnreachable, "no leader"))
    #expect(await fixture.owner.isOutage(error))
  }

  @Test func theVersionOfRowsRestsOnlyInAQuietArchive() async throws {
    let fixture = try OwnerFixture()
    let clock = ManualClock()
    func version() async throws -> [UInt8] {
      clock.advance(seconds: 1)
      return try await Runtime(clock: clock).run { try await fixture.owner.versionOfRows() }
    }
    try await fixture.store(TestImages.png(1))
    #expect(try await version() != version())
    clock.advance(by: .hours(3))
    let quiet = try await version()
    #expect(try await version() == quiet)
    try await fixture.store(TestImages.png(2))
    #expect(try await version() != quiet)
  }
}
