import Base
import Messages
import RPC
import Shadows
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// The explanation of an object's shadows. Its numbers must be consistent.
extension RepairTests {
  private static func states(_ reply: ExplainObjectReply) -> [ShadowState: Int] {
    reply.shadows.reduce(into: [:]) { $0[$1.state, default: 0] += 1 }
  }

  /// Slaves that store shadows but refuse to return them.
  private static func refusing(
    _ count: Int, _ authority: TestAuthority
  ) throws -> [SlowSlave] {
    let refusal = RPCError(.internalError, "reads are disabled")
    return try (1...count).map { try SlowSlave("scs-r\($0)", authority, refusal: refusal) }
  }

  @Test func everyShadowHasExactlyOneState() {
    let availability: [SlaveAvailability] = [
      .good, .good, .away, .away, .leaving, .leaving, .lost, .lost,
    ]
    let places = availability.indices.map {
      ObjectSharing.Place(index: UInt32($0), slave: "scs-\($0)", name: [UInt8($0)])
    }
    func check(threshold: Int) -> ObjectHealth {
      ObjectHealth(
        places, threshold: threshold, availability: { availability[Int($0.dropFirst(4))!] },
        isBad: { $0.index % 2 == 1 })
    }
    let health = check(threshold: 2)
    #expect(health.good == 2)
    #expect(health.awayIndices == [2] && health.away == 1)
    #expect(
      health.faults
        == [1: .bad, 3: .bad, 4: .leaving, 5: .bad, 6: .lost, 7: .lost])
    #expect(health.margin == 0 && !health.isLost)
    #expect(!health.isWhole && health.hasLosses)
    #expect(check(threshold: 5).margin == -3 && check(threshold: 5).isLost)
  }

  @Test func unreadShadowsBeyondTheMarginCountAsMissing() async throws {
    let authority = try TestAuthority()
    let refusing = try Self.refusing(3, authority)
    let harness = try await MasterHarness(
      slaves: 2, extra: refusing, sharing: Sharing(threshold: 3, shadowCount: 5),
      authority: authority, background: false, change: { $0.repair.repairAfter = .seconds(3600) })
    let object = try #require(try await Self.put(1, on: harness).first)
    // Without verification, slaves that answer status calls count as good.
    var reply = try await Self.explain(object, on: harness)
    #expect(Self.states(reply) == [.good: 5])
    #expect(reply.good == 5 && reply.lossesSurvived == 2 && reply.missing == 0)
    #expect(reply.mostOnAHost == 1 && !reply.verified)
    #expect(reply.plan.isEmpty)
    // An unreadable shadow on a draining slave counts like other unreadable ones.
    try await Self.set("scs-r1", .draining, on: harness)
    reply = try await Self.explain(object, on: harness)
    #expect(Self.states(reply) == [.good: 4, .leaving: 1] && reply.good == 5)
    reply = try await Self.explain(object, on: harness, verify: true)
    #expect(Self.states(reply) == [.good: 2, .unread: 3] && reply.good == 2 && reply.missing == 1)
    try await Self.set("scs-r1", .active, on: harness)
    reply = try await Self.explain(object, on: harness, verify: true)
    #expect(!reply.plan.isEmpty)
    // The two slaves that return their shadows crash one after the other.
    for away in 0...2 {
      if away > 0 {
        await harness.slaves[away - 1].kill()
        try await harness.master.poller.poll()
      }
      reply = try await Self.explain(object, on: harness)
      #expect(reply.good == 5 - away && reply.missing == 0)
      #expect(reply.lossesSurvived == 2 - away)
      reply = try await Self.explain(object, on: harness, verify: true)
      #expect(Self.states(reply)[.good, default: 0] == 2 - away)
      #expect(Self.states(reply)[.away, default: 0] == away)
      #expect(Self.states(reply)[.unread] == 3)
      #expect(reply.good == 2 - away && reply.lossesSurvived == 0 && reply.missing == 1 + away)
      #expect(reply.mostOnAHost == (away < 2 ? 1 : 0) && reply.verified)
      for shadow in reply.shadows where shadow.state == .unread {
        #expect(shadow.remark.contains("reads are disabled"))
      }
    }
  }

  @Test func aCancelledPollLeavesTheSlavesReachable() async throws {
    let harness = try await MasterHarness(slaves: 3, background: false)
    let slaves = harness.master.slaves
    await Task {
      withUnsafeCurrentTask { $0?.cancel() }
      await slaves.poll()
    }.value
    #expect(harness.slaves.allSatisfy { slaves.isReachable($0.node) })
  }

  /// Every check of the slaves' health reads the clock. If the reply used two checks, a slave would
  /// become silent between them here.
  @Test func theExplanationUsesOneCheckOfTheSlaves() async throws {
    let authority = try TestAuthority()
    let refusing = try Self.refusing(2, authority)
    let harness = try await MasterHarness(
      slaves: 2, extra: refusing, sharing: Sharing(threshold: 2, shadowCount: 4),
      authority: authority, background: false,
      change: { $0.repair.repairAfter = .seconds(3600) })
    let object = try #require(try await Self.put(1, on: harness).first)
    let slaves = harness.master.slaves
    harness.clock.before(reading: 2) { [weak slaves] in
      slaves?.reportFailure(of: "scs-r1", RPCError(.unavailable, "no answer"))
    }
    let reply = try await Self.explain(object, on: harness, verify: true)
    #expect(Self.states(reply) == [.good: 2, .unread: 2])
    #expect(reply.good == 2 && reply.lossesSurvived == 0 && reply.missing == 0)
  }
}
