import Base
import DaemonSupport
import Enrollment
import Messages
import RPC
import SiteLibrary

/// The certificates of the peers that may read
/// (docs/operate/pacs.md#let-a-workstation-find-and-fetch).
///
/// Each such peer is a member that an officer has added. The gateway's own certificate opens no
/// file, so permissions, revocation, budgets and the audit need no rule for peers.
final class Readers: Sendable {
  private let node: Node
  private let daemons: SiteDaemonAddresses
  private let folder: String
  private let bulletin = Locked(Bulletin())
  /// Lets one peer join at a time, because a join file works only once.
  private let joining = AdmissionGate(name: "certificates", places: 1, bytes: 1, queueLimit: 256)
  private let memory = AdmissionGate(
    name: "attributes", places: 64, bytes: 64 << 20, queueLimit: 256)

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
    let member = try await joining.run(for: nil) {
      try await BlockingQueue().host { try await self.identity(of: title) }
    }
    guard member.identity.opensFiles, member.identity.site == node.identity.site else {
      throw RPCError(.permissionDenied, "\(member.identity.node) is no reader of this site")
    }
    let credentials = member.credentials.following(bulletin.withLock { $0 })
    guard let key = Certificate(pem: credentials.certificatePEM)?.publicKey.digest,
      !credentials.revokedKeys.contains(key)
    else {
      throw RPCError(.permissionDenied, "an officer has revoked \(member.identity.node)")
    }
    var limits = ConnectionLimits()
    // A slow peer must not fill the memory with the files that wait for it.
    limits.streamWindowBytes = 2 * limits.maximumFrameBytes
    let dialer = Dialer(
      tls: try .client(credentials), group: node.group, logger: node.logger, limits: limits)
    return ReaderConnections(
      member: member.identity,
      channels: daemons.channels(of: node, dialer), memory: memory)
  }

  /// Returns the identity of a peer. If the peer has a new join file, that replaces its former
  /// certificate.
  private func identity(of title: String) async throws -> NodeIdentity {
    let path = "\(folder)/\(title.replacing("%", with: "%25").replacing("/", with: "%2F"))"
    let isNew = try Runtime.disk.contains(path + ".join")
    guard let keyControl = node.settings.keyControl,
      try isNew || Runtime.disk.contains(path + ".member")
    else {
      throw RPCError(
        .permissionDenied,
        "to allow it, an officer runs 'sfmedir admin member add NAME --role reader',"
          + " and the join file goes to \(path).join")
    }
    let enrollment = Enrollment(
      stateDirectory: path + ".member", keyControl: keyControl, cluster: node.settings.cluster,
      node: nil, group: node.group, logger: node.logger)
    do { if isNew { return try await enrollment.join(path + ".join") } } catch {
      guard (try? enrollment.load()) != nil else { throw error }
      node.logger.warning(
        "the peer keeps its former certificate",
        metadata: ["title": "\(title)", "reason": "\(error)"])
    }
    return try await enrollment.loadOrJoin(joinFile: nil)
  }
}

/// The connections of one association, with the certificate of its peer.
struct ReaderConnections: Sendable {
  let member: Identity
  let channels: (owner: Channel, user: Channel)
  let memory: AdmissionGate

  func library(purpose: String) -> Library {
    Library(site: SiteClient(channels: channels, person: member, purpose: purpose), memory: memory)
  }

  func close() {
    channels.owner.close()
    channels.user.close()
  }
}
