import Base

/// An HTTP request that a server has received: its method, path and header fields, and a body that
/// is read on demand.
package struct HTTPRequest: Sendable {
  package var method: String
  /// The path of the URL, percent-decoded and without the query.
  package var path: String
  /// The parameters of the URL's query, percent-decoded and in their original order.
  package var query: [(name: String, value: String)]
  /// The header fields, by their names in lower case. The values of a repeated field are joined by
  /// commas.
  package var fields: [String: String]
  package var body: HTTPBody
  /// The IP address of the other end of the connection.
  package var peer = ""

  package init(
    method: String, path: String, query: [(name: String, value: String)] = [],
    fields: [String: String] = [:], body: HTTPBody = HTTPBody([])
  ) {
    self.method = method
    self.path = path
    self.query = query
    self.fields = fields
    self.body = body
  }

  package func cookie(_ name: String) -> String? {
    let pairs = (fields["cookie"] ?? "").split { $0 == ";" || $0 == " " }
    return pairs.first { $0.hasPrefix(name + "=") }.map { String($0.dropFirst(name.count + 1)) }
  }
}

/// The body of an HTTP request. The client can send only as fast as the handler reads.
package struct HTTPBody: Sendable {
  /// The length of the body that the client has announced, or nil if it sends chunks.
  package let sizeBytes: UInt64?
  /// Returns the next piece of the body, or nil at its end. Throws ``HTTPError``.
  package let next: @Sendable () async throws -> [UInt8]?

  /// Reads the whole body. Throws ``HTTPError`` if it has more than `maximumBytes`, or does not
  /// arrive within a minute.
  package func collect(maximumBytes: Int) async throws -> [UInt8] {
    guard sizeBytes ?? 0 <= maximumBytes else { throw HTTPError.tooLarge(maximumBytes) }
    let deadline = Instant.now + .seconds(60)
    var bytes: [UInt8] = []
    while let piece = try await next() {
      guard bytes.count + piece.count <= maximumBytes else {
        throw HTTPError.tooLarge(maximumBytes)
      }
      guard Instant.now < deadline else { throw HTTPError.brokenOff }
      bytes += piece
    }
    return bytes
  }
}

extension HTTPBody {
  package init(_ bytes: [UInt8]) {
    let rest = Locked(bytes.isEmpty ? nil : bytes)
    self.init(sizeBytes: UInt64(bytes.count)) { rest.withLock { $0.take() } }
  }
}

/// An error of the HTTP server, or of one of its requests.
package enum HTTPError: Error, Equatable {
  /// The client is gone or too slow, or the server stops.
  case brokenOff
  /// The body has more than this number of bytes.
  case tooLarge(Int)
  /// libmicrohttpd does not start, for example because key and certificate do not match.
  case cannotStart
}
