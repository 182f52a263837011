import Transport

/// A server for HTTP/1 requests without bodies. Each connection serves one request.
///
/// All connections use one event loop. Clients that send no request must make room for others, and
/// those that read too slowly are disconnected.
package final class HTTPServer: ListenerOwner, @unchecked Sendable {
  /// The port in use. It differs from the configured one if that is 0.
  package let port: UInt16
  private let loop: EventLoop
  private let listener: Listener
  private let tls: TLSContext?
  private let maximumConnections: Int
  private let answerMilliseconds: UInt64
  // The properties below are confined to the loop.
  /// In the order of their arrival.
  private var connections: [HTTPConnection] = []
  private var onRequest: ((HTTPConnection, HTTPRequest) -> Void)?

  /// Listens on the address. The lookup of its host may block.
  ///
  /// - Parameter answerMilliseconds: the time in which a connection must have taken its answer.
  package init(
    address: Address, loop: EventLoop, tls: TLSContext? = nil, maximumConnections: Int,
    answerMilliseconds: UInt64
  ) throws(TransportError) {
    (self.loop, self.tls) = (loop, tls)
    (self.maximumConnections, self.answerMilliseconds) = (maximumConnections, answerMilliseconds)
    listener = try Listener(address: address, loop: loop)
    port = listener.port
  }

  /// Answers each request in a task, which is cancelled if the connection ends.
  package func start(answering answer: @escaping @Sendable (HTTPRequest) async -> HTTPResponse) {
    startOnLoop { [loop] connection, request in
      let task = Task.detached {
        let response = await answer(request)
        loop.execute { connection.send(response) }
      }
      connection.onOver.append { task.cancel() }
    }
  }

  func startOnLoop(_ onRequest: @escaping @Sendable (HTTPConnection, HTTPRequest) -> Void) {
    loop.execute { [self] in
      self.onRequest = onRequest
      listener.start(owner: self)
    }
  }

  /// Stops listening and closes all connections.
  package func close() {
    loop.execute { [self] in
      listener.close()
      onRequest = nil
      for connection in connections { connection.transport.close() }
    }
  }

  package func acceptingPaused() {}

  package func accepted(_ socket: AcceptedSocket) {
    guard let onRequest, makeRoom() else { return socket.close() }
    let transport: ByteTransport? =
      if let tls { socket.transport(tls: tls, on: loop) } else { socket.plainTransport(on: loop) }
    guard let transport else { return }
    let connection = HTTPConnection(transport, onRequest: onRequest)
    connections.append(connection)
    transport.owner = connection
    let timer = loop.schedule(afterMilliseconds: answerMilliseconds) { [weak transport] in
      transport?.close()
    }
    transport.onOver = { [weak self, loop] in
      loop.cancel(timer)
      connection.end()
      self?.connections.removeAll { $0 === connection }
    }
    transport.start()
  }

  /// If all places are taken, closes the oldest connection that has not sent its request. False if
  /// there is none.
  private func makeRoom() -> Bool {
    guard connections.count >= maximumConnections else { return true }
    guard let idle = connections.first(where: \.isReading) else { return false }
    idle.transport.close()
    return true
  }
}

/// One request and its answer. Confined to its loop.
final class HTTPConnection: TransportOwner, @unchecked Sendable {
  private enum State {
    case reading(HTTPRequestReader)
    case answering(wantsBody: Bool)
    case sending
    case over
  }

  let transport: ByteTransport
  /// Called when the connection has ended.
  var onOver: [() -> Void] = []
  private let onRequest: (HTTPConnection, HTTPRequest) -> Void
  private var state = State.reading(HTTPRequestReader())
  private var peerURI: String?

  init(_ transport: ByteTransport, onRequest: @escaping (HTTPConnection, HTTPRequest) -> Void) {
    self.transport = transport
    self.onRequest = onRequest
  }

  var isReading: Bool {
    if case .reading = state { true } else { false }
  }

  func send(_ response: HTTPResponse) {
    guard case .answering(let wantsBody) = state else { return response.onRelease() }
    state = .sending
    onOver.append(response.onRelease)
    for bytes in [response.head, wantsBody ? response.body : []] where !bytes.isEmpty {
      transport.append(slice: bytes, from: 0, to: bytes.count)
    }
  }

  fileprivate func end() {
    state = .over
    for action in exchange(&onOver, with: []) { action() }
  }

  // MARK: TransportOwner

  var transportWantsFilling: Bool { false }
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {}
  func transportIsReady(_ peerURI: String?) { self.peerURI = peerURI }
  func transportClosed(_ error: TransportError) {}

  /// Closes only after the last byte: a closing transport drops a browser that pauses for a second.
  func transportHasRoom() {
    guard case .sending = state, transport.pendingBytes == 0 else { return }
    state = .over
    transport.closeAfterFlush()
  }

  func transportReceived(_ bytes: UnsafeRawBufferPointer) {
    guard case .reading(var reader) = state else { return }
    switch reader.receive(bytes) {
    case nil: state = .reading(reader)
    case .request(var request):
      state = .answering(wantsBody: request.method != "HEAD")
      (request.peerURI, request.peerKey) = (peerURI, transport.peerKey)
      onRequest(self, request)
    case .refused(let status):
      state = .answering(wantsBody: true)
      send(HTTPResponse(status))
    }
  }
}
