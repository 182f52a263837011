import Messages

extension RPCError {
  /// The error of calls whose transport ended for this reason.
  init(_ error: TransportError) {
    let (code, reason): (StatusCode, Reason?) =
      switch error.cause {
      case .unreachable: (.unavailable, nil)
      case .noResources: (.resourceExhausted, nil)
      case .peerClosed: (.unavailable, .peerClosed)
      case .handshakeAborted: (.unavailable, .handshakeFailed)
      case .handshakeFailed: (.unauthenticated, .handshakeFailed)
      case .tlsFailed: (.unavailable, .tlsFailed)
      case .certificateRevoked: (.unauthenticated, .revoked)
      case .loopEnded: (.unavailable, .cut)
      }
    self.init(code, error.message, reason: reason)
  }
}

extension RPCError {
  fileprivate static let revocationText = "calls with a key that was revoked"

  /// Whether a server has refused the call because the key in the caller's certificate was revoked.
  /// The property examines the error's message, because the frame with which a server closes a
  /// connection (go-away) carries only that text.
  public var isCallerRevoked: Bool { message.contains(Self.revocationText) }
}

extension Connection {
  /// The error that ends the connection if the peer's key is revoked; otherwise nil.
  var refusalOfKey: RPCError? {
    guard var refusal = transport.peerRefusal().map({ RPCError($0) }) else { return nil }
    let name = peer?.node ?? "the peer"
    refusal.message =
      side == .server ? "\(name) \(RPCError.revocationText)" : "the key of \(name) was revoked"
    // Another server can take the call, as if this one had failed.
    if side != .server { refusal.code = .unavailable }
    return refusal
  }
}
