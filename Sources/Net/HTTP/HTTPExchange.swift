import Base
import Glibc

/// Passes the bodies of one request and its answer between the connection's thread, which blocks,
/// and the handler's task. It holds one piece of the request at a time, and lets the answer run a
/// little ahead of the connection.
final class HTTPExchange: Sendable {
  /// What the connection needs of a response. It lacks the function that produces a stream: that
  /// function may hold the request, whose body holds this exchange, and nothing would free them.
  struct Answer {
    enum Body {
      case bytes([UInt8])
      case stream(sizeBytes: UInt64?)
    }

    let status: Int
    let fields: [String: String]
    let body: Body

    init(_ response: HTTPResponse) {
      status = response.status
      fields = response.fields
      switch response.body {
      case .bytes(let bytes): body = .bytes(bytes)
      case .stream(let sizeBytes, _): body = .stream(sizeBytes: sizeBytes)
      }
    }
  }

  private struct State {
    /// The handler's continuation while it waits for a piece of the request.
    var reader: CheckedContinuation<[UInt8]?, any Error>?
    var isRequestComplete = false
    var response: Answer?
    /// The pieces of the answer that the connection has not taken, and their size. Invariant: none
    /// is empty.
    var unsent: [ArraySlice<UInt8>] = []
    var unsentBytes = 0
    /// The handler's continuation while it waits until at most `limit` bytes are unsent.
    var writer: (continuation: CheckedContinuation<Void, any Error>, limit: Int)?
    var isResponseComplete = false
    var isBroken = false
    /// Whether a broken answer ends with a TCP reset. Invariant: the socket is open while this is
    /// set.
    var resetsIfBroken = false
    var task: Task<Void, Never>?
  }

  enum Output {
    case bytes(count: Int)
    case end
    case broken
  }

  private let state = Monitor(State())
  private let socket: Int32
  /// The longest wait of the connection's thread for the handler. Handlers have shorter deadlines
  /// of their own.
  private static let timeoutSeconds = 3600
  /// The unsent bytes with which the handler goes on. Each wait costs two changes of threads.
  private static let aheadBytes = 256 << 10
  private static let aheadPieces = 64

  init(socket: Int32) { self.socket = socket }

  // MARK: The handler's task

  /// Runs the handler in a new task.
  ///
  /// - Parameter done: runs after the handler and its stream.
  func start(
    _ handler: @escaping @Sendable () async -> HTTPResponse, done: @escaping @Sendable () -> Void
  ) {
    let task = Task { [self] in
      defer { done() }
      // The response is released before the wait below, and with it the calls that it reads from.
      let outcome: Void? = try? await respond(with: handler)
      // The client also gets the status and the bytes that precede a failure.
      try? await drain(to: 0)
      if outcome == nil { end() }
    }
    state.withLock { if $0.isBroken { task.cancel() } else { $0.task = task } }
  }

  private func respond(with handler: () async -> HTTPResponse) async throws {
    let response = await handler()
    state.withLockSignalling { $0.response = Answer(response) }
    guard case .stream(_, let produce) = response.body else { return }
    try await produce { [self] in try await write($0) }
    state.withLockSignalling { $0.isResponseComplete = true }
  }

  func read() async throws -> [UInt8]? {
    try await withCheckedThrowingContinuation { continuation in
      state.withLockSignalling { state in
        if state.isBroken { return continuation.resume(throwing: HTTPError.brokenOff) }
        if state.isRequestComplete { return continuation.resume(returning: nil) }
        precondition(state.reader == nil, "two tasks read one body")
        state.reader = continuation
      }
    }
  }

  private func write(_ bytes: [UInt8]) async throws {
    if bytes.isEmpty { return }
    let pieces = state.withLockSignalling { state in
      if state.isBroken { return 0 }
      state.unsent.append(bytes[...])
      state.unsentBytes += bytes.count
      return state.unsent.count
    }
    try await drain(to: pieces < Self.aheadPieces ? Self.aheadBytes : 0)
  }

  /// Waits until the connection has taken all but `limit` bytes.
  private func drain(to limit: Int) async throws {
    if state.withLock({ !$0.isBroken && $0.unsentBytes <= limit }) { return }
    try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, _>) in
      state.withLock { state in
        if state.isBroken { return continuation.resume(throwing: HTTPError.brokenOff) }
        if state.unsentBytes <= limit { return continuation.resume() }
        precondition(state.writer == nil, "two tasks write one body")
        state.writer = (continuation, limit)
      }
    }
  }

  /// Wakes both sides, and cancels the handler. Any thread may call it.
  func end() {
    let task = state.withLockSignalling { state in
      state.isBroken = true
      state.unsent = []
      state.unsentBytes = 0
      if exchange(&state.resetsIfBroken, with: false) {
        // Connecting to an empty address resets the connection at once. libmicrohttpd would close
        // it in an orderly way.
        var none = sockaddr()
        _ = connect(socket, &none, socklen_t(MemoryLayout<sockaddr>.size))
      }
      state.reader.take()?.resume(throwing: HTTPError.brokenOff)
      state.writer.take()?.continuation.resume(throwing: HTTPError.brokenOff)
      return state.task.take()
    }
    task?.cancel()
  }

  // MARK: The connection's thread

  /// Waits until the handler reads the body or answers. Returns the answer, if it comes first.
  func earlyResponse() -> Answer? {
    wait { $0.response != nil ? .some($0.response) : $0.reader != nil ? .some(nil) : nil } ?? nil
  }

  /// Waits until the handler takes the piece, and drops it if the handler has answered. Returns
  /// false if the connection must end.
  func receive(_ piece: UnsafeRawBufferPointer) -> Bool {
    wait { state -> Bool? in
      if state.response != nil { return true }
      guard let reader = state.reader.take() else { return nil }
      reader.resume(returning: Array(piece))
      return true
    } ?? false
  }

  /// Ends the request's body, and waits for the answer. Nil if the connection must end.
  func response() -> Answer? {
    state.withLock { state in
      state.isRequestComplete = true
      state.reader.take()?.resume(returning: nil)
    }
    return wait { $0.response }
  }

  /// Sets whether closing the socket resets the connection. HTTP/1.0 ends a stream of unknown
  /// length by closing, so a broken one must end with a reset, also if this process is killed.
  func setResetsIfBroken(_ resets: Bool) {
    guard state.withLock({ exchange(&$0.resetsIfBroken, with: resets) }) != resets else { return }
    var option = linger(l_onoff: resets ? 1 : 0, l_linger: 0)
    setsockopt(socket, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
  }

  /// Waits for the next bytes of a streamed answer.
  func send(into buffer: UnsafeMutableRawBufferPointer) -> Output {
    let output = wait { state -> Output? in
      if state.unsent.isEmpty { return state.isResponseComplete ? .end : nil }
      var count = 0
      while count < buffer.count, let piece = state.unsent.first?.prefix(buffer.count - count) {
        piece.withUnsafeBytes {
          UnsafeMutableRawBufferPointer(rebasing: buffer[count...]).copyMemory(from: $0)
        }
        count += piece.count
        state.unsent[0] = state.unsent[0].dropFirst(piece.count)
        if state.unsent[0].isEmpty { state.unsent.removeFirst() }
      }
      state.unsentBytes -= count
      if let limit = state.writer?.limit, state.unsentBytes <= limit {
        state.writer.take()?.continuation.resume()
      }
      return .bytes(count: count)
    }
    if output == nil { end() }
    if case .end = output { setResetsIfBroken(false) }
    return output ?? .broken
  }

  /// Blocks until `body` returns a value. Returns nil if the exchange is broken, or if the client
  /// is gone.
  private func wait<Value>(for body: (inout State) -> Value?) -> Value? {
    for _ in 0..<Self.timeoutSeconds {
      let deadline = SystemClock().monotonicNanoseconds() + 1_000_000_000
      let outcome: Value?? = state.wait(untilNanoseconds: deadline) { state in
        state.isBroken ? .some(nil) : body(&state).map { .some($0) }
      }
      if let outcome { return outcome }
      // libmicrohttpd does not watch the socket while its thread waits here.
      var byte: UInt8 = 0
      let count = recv(socket, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT))
      if count == 0 || count < 0 && errno == ECONNRESET { break }
    }
    return nil
  }
}
