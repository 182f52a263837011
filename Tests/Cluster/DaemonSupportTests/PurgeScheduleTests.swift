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
  private let sites = Locked<[Set<String>]>([])

  init() throws { folder = try TemporaryDirectory() }

  private func start(failures: Int = 0, isSlave: Bool = false) -> PurgeSchedule {
    PurgeSchedule(
      stateDirectory: folder.path, isSlave: isSlave, clock: clock, logger: CapturedLog().logger
    ) { index, erased in
      sites.withLock { $0.append(erased) }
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

  @Test func aRoundCoversOnlyTheErasuresSinceTheLastOneUnlessAWholeRoundWasMissed() async throws {
    let schedule = start()
    let north = SitePurge(site: "north", round: 5)
    let rounds = [
      PurgeRound(number: 5, sites: [north]),
      PurgeRound(number: 6, sites: [north, SitePurge(site: "main", round: 6)]),
      PurgeRound(number: 8, sites: [SitePurge(site: "main", round: 8)], wholeRound: 7),
      PurgeRound(number: 9, sites: [SitePurge(site: "main", round: 9)], wholeRound: 7),
    ]
    for round in rounds {
      await schedule.request(round)
      try await schedule.purgeIfDue()
    }
    #expect(sites.withLock { $0 } == [["north"], ["main"], [], ["main"]])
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

  @Test func aSlavePurgesForAnErasureOnlyAfterTheDestructionEvenIfItMissedThatRound() async throws {
    let schedule = start(isSlave: true)
    func round(_ number: UInt64, destroying: UInt64, whole: UInt64 = 0) async throws -> Int {
      await schedule.request(
        PurgeRound(
          number: number, sites: [SitePurge(site: "main", round: number)], wholeRound: whole,
          destroyingRound: destroying))
      try await schedule.purgeIfDue()
      #expect(await schedule.status.0.round == number)
      return purges.withLock { $0.count }
    }
    #expect(try await round(1, destroying: 0) == 0)
    #expect(try await round(2, destroying: 2) == 1)
    #expect(try await round(3, destroying: 2) == 1)
    #expect(try await round(5, destroying: 4) == 2)
    #expect(try await round(7, destroying: 4, whole: 6) == 3)
    // A round without a purge does not delay the regular one.
    clock.advance(seconds: 27 * 86_400)
    #expect(try await round(8, destroying: 4, whole: 6) == 3)
    clock.advance(seconds: 86_400)
    try await schedule.purgeIfDue()
    #expect(purges.withLock { $0.count } == 4)
  }
}
