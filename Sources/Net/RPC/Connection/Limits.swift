/// Limits of one connection. Both sides announce theirs in the first frame.
public struct ConnectionLimits: Sendable {
  /// Largest frame payload accepted, and so the largest message, in bytes.
  public var maximumFrameBytes = 1 << 20
  /// The most unread data of one call, in bytes (payload and a fixed charge for each frame).
  public var streamWindowBytes = 2 << 20
  /// The same for all calls of the connection together.
  public var connectionWindowBytes = 16 << 20
  /// The most calls that are open at once.
  public var maximumStreams = 256
  /// A bulk frame is cut at this size, in bytes, so that a small call waits behind one piece only.
  public var bulkPieceBytes = 128 << 10
  /// Calls stop adding output while more bytes than this wait in the transport.
  public var outputHighWaterBytes = 256 << 10
  /// Client: the longest wait for the TCP connection, if that is shorter than the handshake's.
  /// A busy machine accepts a connection at once, so this detects only one that is off or cut off.
  public var connectMilliseconds: UInt64?
  /// The longest time from the TCP connection to the first frame.
  public var handshakeMilliseconds: UInt64 = 10_000
  /// The silence before a ping, and the silence after a ping that ends the connection.
  public var keepaliveMilliseconds: UInt64 = 10_000
  public var keepaliveTimeoutMilliseconds: UInt64 = 10_000
  /// How long a server waits for a reader to take one piece before it ends the call.
  public var slowReaderMilliseconds: UInt64 = 30_000
  /// How long a server waits for announced bytes before they must arrive at
  /// ``minimumBodyBytesPerSecond``.
  public var slowSenderMilliseconds: UInt64 = 30_000
  /// A slower call is ended, because others need its memory and its place.
  public var minimumBodyBytesPerSecond: UInt64 = 64 << 10
  /// Client: the longest pause between two attempts to connect.
  public var maximumReconnectMilliseconds: UInt64 = 5000
  /// Server: the age at which a connection takes no new calls, with a jitter of one tenth; 0: none.
  public var maximumAgeMilliseconds: UInt64 = 6 * 3_600_000
  /// How long calls may continue on a connection that has reached its age.
  public var ageGraceMilliseconds: UInt64 = 3_600_000
  /// The age and the grace of a peer without a certificate, which has one call to make.
  public var anonymousAgeMilliseconds: UInt64 = 60_000
  /// The longest deadline that a server accepts.
  public var maximumTimeoutMilliseconds: UInt64 = 3_600_000

  public init(connectMilliseconds: UInt64? = nil) {
    self.connectMilliseconds = connectMilliseconds
  }

  /// Gives up a silent server within 2.5 s, because another one can answer.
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
  /// A connection is closed if more bytes than this wait in the transport because the peer does not
  /// read. The mark for data does not hold back answers to pings, refusals and credit.
  static let outputLimitBytes = 4 << 20
  static let maximumMetadataEntries = 64
  static let maximumMetadataBytes = 16 << 10
  static let protocolVersion: UInt32 = 1
}
