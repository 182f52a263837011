import Base

/// The connection that uses a transport. All methods are called on the loop's thread.
package protocol TransportOwner: AnyObject {
  /// Bytes may be sent. `peerURI` is the URI in the peer's certificate; nil if it has none.
  func transportIsReady(_ peerURI: String?)
  /// Received bytes, which are valid during the call.
  func transportReceived(_ bytes: UnsafeRawBufferPointer)
  /// True if the next bytes belong to a known frame. ``transportFill(_:)`` then saves a copy.
  var transportWantsFilling: Bool { get }
  /// Lets `read` write bytes directly into their frame. It returns how many it wrote.
  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int)
  /// Output was sent, so there is room for more.
  func transportHasRoom()
  /// The transport has ended for this reason. This is the last call.
  func transportClosed(_ error: TransportError)
}

/// Ordered bytes to and from one peer. Confined to its loop.
open class ByteTransport {
  /// Set before ``start()``. Nil once the transport has ended.
  package final var owner: (any TransportOwner)?
  /// Called once when the transport has ended and its last output was sent.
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

  /// Nil if the peer has no certificate. It does not change after the handshake.
  package var peerKey: PeerKey? { nil }
  /// Why the peer must be disconnected; nil if it may stay.
  package func peerRefusal() -> TransportError? { nil }
  /// Whether the peer's machine has not accepted the connection yet.
  package var isConnecting: Bool { false }

  /// Whether the handshake resumed an earlier session.
  package var isResumed: Bool { false }

  /// Whether the peer has a verified certificate for this host name or IP address.
  package func peerHasName(_ name: String) -> Bool { false }

  // MARK: input

  /// Stops or resumes reading: back-pressure for protocols without flow control of their own.
  package func pauseReading(_ isPaused: Bool) {}
  /// Sends the TCP acknowledgement now. A peer with Nagle's algorithm would wait 40 ms for it.
  package func acknowledgeNow() {}

  // MARK: output

  /// Output that the operating system has not accepted, in bytes.
  package var pendingBytes: Int { output.count }

  /// Returns room for `count` bytes of output, which the caller must fill at once.
  package final func reserve(_ count: Int) -> UnsafeMutableRawBufferPointer {
    flushAtRoundEnd()
    return output.reserve(count)
  }

  /// Adds a part of an array to the output without copying it.
  package final func append(slice bytes: [UInt8], from first: Int, to last: Int) {
    flushAtRoundEnd()
    output.append(slice: bytes, from: first, to: last)
  }

  /// Removes output. For subclasses; see ``OutputQueue/takeNext(limit:_:)``.
  package final func takeOutput(
    limit: Int, _ body: (UnsafeRawBufferPointer, _ more: Bool) -> Void
  ) -> Bool {
    output.takeNext(limit: limit, body)
  }

  /// Sends the queued output. Subclasses override it.
  open func flush() {}

  /// Sends the output at the end of the loop's round, together with later output of the round.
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

  /// For ``closeAfterFlush()``: closes if the peer accepts nothing for a second, and after half a
  /// minute in any case.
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
