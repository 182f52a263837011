import Base
import CMicroHTTPD
import Transport

/// One daemon of libmicrohttpd, and its callbacks. They run on the thread of their connection.
final class HTTPEngine: @unchecked Sendable {
  private let connections: HTTPConnections
  private let handler: HTTPServer.Handler
  /// The runtime for handlers. The threads of libmicrohttpd do not inherit one.
  private let runtime = Runtime.current
  /// The daemon of libmicrohttpd. It is set once, before the first callback.
  private var daemon: OpaquePointer?

  private static let idleSeconds: UInt32 = 120
  /// The largest request body that is read completely before an early answer is sent. A client that
  /// is still sending may miss the answer.
  private static let largestDrainedBytes: UInt64 = 8 << 20

  /// Starts a daemon of libmicrohttpd. The engine lives until ``stop()``.
  init(
    tls: HTTPServer.TLS?, _ connections: HTTPConnections, limit: Int,
    _ handler: @escaping HTTPServer.Handler
  ) throws(HTTPError) {
    self.connections = connections
    self.handler = handler
    let context = Unmanaged.passRetained(self)
    if let tls {
      var key = [UInt8](repeating: 0, count: tls.key.count + 1)
      defer { zero(&key) }
      tls.key.withBytes { key.replaceSubrange(0..<$0.count, with: $0) }
      daemon = Self.start(tls.certificate + [0], key, limit, context.toOpaque())
    } else {
      daemon = Self.start(nil, nil, limit, context.toOpaque())
    }
    guard daemon != nil else {
      context.release()
      throw .cannotStart
    }
  }

  func add(_ socket: Int32) { sfm_httpd_add(daemon, socket) }

  /// Closes all connections in the background. Call it once, after their exchanges have ended.
  func stop() {
    BlockingQueue().submit { [self] in
      MHD_stop_daemon(daemon)
      Unmanaged.passUnretained(self).release()
    }
  }

  private static func start(
    _ certificate: UnsafePointer<UInt8>?, _ key: UnsafePointer<UInt8>?, _ limit: Int,
    _ context: UnsafeMutableRawPointer
  ) -> OpaquePointer? {
    sfm_httpd_start(
      certificate, key, UInt32(limit), idleSeconds, context,
      { context, connection, _, event in
        let table = (object(at: context) as HTTPEngine).connections
        let socket = sfm_httpd_socket(connection)
        if event == .CONNECTION_NOTIFY_STARTED {
          table.opened(socket)
        } else {
          table.closes(socket)
        }
      },
      { context, connection, path, method, version, piece, pieceBytes, slot in
        guard let path, let method, let version, let pieceBytes, let slot else { return .NO }
        guard slot.pointee != nil else {
          let requestLine = HTTPRequest(
            method: String(cString: method), path: String(cString: path))
          return (object(at: context) as HTTPEngine).begin(requestLine, connection, &slot.pointee)
        }
        let exchange: HTTPExchange = object(at: slot.pointee)
        guard pieceBytes.pointee > 0 else {
          let response = exchange.response()
          if case .stream(nil) = response?.body, String(cString: version) == "HTTP/1.0",
            String(cString: method) != "HEAD"
          {
            exchange.setResetsIfBroken(true)
          }
          return queue(response, exchange, connection)
        }
        defer { pieceBytes.pointee = 0 }
        return exchange.receive(.init(start: piece, count: pieceBytes.pointee)) ? .YES : .NO
      },
      { _, _, slot, _ in
        guard let pointer = slot?.pointee.take() else { return }
        Unmanaged<HTTPExchange>.fromOpaque(pointer).takeRetainedValue().end()
      })
  }

  private func begin(
    _ requestLine: HTTPRequest, _ connection: OpaquePointer?, _ slot: inout UnsafeMutableRawPointer?
  ) -> MHD_Result {
    let socket = sfm_httpd_socket(connection)
    let exchange = HTTPExchange(socket: socket)
    guard connections.began(exchange, on: socket) else { return .NO }
    slot = Unmanaged.passRetained(exchange).toOpaque()
    var request = requestLine
    request.peer = peerHost(of: socket)
    request.query = pairs(.GET_ARGUMENT_KIND, of: connection)
    for (name, value) in pairs(.HEADER_KIND, of: connection) {
      request.fields.merge([name.lowercased(): value]) { "\($0),\($1)" }
    }
    let sizeBytes =
      request.fields["transfer-encoding"] == nil
      ? UInt64(request.fields["content-length"] ?? "0") : nil
    request.body = HTTPBody(sizeBytes: sizeBytes) { try await exchange.read() }
    runtime.run {
      exchange.start { [handler, request] in
        await handler(request)
      } done: { [connections] in
        connections.handled(exchange, on: socket)
      }
    }
    guard sizeBytes ?? .max > Self.largestDrainedBytes, let refusal = exchange.earlyResponse()
    else { return .YES }
    return queue(refusal, exchange, connection)
  }
}

private func object<Object: AnyObject>(at pointer: UnsafeMutableRawPointer?) -> Object {
  Unmanaged<Object>.fromOpaque(pointer!).takeUnretainedValue()
}

private func pairs(_ kind: MHD_ValueKind, of connection: OpaquePointer?) -> [(String, String)] {
  var pairs: [(String, String)] = []
  _ = withUnsafeMutablePointer(to: &pairs) { pairs in
    MHD_get_connection_values_n(
      connection, kind,
      { pairs, _, name, nameBytes, value, valueBytes in
        func text(_ start: UnsafePointer<CChar>?, _ count: Int) -> String {
          String(decoding: UnsafeRawBufferPointer(start: start, count: count), as: UTF8.self)
        }
        pairs?.assumingMemoryBound(to: [(String, String)].self).pointee
          .append((text(name, nameBytes), text(value, valueBytes)))
        return .YES
      }, pairs)
  }
  return pairs
}

private func queue(
  _ response: HTTPExchange.Answer?, _ exchange: HTTPExchange, _ connection: OpaquePointer?
)
  -> MHD_Result
{
  guard let response, let made = make(response.body, exchange) else { return .NO }
  defer { MHD_destroy_response(made) }
  // libmicrohttpd refuses a header value with a line break.
  for (name, value) in response.fields where MHD_add_response_header(made, name, value) != .YES {
    return .NO
  }
  return MHD_queue_response(connection, UInt32(response.status), made)
}

private func make(_ body: HTTPExchange.Answer.Body, _ exchange: HTTPExchange) -> OpaquePointer? {
  switch body {
  case .bytes(let bytes):
    // The box keeps the array, whose elements do not move, until the response is sent.
    let box = Unmanaged.passRetained(Locked(bytes))
    let response = bytes.withUnsafeBytes {
      MHD_create_response_from_buffer_with_free_callback_cls(
        $0.count, UnsafeMutableRawPointer(mutating: $0.baseAddress),
        { if let box = $0 { Unmanaged<Locked<[UInt8]>>.fromOpaque(box).release() } }, box.toOpaque()
      )
    }
    if response == nil { box.release() }
    return response
  case .stream(let sizeBytes):
    // The slot of the request keeps the exchange alive. -1 ends the body, and -2 breaks it off.
    return MHD_create_response_from_callback(
      sizeBytes ?? .max, sizeBytes ?? 0 > 1 << 20 ? 256 << 10 : 64 << 10,
      { exchange, _, buffer, size in
        switch (object(at: exchange) as HTTPExchange).send(into: .init(start: buffer, count: size))
        {
        case .bytes(let count): count
        case .end: -1
        case .broken: -2
        }
      }, Unmanaged.passUnretained(exchange).toOpaque(), nil)
  }
}
