import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls, .teardown) struct SuccessionTests {
  /// A step is two days, because a node has 56 hours to renew. The person works every 30th step.
  @Test func twentyFiveYearsOfRenewalsOutlastTwoSuccessionsOfTheAuthority() async throws {
    let rules = try Rules()
    var nodes = [try rules.admit(.master, "mcs-1"), try rules.admit(.slave, "scs-1")]
    let person = try rules.admit(.reader, "eva").publicKey
    var serials: Set<[UInt8]> = []
    var issued = 0
    var trusted = [try rules.contents.authority(at: rules.now).certificate]
    func renew(_ key: PublicKey) throws -> Certificate {
      let new = try rules.contents.renew(key, rules.policy, at: rules.now)
      // Peers still have the bulletin of the step before.
      let issuer = try #require(trusted.first { new.isSigned(by: $0) })
      try #require(new.isValid(at: rules.now) && issuer.isValid(at: new.expiresAt))
      try #require(new.serial.count < 20 || (new.serial.count == 20 && new.serial[0] < 0x80))
      serials.insert(new.serial)
      issued += 1
      return new
    }
    for step in 1...25 * 366 / 2 {
      rules.now += .days(2)
      try rules.contents.maintain(rules.policy, at: rules.now, steady: .days(365))
      for (place, old) in nodes.enumerated() {
        try #require(old.isValid(at: rules.now))
        if old.isDue(at: rules.now) { nodes[place] = try renew(old.publicKey) }
      }
      if step.isMultiple(of: 30) {
        _ = try renew(person)
        await Task.yield()
      }
      guard rules.contents.trustedAuthorities != trusted.map(\.der) else { continue }
      trusted = rules.contents.trustedAuthorities.compactMap { Certificate(der: $0) }
      for node in nodes { #expect(trusted.contains { node.isSigned(by: $0) }) }
    }
    let successions = rules.contents.state.authorities.count - 1
    print("25 years: \(issued) renewals, \(successions) successions of the authority")
    #expect(successions == 3 && issued > 3000 && serials.count == issued)
    #expect(rules.contents.secrets.keys.filter { $0.name == .authority }.map(\.version) == [4])
    #expect(rules.contents.state.encoded().count < 8 << 10)
  }

  @Test func aMemberThatKnowsOnlyThePredecessorRenews() async throws {
    let rules = try Rules(daysAgo: 60, ["mcs-1": .master])
    try rules.change { try $0.addAuthority(usedFrom: $1 + .days(1), at: $1) }
    #expect(
      rules.refusal { try $0.addAuthority(usedFrom: $1, at: $1) }?.reason == .successionPending)
    try rules.contents.maintain(
      rules.policy, at: rules.now + .days(59), steady: .days(365))
    #expect(rules.contents.secrets[KeyID(.authority, 1)] == nil)
    let fixture = try await Fixture(rules)
    let folder = try TemporaryDirectory()
    try folder.install(fixture.member("mcs-1"))
    let renewed = try await fixture.enrollment(in: folder).loadOrJoin(joinFile: nil)
    #expect(renewed.credentials.authorityPEM == (try fixture.authority().certificate.pem))
    try await fixture.channel(.client(renewed.credentials)).call(TrustMethods.report)
  }

  @Test(arguments: [1971, 2069] as [UInt64], [false, true])
  func aWrongDateLeavesNoLastingHarm(year: UInt64, duringSuccession: Bool) throws {
    let rules = try Rules(["mcs-1": .master, "thief": .reader])
    try rules.revoke("thief")
    if duringSuccession {
      try rules.change {
        try $0.addAuthority(usedFrom: $1 + .days(1), at: $1)
      }
    }
    let today = rules.now
    let before = rules.contents
    for steady in [Duration.zero, Duration.days(6)] {
      rules.now = Timestamp.earliest + Duration.days(Int(year - 1970) * 365) + steady
      try rules.contents.maintain(rules.policy, at: rules.now, steady: steady)
      _ = try rules.renew("mcs-1")
    }
    rules.now = today
    #expect(rules.contents.authorityVersion(at: today) == 1)
    #expect(rules.contents.state.revocations == before.state.revocations)
    var rotated = rules.contents
    try rotated.addAuthority(
      usedFrom: today + .days(3),
      at: today + .days(1))
    for _ in 0..<24 {
      #expect(try rules.renew("mcs-1").isValid(at: rules.now))
      rules.now += .days(180)
      try rules.contents.maintain(rules.policy, at: rules.now, steady: .days(365))
    }
    #expect(rules.contents.trustedAuthorities.count == 1)
  }

  @Test func afterThirtyYearsOldMembersRenewAndNewOnesJoin() async throws {
    let rules = try Rules(daysAgo: 30 * 365, ["mcs-1": .master])
    let expired = try rules.contents.authority(at: rules.now)
    let fixture = try await Fixture(rules)
    let old = try TemporaryDirectory()
    try old.install(fixture.member("mcs-1"))
    let renewed = try await fixture.enrollment(in: old).loadOrJoin(joinFile: nil)
    try await fixture.channel(.client(renewed.credentials)).call(TrustMethods.report)

    let new = try TemporaryDirectory()
    let request = CreateTokenRequest(roles: "scs", name: "scs-1", lifetimeSeconds: 3600)
    let slave = try fixture.configuration.makeJoinFile(request, path: new.path("join"))
    _ = try await fixture.enrollment(in: new, as: slave).loadOrJoin(joinFile: new.path("join"))

    // Only a caller without a certificate accepts an expired authority, and only its own.
    var outdated = renewed.credentials
    outdated.authorityPEM = expired.certificate.pem
    #expect(try await fixture.channel(.client(outdated)).refusal(TrustMethods.report) != nil)
    let foreign = try Rules(daysAgo: 30 * 365).contents.authority(at: .earliest).certificate.pem
    let anonymous = try fixture.channel(.anonymous(authorityPEM: foreign))
    #expect(await anonymous.refusal(KeyControlMethods.renew)?.isAnswer == false)
  }

  @Test func aDateIsSteadyOverRestartsUntilItJumps() throws {
    let folder = try TemporaryDirectory()
    let days = [100, 101, 102, 9000, 9001, 103, 104]
    let dates = days.map { Timestamp.earliest + Duration.days($0) }
    let steady = dates.map { SteadyDate(folder: folder.path("")).observe($0) }
    let expected = [0, 1, 2, 0, 1, 0, 1].map { Duration.days($0) }
    #expect(steady == expected)
  }
}
