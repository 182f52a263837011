/// The answer to a request.
package struct HTTPResponse: Sendable {
  /// Returns when the connection has taken the bytes. Throws ``HTTPError/brokenOff``.
  package typealias Write = @Sendable ([UInt8]) async throws -> Void

  package enum Body: Sendable {
    case bytes([UInt8])
    /// The server runs `produce` exactly once, also if the client is gone. If it throws, the
    /// connection breaks, so that the client does not take a part for the whole.
    case stream(sizeBytes: UInt64?, produce: @Sendable (Write) async throws -> Void)
  }

  package var status: Int
  package var fields: [String: String] = [:]
  /// Left out if the request is HEAD.
  package var body: Body

  package init(status: Int = 200, type: String? = nil, _ body: Body = .bytes([])) {
    (self.status, self.body) = (status, body)
    fields["Content-Type"] = type
  }

  package init(status: Int = 200, type: String = "text/plain; charset=utf-8", text: String) {
    self.init(status: status, type: type, .bytes(Array(text.utf8)))
  }
}
