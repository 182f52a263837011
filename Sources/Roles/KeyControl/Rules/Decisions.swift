import Base
import Enrollment
import Messages
import RPC

/// Something that an officer or an operator wants to do.
struct Proposal: Sendable {
  /// The sentence that officers sign. It names everything that their signatures permit.
  var statement: String
  /// The site to which one of the signing officers must belong. If it has no officer, one must
  /// belong to the site that runs the cluster.
  var site = Identity.mainSite
  /// Whether several officers must sign. If false, the calling officer decides alone.
  var needsSignatures = true

  /// The roles that one officer may add alone at their own site. All other roles hold keys, or have
  /// power over the whole cluster.
  static let addedAlone: Set<Role> = [.reader, .researcher, .uploader]
  /// The roles that one officer may revoke alone at their own site. A stolen key must end quickly,
  /// but one officer must not be able to stop other sites.
  static let revokedAlone = addedAlone.union([
    .admin, .auditor, .imageOwner, .imageUser, .gateway, .web, .participant,
  ])

  /// The site that must agree to a change of a member with these roles.
  static func site(for roles: Set<Role>, at site: String) -> String {
    roles.allSatisfy(\.servesOneSite) ? site : Identity.mainSite
  }

  static func needsSignatures(
    for roles: Set<Role>, at site: String, by officer: Identity, alone: Set<Role> = addedAlone
  ) -> Bool {
    site != officer.site || !roles.isSubset(of: alone)
  }
}

/// Decisions that take the signatures of several officers.
extension KeyStoreContents {
  enum Verdict<Value: Sendable>: Sendable {
    case done(Value, Decision)
    case pending(Decision)
  }

  private static let maximumDecisionsOfOfficer = 16

  private var officers: [MemberRecord] {
    state.members.filter { $0.isActive && $0.roleSet.contains(.officer) }
  }

  /// Carries a proposal out if it has its signatures, which are used up then. Otherwise opens a
  /// decision for it.
  mutating func decide<Value>(
    _ proposal: Proposal, by caller: Identity, _ policy: TrustPolicy, at now: Timestamp,
    _ act: (inout KeyStoreContents, Decision) throws -> Value
  ) throws -> Verdict<Value> {
    let requester = state.members[try place(ofMember: caller.node)]
    state.decisions.removeAll { $0.expiresAt <= now }
    var decision =
      state.decisions.first { $0.statement == proposal.statement }
      ?? Decision(
        id: Runtime.entropy.bytes(OpaqueIDKinds.Decision.byteCount), statement: proposal.statement,
        requestedBy: requester.name,
        expiresAtMilliseconds: (now + Duration.days(1)).milliseconds)
    state.decisions.removeAll { $0.statement == proposal.statement }
    let officers = officers
    decision.signatures.removeAll { signature in
      !officers.contains { $0.keyDigest == signature.keyDigest }
    }
    decision.site =
      [proposal.site, Identity.mainSite].first { site in officers.contains { $0.site == site } }
      ?? ""
    decision.needed = UInt32(state.signaturesNeeded(configured: policy.officersNeeded))
    // Act on a copy first, so that officers do not sign an action that would fail.
    var changed = self
    let value = try act(&changed, decision)
    guard proposal.needsSignatures, !decision.isComplete else {
      self = changed
      return .done(value, decision)
    }
    let others = state.decisions.filter { $0.requestedBy == decision.requestedBy }
    if others.count >= Self.maximumDecisionsOfOfficer {
      state.decisions.removeAll { $0.id == others[0].id }
    }
    state.decisions.append(decision)
    return .pending(decision)
  }

  mutating func sign(_ request: SignDecisionRequest, by caller: Identity, at now: Timestamp) throws
    -> Decision
  {
    let member = try officer(caller)
    guard
      let place = state.decisions.firstIndex(where: {
        $0.id == request.id && $0.expiresAt > now
      })
    else {
      throw RPCError(.noSuchDecision, "there is no such open decision")
    }
    var decision = state.decisions[place]
    guard
      Certificate(der: member.certificate)?.publicKey.isValid(
        request.signature, for: decision.signedBytes) == true
    else {
      throw RPCError(.badSignature, "the signature is not that of \(member.name)'s registered key")
    }
    // An officer who signs twice counts once.
    decision.signatures.removeAll { $0.keyDigest == member.keyDigest }
    decision.signatures.append(
      OfficerSignature(
        officer: member.name, keyDigest: member.keyDigest, signature: request.signature))
    state.decisions[place] = decision
    return decision
  }
}
