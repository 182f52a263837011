extension RPCError {
  /// The error of calls whose transport ended for this reason.
  init(_ error: TransportError) {
    let (code, reason): (StatusCode, String) =
      switch error.cause {
      case .unreachable: (.unavailable, "")
      case .noResources: (.resourceExhausted, "")
      case .peerClosed: (.unavailable, CloseReason.peerClosed)
      case .handshakeAborted: (.unavailable, CloseReason.handshakeFailed)
      case .handshakeFailed: (.unauthenticated, CloseReason.handshakeFailed)
      case .tlsFailed: (.unavailable, CloseReason.tlsFailed)
      case .certificateRevoked: (.unauthenticated, CloseReason.revoked)
      case .loopEnded: (.unavailable, CloseReason.cut)
      }
    self.init(code, error.message, reason: reason)
  }
}

extension RPCError {
  fileprivate static let revocationText = "calls with a key that was revoked"

  /// Whether a server has refused its caller's key. A go-away frame has only the text.
  public var isCallerRevoked: Bool { message.contains(Self.revocationText) }
}

extension Connection {
  /// Nil unless the peer's key is revoked.
  var refusalOfKey: RPCError? {
    guard var refusal = transport.peerRefusal().map({ RPCError($0) }) else { return nil }
    let name = peer?.node ?? "the peer"
    refusal.message =
      side == .server ? "\(name) \(RPCError.revocationText)" : "the key of \(name) was revoked"
    return refusal
  }
}
