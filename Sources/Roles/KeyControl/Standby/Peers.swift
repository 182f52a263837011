import Base
import DaemonSupport
import Enrollment
import Keys
import Messages
import RPC

/// Compares this key control entity with the others each second. A standby copies the root of the
/// primary, and a former primary learns that it was replaced.
actor Peers {
  private let service: KeyControlService
  private let node: Node
  private var channels: [ServiceClient.Endpoint: Channel] = [:]
  /// The last bulletin of each peer that this daemon has acted on.
  private var bulletins: [ServiceClient.Endpoint: Bulletin] = [:]
  /// The channel to the primary while this standby follows one, otherwise nil.
  private(set) var primary: Channel?

  private var contents: KeyStoreContents { service.store.contents }

  init(_ service: KeyControlService, _ node: Node) {
    self.service = service
    self.node = node
  }

  /// Exchanges reports with the other key control entities, and carries out a requested promotion.
  /// Throws if this is a standby that cannot follow a primary.
  func compare() async throws {
    guard contents.isReplicated else { return }
    try await service.report(own: ownReport, as: node.identity)
    // Take the last changes of a running primary before a promotion, and tell it at once after one.
    let problem = await exchange()
    if try await promoteIfAsked(followsPrimary: problem == nil) {
      _ = await exchange()
      try await blocking { [service] in
        try Runtime.disk.write(Array("promoted\n".utf8), to: service.configuration.promotionPath)
      }
    }
    guard let problem, contents.state.isStandby else { return }
    throw RPCError(.unavailable, "this standby follows no primary: \(problem)")
  }

  /// Reports to the peers. Returns why none of them was followed, or nil.
  private func exchange() async -> String? {
    let peers = service.bulletin.daemons(.keyControl).filter { $0.node != node.identity.node }
    channels = channels.filter { peers.contains($0.key) }
    var problem = "all others are standbys"
    for peer in peers {
      do {
        guard try await follow(peer) else { continue }
        primary = channels[peer]
        return nil
      } catch {
        problem = RPCError(answering: error).message
      }
    }
    primary = nil
    return problem
  }

  private var ownReport: NodeReport {
    NodeReport(
      sequence: service.bulletin.sequence,
      address: "\(node.settings.announcedAddress(port: node.settings.listen.port))",
      promotion: contents.state.promotion, verdict: node.selfCheck.verdict,
      highestLevel: ClusterLevel.highest)
  }

  /// Reports to a peer, and copies its key store if it is the primary and has a newer one. Returns
  /// whether the peer is the primary.
  private func follow(_ peer: ServiceClient.Endpoint) async throws -> Bool {
    let expectation = PeerExpectation(
      cluster: node.identity.cluster, role: .keyControl, node: peer.node)
    let channel =
      channels[peer] ?? node.followingDialer.channel(to: peer.address, expecting: expectation)
    channels[peer] = channel
    var report = ownReport
    report.sequence = bulletins[peer]?.sequence ?? 0
    let reply = try await channel.unary(
      TrustMethods.report, report, CallOptions(timeout: .seconds(3)))
    guard let theirs = reply.bulletin ?? bulletins[peer] else { return false }
    try await service.yield(to: theirs.promotion)
    let isPrimary = contents.state.isStandby && !theirs.isOfStandby && theirs.term >= contents.term
    if isPrimary, (theirs.term, theirs.rootSerial) > (contents.term, contents.state.rootSerial) {
      let copy = try await KeyStoreContents(following: channel, as: node.identity)
      try await service.change(nil) { contents, _ in try contents.replace(by: copy) }
    }
    bulletins[peer] = theirs
    if isPrimary { service.standby.confirm() }
    return isPrimary
  }

  /// Promotes this standby if the request file asks for that. Returns whether a request was carried
  /// out.
  ///
  /// - Parameter followsPrimary: whether the primary has answered just now. Otherwise most voters
  ///   must have left it, because it still makes keys while they report to it.
  private func promoteIfAsked(followsPrimary: Bool) async throws -> Bool {
    let path = service.configuration.promotionPath
    guard await blocking({ try? Runtime.disk.read(path, maximumBytes: 64) }) == [] else {
      return false
    }
    if contents.state.isStandby, !followsPrimary {
      guard try await service.standby.hearsFromMostVoters() else { return false }
    }
    // A standby without all keys must not make changes.
    do {
      try service.standby.requireKeys()
      try service.checkNoKeyIsLost()
    } catch { return false }
    if contents.state.isStandby {
      try await service.change(nil) { [node] in try $0.promote(node.identity.node, at: $1) }
      try? await service.audit.record(
        AuditEvent(action: "promoted", detail: "term \(contents.term)"))
    }
    return true
  }
}

extension KeyStoreContents {
  /// Fetches the root of the primary, and the key that opens it.
  init(following primary: Channel, as identity: Identity) async throws {
    var options = CallOptions(timeout: .seconds(30))
    options.waitsForReady = true
    let recipient = KeyDelivery.Recipient()
    let reply = try await primary.unary(
      KeyControlMethods.fetchKeys, FetchKeysRequest(recipientKey: recipient.publicKey), options)
    let keys = try recipient.open(reply.keys ?? SealedKeys(), identity: identity)
    let call = try await primary.open(KeyControlMethods.fetchRoot, options)
    try await call.sendLast(Empty())
    let root = try await SealedBlock(from: call)
    guard let secret = keys[Self.rootKey],
      let opened = KeyStoreContents(root: root, sealedWith: SealKey(secret: secret))
    else { throw RPCError(.dataLoss, "the root of the primary does not open") }
    self = opened
    state.isStandby = true
  }
}
