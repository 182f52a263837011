import Messages

/// The identity that a client expects of its server.
public struct PeerExpectation: Sendable {
  public let cluster: String
  public let role: Role
  /// Nil: any node of the role.
  public let node: String?

  public init(cluster: String, role: Role, node: String? = nil) {
    self.cluster = cluster
    self.role = role
    self.node = node
  }

  func refusal(of identity: Identity?) -> RPCError? {
    guard let identity else {
      return RPCError(.unauthenticated, "the server has no certificate")
    }
    guard identity.cluster == cluster, identity.role == role,
      node == nil || node == identity.node
    else {
      let wanted =
        node.flatMap { Identity(cluster: cluster, role: role, node: $0)?.uri }
        ?? "sfmedir://\(cluster)/*/\(role)/*"
      return RPCError(.unauthenticated, "expected \(wanted), got \(identity)")
    }
    return nil
  }
}
