/// The limits and timeouts of one RPC connection. Both sides announce the sizes of their frames and
/// windows in the first frame.
public struct ConnectionLimits: Sendable {
  /// The largest payload of a frame that this side accepts, and so the largest message, in bytes.
  public var maximumFrameBytes = 1 << 20
  /// The flow-control window of one call: the most unread data, in bytes (payload and a fixed
  /// charge for each frame).
  public var streamWindowBytes = 2 << 20
  /// The flow-control window of the connection: the most unread data of all its calls together, in
  /// bytes.
  public var connectionWindowBytes = 16 << 20
  /// The most calls that may be open at once on one connection.
  public var maximumStreams = 256
  /// The most bytes of bulk data, such as a file's content, that are sent in one RPC frame. Larger
  /// data are cut into several frames, so that a small call waits behind one such frame only.
  public var bulkPieceBytes = 128 << 10
  /// The limit for a connection's queue of unsent bytes. When the queue reaches it, calls wait
  /// before they add more output.
  public var outputHighWaterBytes = 256 << 10
  /// How long a client waits until the server's machine accepts the TCP connection, or nil if only
  /// ``handshakeMilliseconds`` limits that wait. Even a busy machine accepts at once, so a short
  /// limit affects only a machine that is switched off or cannot be reached.
  public var connectMilliseconds: UInt64?
  /// The time limit from the start of a connection to the peer's first frame.
  public var handshakeMilliseconds: UInt64 = 10_000
  /// How long a peer may be silent before it is pinged. `keepaliveTimeoutMilliseconds` is the
  /// silence after a ping that ends the connection.
  public var keepaliveMilliseconds: UInt64 = 10_000
  public var keepaliveTimeoutMilliseconds: UInt64 = 10_000
  /// How long a server waits for a client to read one piece of an answer before it ends the call.
  public var slowReaderMilliseconds: UInt64 = 30_000
  /// The grace period for a client that has announced bulk data, such as a file's content. After
  /// it, the server ends the call unless the data arrive at ``minimumBodyBytesPerSecond``.
  public var slowSenderMilliseconds: UInt64 = 30_000
  /// The lowest rate at which a client must send the bulk data whose size it has announced in a
  /// request. The server ends a slower call, which would keep memory and capacity from other calls.
  public var minimumBodyBytesPerSecond: UInt64 = 64 << 10
  /// A client's longest pause between two attempts to connect.
  public var maximumReconnectMilliseconds: UInt64 = 5000
  /// The age at which a server stops taking new calls on a connection, with a jitter of one tenth;
  /// 0 means no limit.
  public var maximumAgeMilliseconds: UInt64 = 6 * 3_600_000
  /// How long running calls may continue on a connection that has reached its maximum age.
  public var ageGraceMilliseconds: UInt64 = 3_600_000
  /// The age at which a server stops taking new calls on a connection whose peer has no
  /// certificate. Running calls may then continue for at most the same time again. The limit is
  /// short, because such a peer only asks the KCE for a certificate.
  public var anonymousAgeMilliseconds: UInt64 = 60_000
  /// The longest timeout of a call that a server accepts.
  public var maximumTimeoutMilliseconds: UInt64 = 3_600_000

  public init(connectMilliseconds: UInt64? = nil) {
    self.connectMilliseconds = connectMilliseconds
  }

  /// These limits with a keepalive that gives up a silent server within 2.5 s, because another one
  /// can answer.
  var withStandIn: ConnectionLimits {
    var limits = self
    limits.keepaliveMilliseconds = min(keepaliveMilliseconds, 500)
    limits.keepaliveTimeoutMilliseconds = min(keepaliveTimeoutMilliseconds, 1500)
    return limits
  }

  /// The accepted range of frame and window sizes in a hello, in bytes.
  static let announced = 16 << 10...1 << 30

  var areAnnounceable: Bool {
    [maximumFrameBytes, streamWindowBytes, connectionWindowBytes]
      .allSatisfy { Self.announced.contains($0) }
  }

  /// Bytes charged for each message or bulk frame in addition to its payload, because empty frames
  /// need memory too.
  static let frameCharge = 64
  /// The number of unsent bytes in the transport above which a connection is closed, because the
  /// peer does not read. The high-water mark does not hold back answers to pings, refusals and
  /// credit.
  static let outputLimitBytes = 4 << 20
  static let maximumMetadataEntries = 64
  static let maximumMetadataBytes = 16 << 10
  static let protocolVersion: UInt32 = 1
}
