import HTTP
import SiteClient

extension HTTPResponse {
  /// The size of the largest body that is received as a whole and then sent at once, because a
  /// stream costs changes of threads.
  static let largestCollectedBytes: UInt64 = 1 << 20
}

extension ResumingCall {
  /// Returns a body with the next `count` raw bytes of the reply, which end the call.
  func body(count: UInt64) async throws -> HTTPResponse.Body {
    guard count > HTTPResponse.largestCollectedBytes else {
      return .bytes(try await collect(count: count))
    }
    return .stream(sizeBytes: count) { write in
      try await withTaskExecutorPreference(self.executor) {
        try await self.relay(count: count, to: write)
      }
    }
  }
}
