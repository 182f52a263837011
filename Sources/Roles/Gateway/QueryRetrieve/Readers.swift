import Base
import DaemonSupport
import Enrollment
import Messages
import RPC
import SiteClient

/// The certificates of the peers that may read
/// (docs/operate/pacs.md#let-a-workstation-find-and-fetch).
///
/// Each such peer is a member that an officer has added. The gateway's own certificate opens no
/// file, so permissions, revocation, budgets and the audit need no rule for peers.
final class Readers: Sendable {
  /// The admission of a peer as a reader.
  struct Membership: Sendable {
    /// Returns whether the peer is revoked by now, or the KCE has refused it.
    let hasEnded: @Sendable () -> Bool
  }

  /// A peer's certificate as it was last loaded, and the connections that use it.
  private final class Member: Sendable {
    let certificate: NodeIdentity
    let key: [UInt8]?
    let connections = Locked<ReaderConnections?>(nil)

    init(_ certificate: NodeIdentity) {
      self.certificate = certificate
      key = certificate.keyDigest
    }
  }

  private struct Trust {
    var bulletin = Bulletin()
    /// The peers that have called lately, by their titles.
    var members: [String: Member] = [:]

    func revokes(_ key: [UInt8]?) -> Bool {
      key == nil || bulletin.revocations.contains { $0.keyDigest == key }
    }
  }

  private let node: Node
  private let daemons: SiteDaemonAddresses
  private let folder: String
  private let limits: ConnectionLimits
  private let trust = Locked(Trust())
  /// For each title, lets one association join at a time, because a join file works only once.
  private let joining = Locked<[String: AdmissionGate]>([:])
  /// The last time at which the KCE did not answer about each title.
  private let unanswered = Locked<[String: Instant]>([:])
  private let memory = AdmissionGate(
    name: "attributes", places: 64, bytes: 64 << 20, queueLimit: 256)

  private static let pauseAfterSilence = Duration.seconds(600)
  /// How long a certificate and its connections are kept. The next association then loads the
  /// certificate again, and renews it if that is due.
  private static let keptFor = Duration.seconds(600)

  /// Creates the folder for the peers' certificates. Blocks on the disk.
  init(_ node: Node, _ daemons: SiteDaemonAddresses, maximumAssociations: Int) throws {
    var limits = ConnectionLimits()
    // A slow peer must not fill the memory with the files that wait for it.
    limits.streamWindowBytes = 2 * limits.maximumFrameBytes
    // The associations of a peer share a connection, and slow ones must not stall the others.
    // Credit returns in quarters of the window.
    limits.connectionWindowBytes = (maximumAssociations + 1) * limits.streamWindowBytes * 4 / 3
    limits.maximumReconnectMilliseconds = 500
    self.limits = limits
    self.node = node
    self.daemons = daemons
    folder = node.settings.stateDirectory + "/readers"
    try Runtime.disk.createSecretDirectory(folder)
  }

  /// Takes the KCE's latest bulletin. If it trusts other keys, no association gets a connection
  /// that was made before.
  func follow(_ news: Bulletin) {
    trust.withLock {
      if news.authorities != $0.bulletin.authorities
        || news.revocations.map(\.keyDigest) != $0.bulletin.revocations.map(\.keyDigest)
      {
        $0.members = [:]
      }
      $0.bulletin = news
    }
  }

  /// Returns the connections with the certificate of a peer, which its associations share. Throws
  /// unless the peer has the right to read.
  func open(_ title: String) async throws -> ReaderConnections {
    _ = await isAdmitted(title)
    let member = try await member(title)
    let identity = member.certificate.identity
    guard identity.opensFiles, identity.site == node.identity.site else {
      throw RPCError(.permissionDenied, "\(identity.node) is no reader of this site")
    }
    guard !isRevoked(member.key) else {
      throw RPCError(.permissionDenied, "an officer has revoked \(identity.node)")
    }
    return try member.connections.withLock { kept in
      if let kept { return kept }
      let credentials = member.certificate.credentials.following(trust.withLock { $0.bulletin })
      let dialer = Dialer(
        tls: try .client(credentials), group: node.group, logger: node.logger, limits: limits)
      let connections = ReaderConnections(
        member: identity, membership: membership(of: member.key),
        channels: daemons.channels(of: node, dialer), memory: memory)
      kept = connections
      return connections
    }
  }

  /// Returns the membership of a peer, or nil if it has neither a join file nor a certificate.
  ///
  /// While the KCE is absent, the last bulletin decides, so that a PACS can go on storing.
  func membership(of title: String) async -> Membership? {
    let path = path(of: title)
    guard await isAdmitted(title) else { return nil }
    if unanswered.withLock({ $0[title] }).map({ .now > $0 + Self.pauseAfterSilence }) != false {
      do { return membership(of: try await member(title).key) } catch {
        // A bulletin forgets old revocations, but the KCE never renews a revoked key.
        if case .refused(_, let answer)? = error as? EnrollmentError, answer.isAnswer,
          [.permissionDenied, .unauthenticated].contains(answer.code)
        {
          return Membership { true }
        }
        unanswered.withLock { $0[title] = .now }
      }
    }
    let stored = try? await blocking { try self.enrollment(at: path)?.load().keyDigest }
    return Membership { stored != nil && self.isRevoked(stored) }
  }

  private func membership(of key: [UInt8]?) -> Membership {
    Membership { [trust] in trust.withLock { $0.revokes(key) } }
  }

  private func isRevoked(_ key: [UInt8]?) -> Bool { trust.withLock { $0.revokes(key) } }

  /// Returns whether a peer may have a join file or a certificate. Forgets its kept certificate
  /// if it has a join file, or if the certificate is gone.
  private func isAdmitted(_ title: String) async -> Bool {
    let path = path(of: title)
    let found = try? await blocking {
      try (
        joinFile: Runtime.disk.contains(path + ".join"),
        certificate: Runtime.disk.contains(path + ".member")
      )
    }
    if found?.joinFile != false || found?.certificate != true {
      trust.withLock { $0.members[title] = nil }
    }
    return found.map { $0.joinFile || $0.certificate } ?? true
  }

  private func path(of title: String) -> String {
    "\(folder)/\(title.replacing("%", with: "%25").replacing("/", with: "%2F"))"
  }

  private func enrollment(at path: String) -> Enrollment? {
    node.settings.keyControl.map {
      Enrollment(
        stateDirectory: path + ".member", keyControl: $0, cluster: node.settings.cluster,
        node: nil, group: node.group, logger: node.logger)
    }
  }

  private func member(_ title: String) async throws -> Member {
    if let kept = kept(title) { return kept }
    let gate = joining.withLock { gates in
      let gate =
        gates[title] ?? AdmissionGate(name: "certificates", places: 1, bytes: 1, queueLimit: 256)
      gates[title] = gate
      return gate
    }
    return try await gate.run(for: nil) {
      if let kept = self.kept(title) { return kept }
      let member = Member(try await BlockingQueue().host { try await self.loadOrJoin(title) })
      self.keep(member, as: title)
      return member
    }
  }

  private func kept(_ title: String) -> Member? {
    trust.withLock { $0.members[title] }.flatMap {
      Runtime.clock.wallTime() < $0.certificate.expiresAt ? $0 : nil
    }
  }

  private func keep(_ member: Member, as title: String) {
    trust.withLock { $0.members[title] = member }
    let left = member.certificate.expiresAt.duration(since: Runtime.clock.wallTime())
    BlockingQueue().submit(after: min(Self.keptFor, left / 2)) { [trust, weak member] in
      trust.withLock { if $0.members[title] === member { $0.members[title] = nil } }
    }
  }

  /// Returns the identity of a peer. If the peer has a new join file, that replaces its former
  /// certificate.
  private func loadOrJoin(_ title: String) async throws -> NodeIdentity {
    let path = path(of: title)
    let isNew = try Runtime.disk.contains(path + ".join")
    guard let enrollment = enrollment(at: path),
      try isNew || Runtime.disk.contains(path + ".member")
    else {
      throw RPCError(
        .permissionDenied,
        "to allow it, an officer runs 'sfmedir admin member add NAME --role reader',"
          + " and the join file goes to \(path).join")
    }
    do { if isNew { return try await enrollment.join(path + ".join") } } catch {
      guard (try? enrollment.load()) != nil else { throw error }
      node.logger.warning(
        "the peer keeps its former certificate",
        metadata: ["title": "\(title)", "reason": "\(error)"])
    }
    return try await enrollment.loadOrJoin(joinFile: nil)
  }
}

extension NodeIdentity {
  fileprivate var keyDigest: [UInt8]? {
    Certificate(pem: credentials.certificatePEM)?.publicKey.digest
  }
}

/// The connections with the certificate of a peer. They close with the last reference.
final class ReaderConnections: Sendable {
  let member: Identity
  let membership: Readers.Membership
  private let channels: Site.Channels
  private let memory: AdmissionGate

  init(
    member: Identity, membership: Readers.Membership, channels: Site.Channels,
    memory: AdmissionGate
  ) {
    self.member = member
    self.membership = membership
    self.channels = channels
    self.memory = memory
  }

  deinit {
    channels.owner.close()
    channels.user.close()
  }

  func library(purpose: String) -> Library {
    Library(site: Site(channels, for: member, reason: purpose), memory: memory)
  }
}
