import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import DaemonSupport

@Suite(.calls) struct PurgeScheduleTests {
  private let folder: TemporaryDirectory
  private let clock = ManualClock()
  /// The log index of each purge.
  private let purges = Locked<[UInt64]>([])

  init() throws { folder = try TemporaryDirectory() }

  private func start(failures: Int = 0) -> PurgeSchedule {
    PurgeSchedule(stateDirectory: folder.path, clock: clock, logger: CapturedLog().logger) {
      index in
      purges.withLock { $0.append(index) }
      if purges.withLock({ $0.count }) <= failures { throw RPCError(.unavailable, "disk is full") }
      return []
    }
  }

  @Test func aNodePurgesEveryTwentyEightDaysDespiteRestarts() async throws {
    for day in 0...56 {
      try await start().purgeIfDue()
      #expect(purges.withLock { $0.count } == day / 28)
      clock.advance(seconds: 86_400)
    }
  }

  @Test func aRoundIsConfirmedOnlyAfterItSucceeded() async throws {
    let schedule = start(failures: 1)
    await schedule.request(PurgeRound(number: 5, logIndex: 9))
    await #expect(throws: RPCError.self) { try await schedule.purgeIfDue() }
    let (result, problem) = await schedule.status
    #expect(result.round == 0 && problem.contains("disk is full"))
    for _ in 0..<2 { try await schedule.purgeIfDue() }
    #expect(purges.withLock { $0 } == [9, 9])
    #expect(await start().status.0.round == 5)
  }
}
