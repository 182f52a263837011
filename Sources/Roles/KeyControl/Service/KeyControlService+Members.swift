import Base
import DaemonSupport
import Enrollment
import Messages
import RPC

/// Joining, renewing, revoking, and the officers' decisions.
extension KeyControlService {
  func registerMemberMethods(on router: inout Router) {
    router.unary(KeyControlMethods.join) { [self] in try await join($0, $1) }
    router.unary(KeyControlMethods.renew) { [self] in try await renew($0, $1) }
    router.unary(TrustMethods.createToken) { [self] in try await createToken($0, $1) }
    router.unary(TrustMethods.revokeMember) { [self] in try await revoke($0, $1) }
    router.unary(TrustMethods.releaseNode) { [self] in try await release($0.name, $1) }
    router.streaming(TrustMethods.listMembers) { [self] call in
      let name = try await call.receiveMessage().name
      for member in store.contents.state.members
      where name.isEmpty || member.name == name {
        try await call.send(member)
      }
    }
    router.streaming(TrustMethods.listDecisions) { [self] call in
      _ = try await call.receiveMessage()
      for decision in store.contents.state.decisions
      where decision.expiresAt > now {
        try await call.send(decision)
      }
    }
    router.unary(TrustMethods.signDecision) { [self] request, context in
      let decision = try await change(context) {
        try $0.sign(request, by: context.identity, at: $1)
      }
      context.audit(detail: "\(decision.id.hex): \(decision.statement.shortened(toBytes: 300))")
      return decision
    }
    router.unary(TrustMethods.takeEmergencyAccess) { [self] request, context in
      let (certificate, alarm) = try await change(context) {
        try $0.takeEmergencyAccess(context.identity, reason: request.reason, at: $1)
      }
      try await audit.record(AuditEvent(alarm))
      context.audit(detail: "serial \(certificate.serial.hex)")
      return EmergencyReply(certificate: certificate.der)
    }
  }

  /// Issues a certificate to a caller that may have none. The audit entry has the true reason of a
  /// refusal, which the reply may hide.
  private func issuing(_ context: CallContext, _ issue: () async throws -> Certificate) async throws
    -> JoinReply
  {
    do {
      let certificate = try await issue()
      context.audit(detail: "\(certificate.uri ?? ""), serial \(certificate.serial.hex)")
      var bulletin = certificate.identity.map(bulletin.narrowed) ?? Bulletin()
      // Anybody who has seen a certificate request can repeat it.
      bulletin.alarms = []
      return JoinReply(certificate: certificate.der, bulletin: bulletin)
    } catch let error as RPCError where error.reason == .standbyBehind {
      throw error
    } catch {
      // Only failures count against the limit, so anonymous callers cannot lock out a member with
      // a token or a key.
      let source = context.caller?.uri ?? context.network
      guard limiter.isOpen(to: source) else {
        throw RPCError(
          .tooManyFailedJoins, "too many failed joins from this network; try again in a few seconds"
        )
      }
      limiter.recordFailure(from: source)
      context.audit(detail: "\(error)")
      throw error
    }
  }

  private func join(_ request: JoinRequest, _ context: CallContext) async throws -> JoinReply {
    try await issuing(context) {
      let token = try await blocking { [self] in try tokens.record(of: request.token, clock: clock)
      }
      let identity = token.identity
      let key = try CertificateRequest(der: request.certificateRequest, allowing: identity)
        .publicKey
      if !identity.siteKeys.isEmpty { try checkNoKeyIsLost() }
      let (certificate, events) = try await change(context) { [self] contents, now in
        var addedBy = ""
        switch token.origin {
        case .sealKey(let replaces):
          if replaces, contents.member(named: identity.node) != nil {
            try contents.revoke(identity.node, by: "replaced by a new key", at: now)
          }
        case .officer(let digest):
          guard
            let officer = contents.state.members.first(where: {
              $0.keyDigest == digest && $0.vouchesForJoinFiles
            })
          else { throw JoinTokenError.orphaned }
          addedBy = officer.name
        }
        if identity.role == .keyControl { try prepareForStandby(&contents, at: now) }
        let certificate = try contents.admit(identity, key, addedBy: addedBy, policy, at: now)
        var events: [AuditEvent] = []
        if addedBy.isEmpty, let alarm = contents.noteAppointment(of: identity, policy, at: now) {
          events.append(AuditEvent(alarm))
        }
        if try contents.endFirstDay(joiner: identity, policy, at: now) {
          events.append(Self.endOfFirstDay)
        }
        // Use the token last, so that a refused request does not waste it.
        try tokens.claim(request.token)
        return (certificate, events)
      }
      // The token is spent, and the alarm is open even if the journal fails.
      for event in events { try? await audit.record(event) }
      return certificate
    }
  }

  private func prepareForStandby(_ contents: inout KeyStoreContents, at now: Timestamp) throws {
    let own = configuration.common
    contents.register(primary: own.node, at: now)
    let place = try contents.place(ofMember: own.node)
    contents.state.members[place].address = NodeAddress(
      node: own.node, role: Role.keyControl.rawValue,
      address: "\(own.announcedAddress(port: own.listen.port))")
    configuration.record(in: &contents.state)
  }

  private func renew(_ request: RenewRequest, _ context: CallContext) async throws -> JoinReply {
    try await issuing(context) {
      let key = try await compute {
        try CertificateRequest(der: request.certificateRequest).publicKey
      }
      let digest = key.digest
      let member = store.contents.state.members.first { $0.keyDigest == digest }
      if let member { try standby.requireCurrent(for: member.name) }
      // Callers without a certificate have no budget in the audit journal.
      if context.caller == nil, member != nil {
        guard limiter.isOpen(to: digest.hex) else {
          throw RPCError(.resourceExhausted, "this key renews too often")
        }
        limiter.recordFailure(from: digest.hex)
      }
      // Renewals must work on a full disk, so a crash may lose one. A later revocation must still
      // outlast that certificate, so its lifetime is at most the margin.
      let margin = KeyStoreContents.revocationMargin
      var policy = policy
      if policy.lifetime(of: member?.roleSet.first ?? .keyControl) > margin {
        if let reply = try? await change(context, { [policy] in try $0.renew(key, policy, at: $1) })
        {
          return reply
        }
        policy.certificateDays = Int(margin / Duration.days(1))
      }
      return try await change(context, mayWait: true) { [policy] in
        try $0.renew(key, policy, at: $1)
      }
    }
  }

  private func createToken(_ request: CreateTokenRequest, _ context: CallContext) async throws
    -> CreateTokenReply
  {
    let caller = context.identity
    let requests = try tokens.split(request)
    let members = try requests.map(tokens.check)
    let roles = Set(members.flatMap(\.roles))
    let site = members[0].site
    // The statement names the receiver of the token. Otherwise one thief could sign and take it.
    let proposal = Proposal(
      statement: "let \(caller.node) add "
        + members.map { "\($0.node) as \($0.roleNames)" }.joined(separator: ", "),
      site: Proposal.site(for: roles, at: site),
      needsSignatures: Proposal.needsSignatures(for: roles, at: site, by: caller))
    let officer = try await decide(proposal, context) { contents, _, _ in
      for member in members { try contents.checkMayJoin(member) }
      return try contents.officer(caller)
    }
    return try await blocking { [self] in
      let created = try requests.map {
        try tokens.create($0, origin: .officer(keyDigest: officer.keyDigest), clock: clock)
      }
      return CreateTokenReply(
        token: created.flatMap { $0.secret.withBytes { $0 } },
        expiresAtMilliseconds: created[0].expiresAt.milliseconds,
        authority: try store.contents.firstTrustedAuthority(at: now).der)
    }
  }

  private func revoke(_ request: MemberRequest, _ context: CallContext) async throws -> MemberRecord
  {
    try await context.confirmCallerWaits()
    let caller = context.identity
    let contents = store.contents
    guard !contents.isReplicated || request.name != contents.state.primary else {
      throw RPCError(.failedPrecondition, "\(request.name) is the primary; promote a standby first")
    }
    if contents.member(named: request.name) == nil,
      let identity = try await withdrawTokens(for: request.name, by: caller)
    {
      context.audit(detail: "the join files of \(identity.node)")
      return MemberRecord(
        name: identity.node, roles: identity.roleNames, revokedAtMilliseconds: now.milliseconds,
        revokedBy: caller.node)
    }
    // A caller repeats an unconfirmed revocation. It must not succeed while a join file has the
    // name.
    if contents.member(named: request.name) == nil,
      let revoked = contents.state.members.last(where: { $0.name == request.name }),
      try await blocking({ [tokens] in
        try tokens.records().allSatisfy { $0.identity.node != request.name }
      })
    {
      context.audit(detail: "\(revoked.name), who was revoked already")
      return revoked
    }
    let member = contents.state.members[try contents.place(ofMember: request.name)]
    let proposal = Proposal(
      statement: "revoke \(member.name) (\(member.roles), key \(member.keyDigest.hex.prefix(16)))",
      // For a member of another site, `main` must sign. Otherwise a stolen officer of the member's
      // site could refuse.
      site: member.site == caller.site
        ? Proposal.site(for: member.roleSet, at: member.site) : Identity.mainSite,
      needsSignatures: !member.answers(to: caller.node)
        && Proposal.needsSignatures(
          for: member.roleSet, at: member.site, by: caller, alone: Proposal.revokedAlone)
    )
    if member.answers(to: caller.node) { farewells.begin(of: member) }
    do {
      return try await decide(proposal, context) { contents, decision, now in
        guard contents.member(named: member.name)?.keyDigest == member.keyDigest else {
          throw RPCError(.aborted, "\(member.name) was changed a moment ago")
        }
        return try contents.revoke(
          member.name, by: proposal.needsSignatures ? decision.signers : caller.node, at: now)
      }
    } catch {
      if store.contents.member(named: member.name)?.keyDigest == member.keyDigest {
        farewells.end([member.keyDigest])
      }
      throw error
    }
  }

  private func release(_ node: String, _ context: CallContext) async throws -> Empty {
    guard Identity.isNodeName(node) else { throw RPCError(.invalidArgument, Identity.nodeNameRule) }
    let proposal = Proposal(
      statement: "let operators take \(node) out of service",
      needsSignatures: store.contents.member(named: node) != nil
        && !bulletin.released.contains(node))
    try await decide(proposal, context) { contents, _, now in contents.release(node, at: now) }
    return Empty()
  }

  /// Deletes the unused tokens for a name, if they are of the officer's site or the officer's own.
  private func withdrawTokens(for name: String, by caller: Identity) async throws -> Identity? {
    let origin = JoinTokens.Origin.officer(keyDigest: try store.contents.officer(caller).keyDigest)
    return try await blocking { [tokens] in
      try tokens.remove { record in
        // Tokens made with the seal key stay, because they must work against a stolen officer.
        guard case .officer = record.origin, record.identity.node == name else { return false }
        return record.identity.site == caller.site || record.origin == origin
      }.first?.identity
    }
  }
}
