import Messages

/// The identity that a client expects of its server.
public struct PeerExpectation: Sendable, Hashable {
  public let cluster: String
  public let role: Role
  /// The name that the server must have, or nil to accept any node of the role.
  public let node: String?
  /// The site that the server must belong to, or nil to accept any site.
  public let site: String?
  /// Whether the server must have the client's version of a site's methods.
  public var needsOwnVersion = false

  public init(cluster: String, role: Role, node: String? = nil, site: String? = nil) {
    self.site = site
    self.cluster = cluster
    self.role = role
    self.node = node
  }

  func refusal(of identity: Identity?) -> RPCError? {
    guard let identity else {
      return RPCError(.unauthenticated, "the server has no certificate")
    }
    guard identity.cluster == cluster, identity.role == role,
      node == nil || node == identity.node, site == nil || site == identity.site
    else {
      let wanted =
        node.flatMap { Identity(cluster: cluster, role: role, node: $0)?.uri }
        ?? "sfmedir://\(cluster)/\(site ?? "*")/\(role)/*"
      return RPCError(.unauthenticated, "expected \(wanted), got \(identity)")
    }
    return nil
  }
}
