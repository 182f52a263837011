import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import Audit

@Suite(.calls) struct LossAlarmTests {
  private let directory: TemporaryDirectory
  private let disk = FillableDisk()
  private let clock = ManualClock()

  init() throws { directory = try TemporaryDirectory() }

  /// Starts a daemon's audit, checks these counts, and acknowledges the alarm. Returns the texts of
  /// the alarms that were open.
  private func alarmsOfARun(_ counts: [UInt64]) async throws -> [String] {
    let log = AuditLog(
      AuditFolder(directory.path, disk: disk), node: identity(.master, "mcs-1"),
      settings: AuditSettings(), workers: Workers(clock: clock, logger: CapturedLog().logger))
    await log.start()
    let alarm = LossAlarm("mass removal", undoDays: 14, audit: log)
    for count in counts { try await alarm.check(count, of: 100, "files") }
    let closed = log.alarms.close(log.alarms.open, by: "eva")
    await log.stop()
    return closed.map(\.detail)
  }

  @Test func anAcknowledgedAlarmReturnsAfterARestartOnlyForFurtherLosses() async throws {
    #expect(try await alarmsOfARun([30]) == ["30 of 100 files"])
    #expect(try await alarmsOfARun([30, 49]) == [])
    #expect(try await alarmsOfARun([50]) == ["50 of 100 files"])
    #expect(try await alarmsOfARun([5, 25]) == ["25 of 100 files"])
    // The files of the last alarm have expired, so these are others.
    clock.advance(seconds: 15 * 86_400)
    #expect(try await alarmsOfARun([25]) == ["25 of 100 files"])
  }

  @Test func restartsHideNoLossesAfterTheCountHasFallen() async throws {
    #expect(try await alarmsOfARun([90]) == ["90 of 100 files"])
    #expect(try await alarmsOfARun([0, 15]) == [])
    #expect(try await alarmsOfARun([15, 30]) == ["30 of 100 files"])
    #expect(try await alarmsOfARun([30]) == [])
  }
}
