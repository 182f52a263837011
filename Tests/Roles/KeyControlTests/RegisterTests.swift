import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct RegisterTests {
  private let rules: Rules

  init() throws { rules = try Rules(["eva": .officer, "scs-1": .slave]) }

  @Test func thereIsNoNewCertificateBeforeTheLastThird() throws {
    for (role, hours) in [(Role.master, 168), (.reader, 12)] {
      let first = try rules.admit(role, role.rawValue)
      let start = Timestamp(milliseconds: rules.now.milliseconds / 1000 * 1000)
      #expect(first.expiresAt == start + Duration.hours(hours))
      let hoursBeforeDue: Int = hours * 2 / 3 - 1
      rules.now += .hours(hoursBeforeDue)
      #expect(try rules.renew(role.rawValue).der == first.der)
      rules.now += .hours(1)
      let second = try rules.renew(role.rawValue)
      #expect(
        rules.contents.member(named: role.rawValue)?.serials == [first.serial, second.serial])
    }
  }

  @Test func aNameHasOneKeyAndAKeyHasOneName() throws {
    let stolen = try rules.key("scs-1")
    #expect(errorOf { try rules.admit(.slave, "scs-1") }?.reason == .nameTaken)
    #expect(errorOf { try rules.admit(.reader, "scs-1") }?.reason == .nameTaken)
    #expect(errorOf { try rules.admit(.slave, "scs-2", key: stolen) }?.reason == .keyUsed)
    try rules.revoke("scs-1")
    #expect(errorOf { try rules.admit(.slave, "scs-1", key: stolen) }?.reason == .keyUsed)
    try rules.admit(.slave, "scs-1")
  }

  @Test func aRevokedKeyIsNotRenewedAfterItsRevocationHasLapsed() throws {
    try rules.revoke("scs-1")
    rules.now += .days(40)
    try rules.contents.maintain(rules.policy, at: rules.now, steady: .days(365))
    #expect(rules.contents.state.revocations.isEmpty)
    #expect(errorOf { try rules.renew("scs-1") }?.reason == .revoked)
  }

  private func emergency(_ name: String, _ why: String = "stroke") throws -> Certificate {
    try rules.change { try $0.takeEmergencyAccess(rules.identity(name), reason: why, at: $1).0 }
  }

  @Test func emergencyAccessLastsAnHourAndRaisesAnAlarm() throws {
    #expect(errorOf { try emergency("scs-1") }?.reason == .notRegistered)
    #expect(errorOf { try emergency("eva", " ") } != nil)
    for _ in 0..<3 {
      let certificate = try emergency("eva")
      #expect(certificate.identity?.roles == [.reader, .officer])
      #expect(certificate.isValid(at: rules.now + .seconds(3599)))
      #expect(!certificate.isValid(at: rules.now + .seconds(3600)))
    }
    #expect(errorOf { try emergency("eva") } != nil)
    #expect(Set(rules.contents.state.alarms.map(\.atMilliseconds)).count == 3)
    #expect(try rules.renew("eva").identity?.roles == [.officer])
  }

  @Test func anOlderRegisterTakesBackOnlyWhatTheAuthoritySigned() throws {
    let before = rules.contents
    let genuine = try rules.admit(.officer, "max")
    let others = [try emergency("max"), try Rules().admit(.officer, "max")]
    try rules.revoke("scs-1")
    var forged = rules.contents.state.revocations[0]
    forged.keyDigest = try rules.key("eva").publicKey.digest
    func isTaken(_ certificate: Certificate, from caller: Identity?) throws -> Bool {
      var old = before
      let report = NodeReport(certificate: certificate.der, lostRevocations: [forged])
      try old.restore(from: report, of: #require(caller), at: rules.now)
      return old != before
    }
    for other in others { #expect(try !isTaken(other, from: other.identity)) }
    #expect(try !isTaken(genuine, from: Fixture.identity(.reader, "thief")))
    #expect(try isTaken(genuine, from: genuine.identity))
  }
}
