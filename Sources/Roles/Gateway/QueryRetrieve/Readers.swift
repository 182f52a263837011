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

  private let node: Node
  private let daemons: SiteDaemonAddresses
  private let folder: String
  private let bulletin = Locked(Bulletin())
  /// For each title, lets one association join at a time, because a join file works only once.
  private let joining = Locked<[String: AdmissionGate]>([:])
  /// The last time at which the KCE did not answer about each title.
  private let unanswered = Locked<[String: Instant]>([:])
  private let memory = AdmissionGate(
    name: "attributes", places: 64, bytes: 64 << 20, queueLimit: 256)

  private static let pauseAfterSilence = Duration.seconds(600)

  /// Creates the folder for the peers' certificates. Blocks on the disk.
  init(_ node: Node, _ daemons: SiteDaemonAddresses) throws {
    self.node = node
    self.daemons = daemons
    folder = node.settings.stateDirectory + "/readers"
    try Runtime.disk.createSecretDirectory(folder)
  }

  func follow(_ news: Bulletin) { bulletin.withLock { $0 = news } }

  /// Opens connections with the certificate of a peer. Throws unless the peer has the right to
  /// read.
  func open(_ title: String) async throws -> ReaderConnections {
    let member = try await identity(of: title)
    guard member.identity.opensFiles, member.identity.site == node.identity.site else {
      throw RPCError(.permissionDenied, "\(member.identity.node) is no reader of this site")
    }
    guard !isRevoked(member.keyDigest) else {
      throw RPCError(.permissionDenied, "an officer has revoked \(member.identity.node)")
    }
    let credentials = member.credentials.following(bulletin.withLock { $0 })
    var limits = ConnectionLimits()
    // A slow peer must not fill the memory with the files that wait for it.
    limits.streamWindowBytes = 2 * limits.maximumFrameBytes
    let dialer = Dialer(
      tls: try .client(credentials), group: node.group, logger: node.logger, limits: limits)
    return ReaderConnections(
      member: member.identity,
      channels: daemons.channels(of: node, dialer), memory: memory)
  }

  /// Returns the membership of a peer, or nil if it has neither a join file nor a certificate.
  ///
  /// While the KCE is absent, the last bulletin decides, so that a PACS can go on storing.
  func membership(of title: String) async -> Membership? {
    let path = path(of: title)
    let isAdmitted = try? await blocking {
      try Runtime.disk.contains(path + ".join") || Runtime.disk.contains(path + ".member")
    }
    if isAdmitted == false { return nil }
    if unanswered.withLock({ $0[title] }).map({ .now > $0 + Self.pauseAfterSilence }) != false {
      do {
        let key = try await identity(of: title).keyDigest
        return Membership { self.isRevoked(key) }
      } catch {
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

  private func isRevoked(_ key: [UInt8]?) -> Bool {
    key == nil || bulletin.withLock { $0.revocations.contains { $0.keyDigest == key } }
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

  private func identity(of title: String) async throws -> NodeIdentity {
    let gate = joining.withLock { gates in
      let gate =
        gates[title] ?? AdmissionGate(name: "certificates", places: 1, bytes: 1, queueLimit: 256)
      gates[title] = gate
      return gate
    }
    return try await gate.run(for: nil) {
      try await BlockingQueue().host { try await self.loadOrJoin(title) }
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

/// The connections of one association, with the certificate of its peer.
struct ReaderConnections: Sendable {
  let member: Identity
  let channels: (owner: Channel, user: Channel)
  let memory: AdmissionGate

  func library(purpose: String) -> Library {
    Library(site: Site(channels, for: member, reason: purpose), memory: memory)
  }

  func close() {
    channels.owner.close()
    channels.user.close()
  }
}
