import Base
import Enrollment
import Keys
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import KeyControl

/// Officers and daemons call a running key control entity.
@Suite(.calls, .teardown) struct TrustServiceTests {
  private let fixture: Fixture
  private let eva: Channel

  init() async throws {
    let rules = try Rules(
      daysAgo: 5, ["mcs-1": .master, "mcs-2": .master, "mo-1": .imageOwner, "mu-1": .imageUser])
    rules.now += .days(5)
    for name in ["eva", "max", "ida"] { try rules.admit(.officer, name) }
    try rules.contents.addKey(.index, at: rules.now)
    fixture = try await Fixture(rules)
    eva = try fixture.channel(of: "eva")
  }

  /// Calls a method that needs signatures, signs, and calls it again.
  private func decide<Request, Reply>(_ method: Method<Request, Reply>, _ request: Request)
    async throws
  {
    for name in ["eva", "max"] {
      let id = await eva.refusal(method, request)?.detail(Decision.self)?.id
      let decision = try #require(try fixture.contents().state.decisions.first { $0.id == id })
      let signature = try fixture.key(of: name).signature(for: decision.signedBytes)
      try await fixture.channel(of: name).call(
        TrustMethods.signDecision, SignDecisionRequest(id: decision.id, signature: signature))
    }
    try await eva.call(method, request)
  }

  @discardableResult
  private func lead(_ name: String, _ report: LeaderReport) async throws -> ReportReply {
    try await fixture.channel(of: name).call(
      TrustMethods.report, NodeReport(leader: report, voters: report.voters))
  }

  private func token(_ roles: String, _ name: String) -> CreateTokenRequest {
    CreateTokenRequest(roles: roles, name: name, lifetimeSeconds: 600)
  }

  @Test func oneOfficerAloneHasNoPowerOverTheCluster() async throws {
    var errors = [
      await eva.refusal(TrustMethods.createToken, token("mu", "north/mu")),
      await eva.refusal(TrustMethods.revokeMember, MemberRequest(name: "mcs-1")),
      await eva.refusal(TrustMethods.revokeMember, MemberRequest(name: "max")),
      await eva.refusal(TrustMethods.orderErasure, ErasureOrder(site: "main", wholeSite: true)),
    ]
    for roles in ["mcs", "witness", "operator", "reader,officer", "mo", "mu", "scs", "auditor"] {
      errors.append(await eva.refusal(TrustMethods.createToken, token(roles, "new")))
    }
    #expect(errors.map { $0?.reason } == Array(repeating: .signaturesNeeded, count: 12))
    #expect(try fixture.contents().state.revocations.isEmpty)
    try await decide(TrustMethods.createToken, token("mcs", "new"))
    #expect(try fixture.configuration.tokens.sweep(clock: fixture.clock) == 1)
  }

  @Test func theTokenOfARevokedOfficerIsRefused() async throws {
    let made = try await fixture.channel(of: "ida").call(
      TrustMethods.createToken, token("reader", "spy"))
    try await decide(TrustMethods.revokeMember, MemberRequest(name: "ida"))
    let request = Requests.join(SecretBytes(made.token), try Fixture.identity(.reader, "spy"))
    #expect(await failure { try await fixture.anonymous().join(request) }?.reason == .badToken)
  }

  @Test func aThiefWhoRenewedIsLockedOutAndTheNameGetsANewKey() async throws {
    let folder = try TemporaryDirectory()
    let node = try Fixture.identity(.imageUser, "mu-1")
    let stolen = try fixture.member("mu-1")
    try folder.install(stolen)
    let enrollment = fixture.enrollment(in: folder, as: node)
    let renewed = try await enrollment.renew().credentials
    #expect(renewed.certificatePEM != stolen.certificatePEM)
    let open = fixture.channel(try .client(renewed))
    try await open.call(TrustMethods.report)
    try await eva.call(TrustMethods.revokeMember, MemberRequest(name: "mu-1"))
    let new = try await enrollment.join(fixture.joinFile(in: folder, .imageUser, "mu-1"))
    try await fixture.channel(.client(new.credentials)).call(TrustMethods.report)
    for channel in try [open] + [stolen, renewed].map({ fixture.channel(try .client($0)) }) {
      #expect(await channel.refusal(TrustMethods.report)?.message.contains("revoked") == true)
    }
    let request = RenewRequest(
      certificateRequest: CertificateRequest.der(for: node, key: try fixture.key(of: "mu-1")))
    let error = try await fixture.anonymous().refusal(KeyControlMethods.renew, request)
    #expect(error?.reason == .revoked)
  }

  @Test func onlyAVoterReportsForTheLogAndNoReportAloneRevokesAVoter() async throws {
    try await lead("mcs-1", LeaderReport(voters: ["mcs-1"]))
    for name in ["mcs-2", "mu-1", "eva"] {
      let reply = try await lead(name, LeaderReport(voters: [name]))
      #expect(reply.bulletin?.voters == ["mcs-1"] && reply.bulletin?.revocations == [])
    }
    try await lead("mcs-1", LeaderReport(voters: ["mcs-1", "mcs-2"]))
    let reply = try await lead("mcs-1", LeaderReport(voters: ["mcs-1"]))
    #expect(reply.bulletin?.voters == ["mcs-1", "mcs-2"] && reply.bulletin?.revocations == [])
  }

  @Test func aKeyIsRetiredOnlyWhenUnusedAndLeavesNoCopy() async throws {
    let old = KeyID(.index, 1)
    let retire = KeyControlMethods.retireKeys
    let request = KeysRequest(kind: .index, version: 1)
    func count(_ records: UInt64) async throws {
      let usage = KeyUsage(key: KnownKey(old), records: records)
      try await lead("mcs-1", LeaderReport(voters: ["mcs-1"], usage: [usage]))
    }
    let current = await eva.refusal(retire, KeysRequest(kind: .index, version: 2))
    #expect(current?.reason == .keyIsCurrent)
    #expect(await eva.refusal(retire, request)?.code == .unavailable)
    try await count(0)
    #expect(await eva.refusal(retire, request)?.reason == .keyInUse, "it is not closed")
    try await eva.call(KeyControlMethods.rewrapKeys)
    try await count(3)
    #expect(await eva.refusal(retire, request)?.reason == .keyInUse)
    try await count(0)
    let older = try fixture.folder.read("state/key-store")
    try await decide(retire, request)
    #expect(try fixture.contents().secrets[old] == nil)
    let repeated = try await eva.call(retire, request)
    #expect(repeated.keys.map(\.id) == [old])
    #expect(await eva.refusal(retire, KeysRequest(kind: .index, version: 9))?.reason == .noSuchKey)
    #expect(try fixture.folder.files(containing: KeyStoreFormat.magic) == ["state/key-store"])
    // The masters may be as old as a restored store, so the key must not be destroyed again.
    let ring = try await fixture.fetch(.imageUser, "mu-1")
    try await fixture.restart(with: older)
    #expect(try await fixture.fetch(.imageUser, "mu-1", known: ring).closed.map(\.id) == [old])
    #expect(try fixture.contents().secrets[old] != nil)
  }
}
