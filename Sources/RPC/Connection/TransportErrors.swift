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
  /// What a server answers to a revoked key.
  static let callerRevoked = RPCError(
    .unauthenticated, "the caller's key was revoked", reason: CloseReason.revoked)

  /// Whether the server has refused this caller's key. A go-away frame has only the text.
  public var isCallerRevoked: Bool {
    code == .unauthenticated && message.contains(Self.callerRevoked.message)
  }
}

extension Connection {
  /// Nil unless the peer's key is revoked.
  var refusalOfKey: RPCError? {
    transport.peerRefusal().map { side == .server ? .callerRevoked : RPCError($0) }
  }
}
