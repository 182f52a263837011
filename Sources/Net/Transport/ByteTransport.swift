import Base

/// A connection of a higher protocol, such as RPC or DICOM, that uses a ``ByteTransport`` and
/// receives its events. All methods are called on the thread of the transport's event loop.
package protocol TransportOwner: AnyObject {
  /// Tells the owner that the handshake is complete and bytes may be sent. `peerURI` is the URI in
  /// the peer's certificate; nil if it has none.
  func transportIsReady(_ peerURI: String?)
  /// Passes received bytes to the owner. They are valid only during the call.
  func transportReceived(_ bytes: UnsafeRawBufferPointer)
  /// Whether the transport should write the next received bytes directly into the receiver's own
  /// buffer, through ``transportFill(_:)``. That saves a copy while the rest of a partly received
  /// message is expected.
  var transportWantsFilling: Bool { get }
  /// Lets the transport write received bytes directly into the owner's buffer. The owner passes
  /// that buffer to `read`, which returns how many bytes it wrote.
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int)
  /// Tells the owner that output was sent, so that there is room for more.
  func transportHasRoom()
  /// Tells the owner that the transport has ended, and why. No call follows this one.
  func transportClosed(_ error: TransportError)
}

/// An ordered stream of bytes to and from one peer, such as a TLS connection. It is confined to its
/// event loop.
open class ByteTransport {
  /// The connection that receives the transport's events. Set it before ``start()``. It is nil once
  /// the transport has ended.
  package final var owner: (any TransportOwner)?
  /// A callback that runs once, when the transport has ended and its last output was sent.
  package final var onOver: (() -> Void)?
  package final let loop: EventLoop
  final var output: OutputQueue
  private final var flushIsScheduled = false

  public init(loop: EventLoop) {
    self.loop = loop
    output = OutputQueue(buffers: loop.buffers)
  }

  /// The peer's address, for logs.
  open var peerName: String { "" }

  open func start() {}

  /// Ends the transport without a call to its owner. Subclasses call this last.
  open func close() {
    output.removeAll()
    let callback = onOver
    onOver = nil
    callback?()
  }

  /// Ends the transport without a call to its owner after its output was sent. If a socket with
  /// unread data is closed, the connection is reset and the last output is lost.
  open func closeAfterFlush() { close() }

  /// The key in the peer's certificate, or nil if the peer has none. It does not change after the
  /// handshake.
  package var peerKey: PeerKey? { nil }
  /// Returns the reason why the peer must be disconnected, such as a revoked key, or nil if it may
  /// stay.
  package func peerRefusal() -> TransportError? { nil }
  /// Whether the peer's machine has not accepted the connection yet.
  package var isConnecting: Bool { false }
  /// What is known about the peer's machine, or was known when the transport ended.
  package var contact: Contact { .acknowledged }

  /// Whether the TLS handshake resumed an earlier TLS session.
  package var isResumed: Bool { false }

  /// Whether the peer has a verified certificate for this host name or IP address.
  package func peerHasName(_ name: String) -> Bool { false }

  /// Returns what shows whether the peer is a process of this machine, or nil if it is none.
  package func localPlace(isClient: Bool) -> LocalPlace? { nil }

  // MARK: input

  /// Stops or resumes reading: back-pressure for protocols without flow control of their own.
  package func pauseReading(_ isPaused: Bool) {}
  /// Sends the TCP acknowledgement now. A peer with Nagle's algorithm would wait 40 ms for it.
  package func acknowledgeNow() {}

  // MARK: output

  /// The number of output bytes that the operating system has not accepted yet.
  package var pendingBytes: Int { output.count }

  /// Appends `count` bytes to the queued output, and returns their memory. The caller must fill it
  /// before it uses the transport again or returns to the event loop.
  package final func reserve(_ count: Int) -> UnsafeMutableRawBufferPointer {
    flushAtRoundEnd()
    return output.reserve(count)
  }

  /// Appends `bytes[first..<last]` to the queued output without copying them.
  package final func append(slice bytes: [UInt8], from first: Int, to last: Int) {
    flushAtRoundEnd()
    output.append(slice: bytes, from: first, to: last)
  }

  /// Removes the next bytes, at most `limit`, from the queued output, and passes them to `body`,
  /// which also learns whether more bytes are queued. Returns false if no output is queued.
  /// Subclasses call it to send the output; see ``OutputQueue/takeNext(limit:_:)``.
  package final func takeOutput(
    limit: Int, _ body: (UnsafeRawBufferPointer, _ more: Bool) -> Void
  ) -> Bool {
    output.takeNext(limit: limit, body)
  }

  /// Sends the queued output. Subclasses override it.
  open func flush() {}

  /// Schedules the sending of the queued output for the end of the event loop's current iteration,
  /// so that all output of that iteration is sent together.
  package final func flushAtRoundEnd() {
    if flushIsScheduled { return }
    flushIsScheduled = true
    loop.flushAtRoundEnd(self)
  }

  /// Called at the end of a round of the loop in which ``flushAtRoundEnd()`` was called.
  final func flushRound() {
    flushIsScheduled = false
    flush()
  }

  // MARK: the end

  private static let lingerMilliseconds: UInt64 = 1000
  private static let mostLingerings = 30

  /// Closes the transport after a delay in which its queued output can still be sent; subclasses
  /// use it in ``closeAfterFlush()``. The transport closes after the first second in which the
  /// queue has not shrunk, and after 30 seconds in any case.
  ///
  /// - Parameter rounds: leave it out. The method calls itself each second, and counts those calls
  ///   with it.
  package final func linger(_ rounds: Int = 1) {
    let pending = pendingBytes
    _ = loop.schedule(afterMilliseconds: Self.lingerMilliseconds) { [self] in
      if pendingBytes < pending, rounds < Self.mostLingerings {
        linger(rounds + 1)
      } else {
        close()
      }
    }
  }
}
