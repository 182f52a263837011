import Base
import Enrollment
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

@Suite(.calls) struct DecisionTests {
  private let rules: Rules

  init() throws {
    rules = try Rules(["eva": .officer, "max": .officer, "north/ida": .officer, "rob": .reader])
  }

  /// Returns the open decision, or nil if the proposal was carried out.
  private func propose(_ statement: String = "act", site: String = "") throws -> Decision? {
    let before = rules.contents.state.keys
    let verdict = try rules.contents.decide(
      Proposal(statement: statement, site: site), by: rules.identity("eva"), rules.policy,
      at: rules.now
    ) { contents, _ in try contents.addKey(.index, at: .earliest) }
    let open: Decision? = if case .pending(let decision) = verdict { decision } else { nil }
    #expect((rules.contents.state.keys == before) == (open != nil))
    return open
  }

  private func sign(_ decision: Decision?, _ names: String...) throws {
    let decision = try #require(decision)
    for name in names {
      try send(rules.key(name).signature(for: decision.signedBytes), decision, as: name)
    }
  }

  private func send(_ signature: [UInt8], _ decision: Decision, as name: String) throws {
    let request = SignDecisionRequest(id: decision.id, signature: signature)
    try rules.change { try $0.sign(request, by: rules.identity(name), at: $1) }
  }

  @Test func twoSignaturesPermitOneStatementOnce() throws {
    let first = try #require(try propose())
    try sign(first, "eva", "max")
    #expect(try propose("act otherwise") != nil)
    #expect(try propose() == nil)
    let second = try #require(try propose())
    #expect(errorOf { try sign(first, "max") }?.reason == .noSuchDecision)
    let replayed = try rules.key("max").signature(for: first.signedBytes)
    #expect(errorOf { try send(replayed, second, as: "max") }?.reason == .badSignature)
  }

  @Test func oneOfficerCountsOnceEvenWithANewKey() throws {
    try sign(propose(), "max", "max")
    #expect(try propose()?.signers == "max")
    try rules.revoke("max")
    try rules.admit(.officer, "max")
    try sign(rules.contents.state.decisions.first, "max")
    #expect(try propose()?.signers == "max")
  }

  @Test func onlyTheRegisteredKeyOfAnActiveOfficerSigns() throws {
    let decision = try #require(try propose())
    let own = try rules.key("eva").signature(for: decision.signedBytes)
    #expect(errorOf { try send(own, decision, as: "max") }?.reason == .badSignature)
    var harmless = decision
    harmless.statement = "do nothing"
    #expect(errorOf { try sign(harmless, "max") }?.reason == .badSignature)
    try rules.revoke("max")
    for name in ["rob", "max"] {
      #expect(errorOf { try sign(decision, name) }?.reason == .notRegistered)
    }
  }

  @Test func signaturesExpireAfterADay() throws {
    let decision = try propose()
    try sign(decision, "eva", "max")
    rules.now += .days(1)
    #expect(errorOf { try sign(decision, "north/ida") }?.reason == .noSuchDecision)
    #expect(try propose()?.signers == "")
  }

  @Test func aDecisionAboutASiteNeedsOneOfItsOfficers() throws {
    try sign(propose(site: "north"), "eva", "max")
    try sign(propose(site: "north"), "north/ida")
    #expect(try propose(site: "north") == nil)
  }
}
