import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Removed files and former versions under wrong dates, downtimes and holds.
@Suite(.calls, .teardown) struct ExpiryTests {
  private static let day: UInt64 = 86_400_000
  private let harness: MasterHarness
  private let object = SampleObject(1)
  private let trail = CapturedAudit()

  private var expiry: Expiry {
    let master = harness.master
    return Expiry(
      undoDays: 14, state: master.state, log: master.log, keys: master.keys, audit: trail)
  }

  init() async throws {
    harness = try await MasterHarness(slaves: 3, background: false) { $0.undoDays = 14 }
    _ = try await harness.store(object)
  }

  private func keptFiles(afterDays days: UInt64) async throws -> UInt64 {
    try await harness.master.log.propose(.tick(Tick(runningMilliseconds: days * Self.day))).check()
    try await expiry.run()
    return try await harness.master.state.counts().removedFiles
  }

  private func undoableVersions() async throws -> [UInt32] {
    try await harness.owner.rows(.sinceMilliseconds(1)).filter { $0.id == object.id }.map(\.version)
  }

  @Test(arguments: [1971, 2069] as [UInt64])
  func aRemovalWithAnyDateCanBeUndoneForFourteenRunningDays(year: UInt64) async throws {
    let date = (year - 1970) * 365 * Self.day
    let removal = CommitRows(site: "main", commit: RowCommit([object.removal]))
    try await harness.master.log.propose(
      LogCommand(command: .commitRows(removal), proposedAtMilliseconds: date)
    ).check()
    #expect(try await keptFiles(afterDays: 14) == 1)
    #expect(try await undoableVersions() == [1, 2])
    let now = SystemClock().wallTime()
    let state = harness.master.state
    let dates = try await state.read { try $0.rowHistory.dates(undoDays: 14, at: now) }
    let time = try await state.read { try $0.appliedTime() }
    #expect(dates.contains(Timestamp(milliseconds: date)))
    #expect(time.date <= now && now.duration(since: time.date) <= Duration.days(1))
    #expect(try await keptFiles(afterDays: 15) == 0)
  }

  @Test func runningTimesStopAtBothEnds() {
    let last = RunningTime(milliseconds: .max)
    #expect(last.expiry(undoDays: 0) == last)
    #expect(last.expiry(undoDays: 1).milliseconds == UInt64.max - Self.day)
    #expect(RunningTime(milliseconds: 5).expiry(undoDays: 1).milliseconds == 0)
  }

  @Test func nothingExpiresWhileAnAlarmAboutLossIsOpen() async throws {
    try await harness.owner.remove(object)
    trail.isHolding.withLock { $0 = true }
    #expect(try await keptFiles(afterDays: 100) == 1)
    #expect(try await undoableVersions() == [1, 2])
    trail.isHolding.withLock { $0 = false }
    #expect(try await keptFiles(afterDays: 100) == 0)
  }

  @Test func withoutUndoDaysTheHistoryLastsWhileAnImportIsOpen() async throws {
    let brief = try await harness.restart { $0.undoDays = 0 }
    let master = brief.master
    let prompt = Expiry(
      undoDays: 0, state: master.state, log: master.log, keys: master.keys, audit: trail)
    let facts = RowFacts(type: RowHistory.importLeaseType, hasNoHistory: true)
    let lease = SealedRow(.typed, Array(repeating: 7, count: 16), facts)
    let before = object.labels(ofFile: 0)
    var imported = before.next()
    imported.command = [UInt8](repeating: 0xAA, count: 16)
    try await brief.owner.commit([before, lease])
    try await brief.owner.commit([imported])
    try await prompt.run()
    let request = ReadRowsRequest(selection: .commandDigits(imported.command.hex))
    let open = try await brief.owner.collect(MasterCloudMethods.readRows, request)
    #expect(open.flatMap(\.rows).map(\.version).sorted() == [1, 2])
    #expect(open.allSatisfy { $0.undoDays > 0 })

    try await brief.owner.commit([lease.next { $0.deleted = true }])
    try await prompt.run()
    let kept = try await brief.owner.rows(.historyOf(before.id)).filter { $0.id == before.id }
    #expect(kept.map(\.version) == [2])
    let ended = try await brief.owner.collect(MasterCloudMethods.readRows, request)
    #expect(ended.map(\.undoDays) == [0])
  }

  @Test func theRunningTimeIsNeverAheadOfTheLeadersClock() async throws {
    let clock = ManualClock()
    let workers = Workers(clock: clock, logger: CapturedLog().logger)
    expiry.startTicking(on: workers) { true }
    try await clock.advance(workers) {
      let running = try await harness.master.state.read { try $0.runningTime() }.milliseconds
      #expect(running <= clock.monotonicNanoseconds() / 1_000_000)
      return running >= 3 * RunningTime.tick.wholeMilliseconds
    }
    await workers.stop()
  }
}
