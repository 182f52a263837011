import Base
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import Enrollment

@Suite(.calls) struct RenewalPlanTests {
  private static let day: UInt64 = 86_400_000

  private func time(_ milliseconds: UInt64) -> Timestamp { Timestamp(milliseconds: milliseconds) }

  private func identity(days: UInt64) throws -> NodeIdentity {
    let authority = try TestAuthority()
    return NodeIdentity(
      identity: try authority.identity(.slave, "scs-1"),
      credentials: try authority.credentials(.slave, "scs-1"), startsAt: time(Self.day),
      expiresAt: time((1 + days) * Self.day))
  }

  @Test func aRenewalIsDueAtARandomTimeInTheLastThird() throws {
    let identity = try identity(days: 300)
    let early = RenewalPlan(of: identity, random: 0)
    #expect(!early.isDue(at: time(201 * Self.day - 1)))
    #expect(early.isDue(at: time(201 * Self.day)))
    #expect(early.milliseconds(from: time(200 * Self.day)) == Self.day)
    #expect(early.milliseconds(from: time(300 * Self.day)) == 0)
    // The random delay is at most ten days.
    let late = RenewalPlan(of: identity, random: 1)
    #expect(!late.isDue(at: time(211 * Self.day - 1)))
    #expect(late.isDue(at: time(211 * Self.day)))
  }

  @Test func aCertificateFromAClockThatWasAheadIsRenewedAtOnce() throws {
    var plan = RenewalPlan(of: try identity(days: 300), random: 0)
    #expect(plan.isDue(at: time(Self.day - 1)) && plan.milliseconds(from: time(1000)) == 0)
    plan.failed(at: time(1000), random: 0.5)
    #expect(plan.milliseconds(from: time(1000)) == 15_000)
    // A retry that was planned by the wrong clock does not wait for that time either.
    plan.failed(at: time(900 * Self.day), random: 0.5)
    #expect(plan.isDue(at: time(2 * Self.day)))
  }

  @Test func failedRenewalsAreRetriedWithBackoff() throws {
    var plan = RenewalPlan(of: try identity(days: 300), random: 0)
    let now = 201 * Self.day
    var waits: [UInt64] = []
    for _ in 0..<12 {
      plan.failed(at: time(now), random: 0.5)
      waits.append(plan.milliseconds(from: time(now)) / 1000)
    }
    #expect(waits == [15, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600, 3600, 3600])
    plan.failed(at: time(now), random: 0)
    #expect(plan.milliseconds(from: time(now)) == 2_880_000)
    plan.failed(at: time(now), random: 1)
    #expect(plan.milliseconds(from: time(now)) == 4_320_000)
  }

  @Test func theRetryComesBeforeTheCertificateExpires() throws {
    var plan = RenewalPlan(of: try identity(days: 300), random: 0)
    let end = 301 * Self.day
    for _ in 0..<10 { plan.failed(at: time(end - 400_000), random: 0.5) }
    #expect(plan.milliseconds(from: time(end - 400_000)) == 100_000)
    plan.failed(at: time(end - 100), random: 0.5)
    #expect(plan.milliseconds(from: time(end - 100)) == 1000)
    // After the expiry the usual delay applies.
    plan.failed(at: time(end + 1), random: 0.5)
    #expect(plan.milliseconds(from: time(end + 1)) == 3_600_000)
  }

  /// An authority that expires soon issues certificates that are due at once.
  @Test func aShortLivedCertificateIsNotRenewedWithoutAPause() throws {
    let plan = RenewalPlan(of: try identity(days: 0), random: 0, earliest: time(5 * Self.day))
    #expect(!plan.isDue(at: time(5 * Self.day - 1)))
    #expect(plan.isDue(at: time(5 * Self.day)))
  }
}
