import Base
import Enrollment
import Keys
import Messages
import RPC

extension MemberRecord {
  var isActive: Bool { revokedAtMilliseconds == 0 }
  var site: String { Identity.site(of: name) }
  var roleSet: Set<Role> { Role.parse(roles) ?? [] }

  func answers(to other: String) -> Bool { isActive && name == other }
}

extension Identity {
  /// The keys that a site must have for this member. A user's daemon seals lists and settings.
  var siteKeys: [KeyName] {
    [.identity(of: site), .image(CollectionName(site: site))].filter {
      role.profile.keys.contains($0.kind)
    }
  }
}

extension Revocation {
  fileprivate var signedBytes: [UInt8] {
    Array("sfmedir-revocation-1\n\(keyDigest.hex)\n\(untilMilliseconds)".utf8)
  }
}

/// The register of members. Invariant: each name has at most one active key.
extension KeyStoreContents {
  private static let maximumMembers = 20_000
  private static let maximumMembersOfSite = 2000
  private static let keptSerials = 16
  private static let keptAlarms = 256
  /// How long a revocation is still published after the key's last certificate has expired.
  static let revocationMargin = Duration.days(30)

  func member(named name: String) -> MemberRecord? { state.members.first { $0.answers(to: name) } }

  func members(_ role: Role, of site: String) -> [MemberRecord] {
    state.members.filter { $0.isActive && $0.site == site && $0.roleSet == [role] }
  }

  /// Returns the public keys of all active participants.
  ///
  /// - Parameter known: an earlier result. It saves reading the certificates again.
  func participantKeys(reusing known: [ParticipantKey]) -> [ParticipantKey] {
    let keys = Dictionary(known.map { (sha256($0.nodeKey), $0.nodeKey) }) { first, _ in first }
    let participants = state.members.filter { $0.isActive && $0.roles == Role.participant.rawValue }
    return participants.compactMap { member in
      (keys[member.keyDigest] ?? Certificate(der: member.certificate)?.publicKey.point).map {
        ParticipantKey(name: member.name, nodeKey: $0)
      }
    }
  }

  func place(ofMember name: String) throws(RPCError) -> Int {
    guard let place = state.members.firstIndex(where: { $0.answers(to: name) }) else {
      throw RPCError(
        .noSuchMember, "the register has no active member '\(name.shortened(toBytes: 127))'")
    }
    return place
  }

  /// The entry of an officer who calls.
  func officer(_ caller: Identity) throws(RPCError) -> MemberRecord {
    guard let member = member(named: caller.node), member.roleSet.contains(.officer) else {
      throw RPCError(.notRegistered, "\(caller.node) is not a registered officer")
    }
    return member
  }

  func checkIsFree(_ name: String) throws(RPCError) {
    guard member(named: name) == nil else {
      throw RPCError(
        .nameTaken, "the name '\(name)' has a valid key; revoke it first, or choose another name")
    }
  }

  func checkMayJoin(_ identity: Identity) throws(RPCError) {
    try checkIsFree(identity.node)
    // The masters would erase what a new daemon stores under new keys.
    let running = state.erasures.filter { $0.outcome == nil }.compactMap(\.order)
    guard
      identity.siteKeys.isEmpty
        || !running.contains(where: { $0.wholeSite && $0.site == identity.site })
    else {
      throw RPCError(.nameTaken, "the files of the site '\(identity.site)' are being erased")
    }
  }

  /// Registers a key and issues its first certificate. For the first daemons of a site it also
  /// creates the site's keys.
  mutating func admit(
    _ identity: Identity, _ key: PublicKey, addedBy: String, _ policy: TrustPolicy,
    at now: Timestamp
  ) throws -> Certificate {
    try register(identity, key, addedBy: addedBy, at: now)
    for name in identity.siteKeys where currentKey(name)?.state != .open {
      try addKey(name, at: now)
    }
    return try issue(identity, key, to: state.members.count - 1, policy, at: now)
  }

  private mutating func register(
    _ identity: Identity, _ key: PublicKey, addedBy: String, at now: Timestamp
  ) throws {
    try checkMayJoin(identity)
    let digest = key.digest
    guard !state.members.contains(where: { $0.keyDigest == digest }), !isRevoked(digest) else {
      throw RPCError(.keyUsed, "this key was registered before; make a new one")
    }
    if isFull(identity.site) {
      state.members.removeAll {
        !$0.isActive && $0.site == identity.site
          && $0.expiresAt + Self.revocationMargin < now
      }
    }
    guard !isFull(identity.site) else {
      throw RPCError(
        .registerFull,
        "the register takes \(Self.maximumMembersOfSite) keys of a site "
          + "and \(Self.maximumMembers) in all")
    }
    state.releases.removeAll { $0.node == identity.node }
    state.members.append(
      MemberRecord(
        name: identity.node, roles: identity.roleNames, keyDigest: digest,
        joinedAtMilliseconds: now.milliseconds, addedBy: addedBy))
  }

  private func isFull(_ site: String) -> Bool {
    state.members.count >= Self.maximumMembers
      || state.members.count { $0.site == site } >= Self.maximumMembersOfSite
  }

  func isRevoked(_ digest: [UInt8]) -> Bool {
    state.revocations.contains { $0.keyDigest == digest }
  }

  private mutating func issue(
    _ identity: Identity, _ key: PublicKey, to place: Int, _ policy: TrustPolicy, at now: Timestamp
  ) throws -> Certificate {
    let certificate = try authority(at: now).issue(
      identity, key, lifetime: policy.lifetime(of: identity.role), at: now)
    state.members[place].certificate = certificate.der
    record(certificate, of: place)
    return certificate
  }

  private mutating func record(_ certificate: Certificate, of place: Int) {
    var member = state.members[place]
    member.serials = (member.serials + [certificate.serial]).suffix(Self.keptSerials)
    member.expiresAtMilliseconds = max(
      member.expiresAtMilliseconds, certificate.expiresAt.milliseconds)
    state.members[place] = member
  }

  /// Issues a certificate for a registered key. Before the last third of the present one's life it
  /// returns that one, so that a member can retry after a lost reply.
  mutating func renew(_ key: PublicKey, _ policy: TrustPolicy, at now: Timestamp) throws
    -> Certificate
  {
    let digest = key.digest
    guard let place = state.members.firstIndex(where: { $0.keyDigest == digest }) else {
      throw RPCError(.notRegistered, "this key is not in the register")
    }
    let member = state.members[place]
    // A standby needs its registered key only to fetch the first root.
    guard member.isActive, member.roleSet != [.keyControl] || member.address == nil,
      let identity = Identity(cluster: state.cluster, roles: member.roleSet, node: member.name)
    else {
      throw RPCError(.permissionDenied, "this key of \(member.name) was revoked", reason: .revoked)
    }
    if let present = Certificate(der: member.certificate), !present.isDue(at: now),
      present.identity == identity
    {
      return present
    }
    return try issue(identity, key, to: place, policy, at: now)
  }

  @discardableResult
  mutating func revoke(_ name: String, by: String, at now: Timestamp) throws -> MemberRecord {
    let place = try place(ofMember: name)
    let member = state.members[place]
    // Another key control entity may have renewed the certificate.
    let unseen = Duration.days(isReplicated ? Int(state.certificateDays) : 0)
    let until: Timestamp = max(now + unseen, member.expiresAt) + Self.revocationMargin
    var revocation = Revocation(keyDigest: member.keyDigest, untilMilliseconds: until.milliseconds)
    revocation.signature = try authority(at: now).key.signature(for: revocation.signedBytes)
    add(revocation, by: by, at: now)
    return state.members[place]
  }

  mutating func add(_ revocation: Revocation, by: String, at now: Timestamp) {
    state.revocations.append(revocation)
    guard
      let place = state.members.firstIndex(where: {
        $0.keyDigest == revocation.keyDigest && $0.isActive
      })
    else { return }
    let member = state.members[place]
    state.decisions.removeAll { member.answers(to: $0.requestedBy) }
    state.voters.removeAll { $0 == member.name }
    state.members[place].revokedAtMilliseconds = now.milliseconds
    state.members[place].revokedBy = by
    state.members[place].certificate = []
  }

  /// Issues a certificate with the role reader for one hour, and raises an alarm.
  mutating func takeEmergencyAccess(_ caller: Identity, reason: String, at now: Timestamp) throws
    -> (Certificate, Alarm)
  {
    let member = try officer(caller)
    guard (1...200).contains(reason.utf8.count), !reason.allSatisfy(\.isWhitespace) else {
      throw RPCError(.invalidArgument, "an emergency access needs a reason of at most 200 bytes")
    }
    guard
      let identity = Identity(
        cluster: state.cluster, roles: member.roleSet.union([.reader]), node: member.name),
      let key = Certificate(der: member.certificate)?.publicKey
    else { throw RPCError(.dataLoss, "the register's entry of \(member.name) cannot be read") }
    let hourAgo = now - Duration.hours(1)
    let inAnHour = now + Duration.hours(1)
    // Otherwise an officer could push an alarm out of the bulletin before a daemon has it.
    guard
      state.alarms.count(where: {
        !$0.isAppointment && $0.person == identity.uri
          && $0.raisedAt > hourAgo && $0.raisedAt < inAnHour
      }) < 3
    else {
      throw RPCError(
        .resourceExhausted, "\(member.name) has taken emergency access three times in this hour")
    }
    let certificate = try authority(at: now).issue(
      identity, key, lifetime: Duration.hours(1), at: now)
    record(certificate, of: try place(ofMember: member.name))
    return (certificate, publish(Alarm(person: identity.uri, reason: reason), at: now))
  }

  /// Raises an alarm if a member whom the seal key has just admitted is a further officer. Revoked
  /// officers count too, because a thief may have replaced them.
  mutating func noteAppointment(of identity: Identity, _ policy: TrustPolicy, at now: Timestamp)
    -> Alarm?
  {
    let officers = state.members.count { $0.roleSet.contains(.officer) }
    guard identity.roles.contains(.officer), officers > policy.officersNeeded else { return nil }
    let reason = "the seal key has made \(identity.node) an officer"
    return publish(Alarm(person: identity.uri, reason: reason, isAppointment: true), at: now)
  }

  private mutating func publish(_ alarm: Alarm, at now: Timestamp) -> Alarm {
    var alarm = alarm
    alarm.atMilliseconds = max(now.milliseconds, (state.alarms.last?.atMilliseconds ?? 0) + 1)
    state.alarms = (state.alarms + [alarm]).suffix(Self.keptAlarms)
    return alarm
  }

  /// Takes back what an older copy of the register lacks: revocations and the caller's own entry.
  /// The authority has signed both.
  mutating func restore(from report: NodeReport, of caller: Identity, at now: Timestamp) throws {
    for revocation in report.lostRevocations.prefix(100)
    where revocation.until > now && !isRevoked(revocation.keyDigest)
      && hasSigned(revocation.signedBytes, signature: revocation.signature)
    {
      add(revocation, by: "restored from \(caller.node)", at: now)
    }
    // The certificate of an emergency access must not make its role permanent.
    guard member(named: caller.node) == nil, let certificate = Certificate(der: report.certificate),
      certificate.identity == caller, certificate.isValid(at: now),
      certificate.expiresAt.duration(since: certificate.startsAt)
        > .hours(2),
      trustedAuthorities.compactMap({ Certificate(der: $0) }).contains(
        where: certificate.isSigned(by:))
    else { return }
    try register(caller, certificate.publicKey, addedBy: "restored from its certificate", at: now)
    state.members[state.members.count - 1].certificate = certificate.der
    record(certificate, of: state.members.count - 1)
  }
}
