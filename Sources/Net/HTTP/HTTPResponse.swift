/// An HTTP response that a handler returns: status, header fields and body.
package struct HTTPResponse: Sendable {
  /// A function that sends a piece of a streamed body, and returns when the connection has taken
  /// all but 256 KiB of the body so far. Throws ``HTTPError/brokenOff``.
  package typealias Write = @Sendable ([UInt8]) async throws -> Void

  /// The body of an HTTP response: bytes in memory, or a stream.
  package enum Body: Sendable {
    case bytes([UInt8])
    /// A body that `produce` writes piece by piece. The server runs `produce` exactly once, also if
    /// the client is gone. If it throws, the connection breaks, so that the client does not take a
    /// part for the whole.
    case stream(sizeBytes: UInt64?, produce: @Sendable (Write) async throws -> Void)
  }

  package var status: Int
  package var fields: [String: String] = [:]
  /// The body of the response. It is not sent if the request's method is HEAD.
  package var body: Body

  package init(status: Int = 200, type: String? = nil, _ body: Body = .bytes([])) {
    self.status = status
    self.body = body
    fields["Content-Type"] = type
  }

  package init(status: Int = 200, type: String = "text/plain; charset=utf-8", text: String) {
    self.init(status: status, type: type, .bytes(Array(text.utf8)))
  }
}
