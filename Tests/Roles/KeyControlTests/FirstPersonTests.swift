import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// The end of the powers that `sfmedir init` gives to one person.
@Suite(.calls) struct FirstPersonTests {
  private let rules: Rules
  private var policy = TrustPolicy()

  init() throws {
    rules = try Rules()
    policy.officersNeeded = 1
    try join("admin", as: FirstPerson.roles)
  }

  private var needed: Int {
    rules.contents.state.signaturesNeeded(configured: policy.officersNeeded)
  }
  private var hasAdmin: Bool { rules.contents.member(named: "admin") != nil }

  /// - Parameter isOld: whether a program without the rule admits the member.
  private func join(_ name: String, as roles: Set<Role> = [.officer], isOld: Bool = false) throws {
    let identity = try #require(Identity(cluster: Fixture.cluster, roles: roles, node: name))
    try rules.change { contents, now in
      _ = try contents.admit(identity, SigningKey().publicKey, addedBy: "", policy, at: now)
      if !isOld { _ = try contents.endFirstDay(joiner: identity, policy, at: now) }
    }
  }

  private func restart() throws {
    try rules.change { try $0.endFirstDay(joiner: nil, policy, at: $1) }
  }

  @Test func theSecondOfficerEndsThePowersForGood() throws {
    try join("eva")
    try join("rita", as: [.reader])
    #expect(hasAdmin && needed == 1)
    #expect(rules.contents.rolesOfFirstPerson(policy) == FirstPerson.roles)
    try join("omar")
    #expect(!hasAdmin && needed == 2)
    #expect(rules.contents.rolesOfFirstPerson(policy) == [.admin, .operator])
    try join("admin", as: FirstPerson.maintainerRoles)
    try rules.revoke("omar")
    try restart()
    #expect(hasAdmin && needed == 2)
  }

  @Test func aReplacedOfficerIsNoSecondOne() throws {
    try join("eva")
    try rules.revoke("eva")
    try join("omar")
    #expect(hasAdmin && needed == 1)
  }

  @Test func theFirstPersonStaysUntilTheOfficersOfMainCanDecideAlone() throws {
    try join("eva")
    try join("north/ida")
    #expect(hasAdmin && needed == 2)
    try join("omar")
    #expect(!hasAdmin)
  }

  @Test mutating func aHigherSettingStaysAndLocksNobodyOut() throws {
    policy.officersNeeded = 3
    for name in ["eva", "omar"] { try join(name) }
    #expect(hasAdmin && needed == 3)
    try join("ida")
    #expect(!hasAdmin && needed == 3)
  }

  @Test func anUpgradedInstallationKeepsItsOnlyOperator() throws {
    for name in ["eva", "omar"] { try join(name, isOld: true) }
    #expect(needed == 1)
    try restart()
    #expect(hasAdmin && needed == 2)
    try join("otto", as: [.operator])
    #expect(!hasAdmin)
  }

  @Test func aClusterWithoutTheFirstPersonKeepsItsSetting() throws {
    let practice = try Rules(["operator-1": .officer, "eva": .officer, "omar": .officer])
    #expect(try !practice.change { try $0.endFirstDay(joiner: nil, policy, at: $1) })
    #expect(practice.contents.state.signaturesNeeded(configured: 1) == 1)
  }
}
