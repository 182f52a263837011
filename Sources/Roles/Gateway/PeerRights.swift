import RPC

/// What a DICOM peer may do now (docs/operate/pacs.md#let-a-workstation-find-and-fetch).
///
/// Reading and storing are separate rights, and the revocation of a reader ends both.
struct PeerRights: Sendable {
  private let title: String
  private let settings: GatewaySettings
  /// The peer's membership, or nil if it was never admitted to read.
  private let membership: Readers.Membership?

  init(of title: String, _ settings: GatewaySettings, _ readers: Readers?) async {
    let isListed = settings.pacs(titled: title) != nil
    let membership = isListed ? await readers?.membership(of: title) : nil
    self.init(of: title, settings, membership: membership)
  }

  init(of title: String, _ settings: GatewaySettings, membership: Readers.Membership?) {
    self.title = title
    self.settings = settings
    self.membership = membership
  }

  /// Why the gateway neither serves nor calls the peer, or nil if it does.
  var exclusion: String? {
    membership?.hasEnded() == true ? "\(title) is revoked, or its join file is not valid" : nil
  }

  /// Why the peer may not store objects, or nil if it may.
  var storeRefusal: String? {
    if let exclusion { return exclusion }
    let isSender =
      settings.senders.contains { $0.title == title }
      || settings.pacs(titled: title)?.mayAskForCommitment == true
    if membership == nil || isSender { return nil }
    return "\(title) may only read; to let it store, list it in [[senders]] of pacs.toml too"
  }
}

extension PACSPeer {
  /// Throws unless cases may travel between the gateway and this peer at the given host. That needs
  /// TLS, the gateway's own machine, or an explicit exception.
  func requireProtectedLink(at host: String) throws(RPCError) {
    let isLocal =
      host == "localhost"
      || ["127.0.0.0/8", "::1"].contains { Network($0)?.contains(host) == true }
    if caller.tlsName != nil || readsWithoutTLS || isLocal { return }
    throw RPCError(
      .permissionDenied,
      "\(title) needs TLS to read; set its tls_name in pacs.toml, or else read_without_tls")
  }
}
