import Base
import Foundation
import Messages
import RPC
import Shadows
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Limits of repair, crashes during moves, and random sequences of failures.
extension RepairTests {
  @Test func reconciliationContinuesAfterTheListOfBadShadowsWasFull() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    let objects = try await Self.put(12, on: harness)
    try #require(try await harness.master.state.shadowCount(on: "scs-1") > 4)
    await harness.slaves[0].kill()
    try await harness.master.poller.poll()
    try FileManager.default.removeItem(atPath: harness.slaves[0].directory.path("segments"))
    try await Self.restart(harness.slaves[0], on: harness)
    let bad = BadShadows(maximumNames: 3)
    let reconciler = harness.reconciler(recordingIn: bad)
    #expect(try await !reconciler.run("scs-1").isWhole)
    #expect(bad.count(on: "scs-1") == 3)
    for name in bad.names(on: "scs-1") { bad.remove(name, on: "scs-1") }
    #expect(try await !reconciler.run("scs-1").isWhole)
    try await harness.repairRound()
    try await Self.expectWhole(objects, on: harness, shadows: 3)
  }

  @Test func aSlaveThatLostManyShadowsGetsNoneUntilItIsActivated() async throws {
    let harness = try await Self.harness(slaves: 4, sharing: Sharing(threshold: 2, shadowCount: 3))
    _ = try await Self.put(1, on: harness)
    for number in 0..<PlacementPolicy.toleratedLosses {
      #expect(harness.accepts("scs-1", for: .repair))
      var name: [UInt8] = []
      name.append(bigEndian: number)
      harness.master.bad.insert(name + name, on: "scs-1")
    }
    #expect(!harness.accepts("scs-1", for: .repair))
    #expect(try await harness.status().slaves[0].distrusted)
    try await Self.set("scs-1", .active, on: harness)
    #expect(harness.accepts("scs-1", for: .repair))
  }

  /// A hostile slave may send any list.
  @Test(arguments: ["endless", "unordered", "short", "many"])
  func hostileListsEndTheReconciliation(_ kind: String) async throws {
    let authority = try TestAuthority()
    let group = EventLoopGroup(count: 1)
    let logger = MasterServiceTests.quietLogger
    var router = Router()
    router.unary(SlaveCloudMethods.slaveStatus) { _, _ in
      SlaveStatusReply(storedBytes: .max, freeBytes: .max)
    }
    router.unary(SlaveCloudMethods.listShadows) { request, _ in
      var reply = ListShadowsReply(more: true)
      switch kind {
      case "endless": break
      case "unordered":
        reply.names = [[UInt8](repeating: 9, count: 16), [UInt8](repeating: 3, count: 16)]
      case "short": reply.names = [[1]]
      default:
        reply.names = (0..<Int(request.limit) + 1).map { number in
          var name: [UInt8] = []
          name.append(bigEndian: UInt64(number))
          name.append(bigEndian: UInt64(0))
          return name
        }
      }
      return reply
    }
    let server = try TestServers.serve(
      router, as: try authority.identity(.slave, "scs-1"), group, logger)
    let harness = try await MasterHarness(
      slaves: 0, authority: authority, reusing: [], background: false,
      change: { $0.slaves = [SlaveAddress(node: "scs-1", address: server.address)] })
    let reconciler = harness.reconciler()
    if kind == "endless" {
      #expect(try await reconciler.run("scs-1") == ShadowReconciler.Result())
    } else {
      await #expect(throws: RPCError.self) { try await reconciler.run("scs-1") }
    }
    try await harness.repairRound()
    _ = try await harness.status()
    await server.shutdown(graceMilliseconds: 0)
  }

  @Test func repairKeepsItsRateAndRestsWhileOtherCallsRun() async throws {
    let clock = ManualClock()
    var configuration = RepairConfiguration()
    configuration.bytesPerSecond = 1000
    configuration.shareWhenBusy = 0.25
    let pace = RepairPace(configuration, foreground: ForegroundGauge(), clock: clock)
    // At 1000 bytes per second, 500 bytes take half a second. A write during that time extends it.
    func time(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
    pace.record(500, at: time(1000))
    #expect(pace.nextWriteAt.withLock { $0 } == time(1500))
    pace.record(1000, at: time(1200))
    #expect(pace.nextWriteAt.withLock { $0 } == time(2500))
    pace.record(1000, at: time(9000))
    #expect(pace.nextWriteAt.withLock { $0 } == time(10_000))
    // Work has a quarter of the time.
    #expect(pace.rest(after: .seconds(1)) == Duration.seconds(3))
    configuration.shareWhenBusy = 1
    let unlimited = RepairPace(configuration, foreground: ForegroundGauge(), clock: clock)
    #expect(unlimited.rest(after: .seconds(5)) == Duration.zero)
    let gauge = ForegroundGauge()
    #expect(!gauge.now.isBusy)
    try await gauge.run {
      #expect(gauge.now.isBusy)
      #expect(gauge.now.begun == 1)
    }
    #expect(!gauge.now.isBusy)
  }

  @Test func progressReportsRateAndRemainingTime() throws {
    let clock = ManualClock()
    let progress = RepairProgress(clock: clock)
    progress.begin(files: 4, shadows: 8, bytes: 8000, fewestLossesSurvived: 1, lostFiles: 0)
    let id = try #require(ObjectID([UInt8](repeating: 1, count: 16)))
    for _ in 0..<3 {
      progress.wrote(bytes: 1000, rebuilt: true)
      progress.finished(id, files: 1, shadows: 1, bytes: 1000, waiting: 0, problem: nil)
      clock.advance(seconds: 1)
    }
    var status = progress.status
    // The first write only marks the start, so two writes count over three seconds.
    #expect(status.bytesPerSecond == 666)
    #expect(status.pendingBytes == 5000 && status.secondsLeft == 7)
    #expect(status.doneShadows == 3 && status.pendingShadows == 5 && status.pendingFiles == 1)
    // The pass left a shadow, so the next one continues the count.
    progress.finished(id, files: 1, shadows: 5, bytes: 5000, waiting: 5, problem: "no slave")
    progress.begin(files: 1, shadows: 5, bytes: 5000, fewestLossesSurvived: 1, lostFiles: 0)
    #expect(progress.status.doneShadows == 3)
    progress.begin(files: 0, shadows: 0, bytes: 0, fewestLossesSurvived: nil, lostFiles: 0)
    progress.begin(files: 1, shadows: 1, bytes: 10, fewestLossesSurvived: 0, lostFiles: 0)
    status = progress.status
    #expect(status.doneShadows == 0 && status.rebuiltShadows == 3 && status.madeBytes == 3000)
    clock.advance(seconds: 61)
    #expect(progress.status.bytesPerSecond == 0)
  }

  @Test func theNextMasterCompletesAMoveAfterACrashAtAnyStep() async throws {
    for commands in 0...4 {
      for answersLast in [true, false] where commands > 0 || answersLast {
        let harness = try await Self.harness(
          slaves: 6, sharing: Sharing(threshold: 2, shadowCount: 4))
        let object = try #require(try await Self.put(1, on: harness).first)
        let id = try #require(ObjectID(object.record.objectID))
        let stored = try #require(try await harness.master.state.object(id))
        let victims = Array(stored.placements.map(\.slave).sorted().prefix(2))
        for victim in victims { try await Self.set(victim, .draining, on: harness) }
        let master = harness.master
        let mover = ShadowMover(
          placement: harness.configuration.placement, state: master.state,
          log: CrashingLog(master.log, commands: commands, answersLast: answersLast),
          slaves: master.slaves, keys: master.keys, reader: master.reader, bad: master.bad,
          active: ActiveSet(), progress: RepairProgress())
        let outcome = await mover.restore(id)
        #expect((outcome.problem == nil) == (commands == 4 && answersLast))

        let next = try await harness.restart(
          sharing: Sharing(threshold: 2, shadowCount: 4), background: false,
          change: Self.repairAtOnce)
        try await next.master.sweeper.sweep()
        try await next.repairRound()
        try await next.master.sweeper.sweep()
        try await Self.expectWhole([object], on: next, shadows: 4)
        // No slave has a surplus shadow.
        #expect(try await next.shadowsOnSlaves() == 4)
        #expect(try await next.master.state.pendingMoves().isEmpty)
        // Otherwise the slaves of all rounds would run until the end of the test.
        await next.stopAll()
      }
    }
  }
}
