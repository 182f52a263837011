import Transport

/// The head of an HTTP/1 request. A body is ignored.
package struct HTTPRequest: Equatable, Sendable {
  package var method: String
  /// Without the query, and not decoded.
  package var path: String
  /// Names are in lower case. The values of a repeated field are joined by commas.
  package var fields: [String: String] = [:]
  /// Both are from the client's verified certificate, if it has one.
  package var peerURI: String?
  package var peerKey: PeerKey?
}

/// An answer that ends its connection.
package struct HTTPResponse: Sendable {
  package enum Status: String, Sendable {
    case ok = "200 OK"
    case badRequest = "400 Bad Request"
    case forbidden = "403 Forbidden"
    case notFound = "404 Not Found"
    case methodNotAllowed = "405 Method Not Allowed"
    case misdirected = "421 Misdirected Request"
    case fieldsTooLarge = "431 Request Header Fields Too Large"
    case unavailable = "503 Service Unavailable"
  }

  package let status: Status
  /// Invariant: no value comes from a request.
  package var fields: [String: String]
  /// Left out if the request is HEAD.
  package let body: [UInt8]
  /// Called when the server no longer holds the body.
  package var onRelease: @Sendable () -> Void = {}

  /// An answer whose body is a message, or else its status.
  package init(_ status: Status, _ message: String? = nil) {
    let text = (message ?? status.rawValue) + "\n"
    self.init(status, type: "text/plain; charset=utf-8", body: Array(text.utf8))
    if status == .methodNotAllowed { fields["Allow"] = "GET, HEAD" }
  }

  package init(_ status: Status = .ok, type: String, body: [UInt8]) {
    (self.status, self.body) = (status, body)
    fields = ["Content-Type": type, "Content-Length": "\(body.count)", "Connection": "close"]
  }

  /// The status line and the fields.
  var head: [UInt8] {
    let lines = fields.map { "\($0.key): \($0.value)\r\n" }.sorted(by: >)
    return Array("HTTP/1.1 \(status.rawValue)\r\n\(lines.joined())\r\n".utf8)
  }
}

/// Collects the head of one request.
struct HTTPRequestReader {
  /// Prometheus sends about 300 bytes, a browser about 1000.
  static let maximumBytes = 8 << 10
  private static let end = Array("\r\n\r\n".utf8)

  private var head: [UInt8] = []

  /// Takes the next bytes of the connection.
  ///
  /// - Returns: the request, or the answer to one that cannot be served; nil if the head is not
  ///   complete.
  mutating func receive(_ bytes: UnsafeRawBufferPointer) -> Result? {
    // The end may have begun in earlier bytes.
    let start = max(0, head.count - Self.end.count + 1)
    head.append(contentsOf: bytes.prefix(Self.maximumBytes - head.count))
    for index in start..<max(start, head.count - Self.end.count + 1)
    where head[index..<index + Self.end.count].elementsEqual(Self.end) {
      return Self.request(head[..<index])
    }
    return head.count < Self.maximumBytes ? nil : .refused(.fieldsTooLarge)
  }

  enum Result: Equatable {
    case request(HTTPRequest)
    case refused(HTTPResponse.Status)
  }

  private static func request(_ head: ArraySlice<UInt8>) -> Result {
    let line = head.prefix { $0 != UInt8(ascii: "\r") && $0 != UInt8(ascii: "\n") }
    let words = line.split(separator: UInt8(ascii: " "), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    guard words.count == 3, !words[0].isEmpty, words[1].hasPrefix("/"),
      ["HTTP/1.0", "HTTP/1.1"].contains(words[2])
    else { return .refused(.badRequest) }
    var request = HTTPRequest(method: words[0], path: String(words[1].prefix { $0 != "?" }))
    for field in head.dropFirst(line.count).split(whereSeparator: end.contains) {
      guard let colon = field.firstIndex(of: UInt8(ascii: ":")) else {
        return .refused(.badRequest)
      }
      let name = String(decoding: field[..<colon], as: UTF8.self).lowercased()
      let value = field[(colon + 1)...].drop { $0 == UInt8(ascii: " ") }
      request.fields.merge([name: String(decoding: value, as: UTF8.self)]) { "\($0),\($1)" }
    }
    return .request(request)
  }
}
