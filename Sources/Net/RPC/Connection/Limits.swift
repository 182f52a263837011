/// The limits and timeouts of one RPC connection. A frame is here a packet of the RPC protocol.
/// Each side tells the other its largest frame and its flow-control windows when they connect.
public struct ConnectionLimits: Sendable {
  /// The largest payload of an RPC frame that this side accepts, in bytes. A protobuf message must
  /// fit into one frame, so this also limits messages.
  public var maximumFrameBytes = 1 << 20
  /// The flow-control window of one call: the most bytes that the peer may send before this side
  /// reads them. Each RPC frame counts with its payload plus 64 bytes.
  public var streamWindowBytes = 2 << 20
  /// The flow-control window of the connection: the most unread data of all its calls together, in
  /// bytes.
  public var connectionWindowBytes = 16 << 20
  /// The most calls that may be open at once on one connection.
  public var maximumStreams = 256
  /// The most bytes of bulk data, such as a file's content, that are sent in one RPC frame. Larger
  /// data are cut into several frames, so that a small call waits behind one such frame only.
  public var bulkPieceBytes = 128 << 10
  /// Whether a server and its clients on the same machine pass bulk data through shared memory.
  public var sharesMemory = false
  /// The limit for a connection's queue of unsent bytes. When the queue reaches it, calls wait
  /// before they add more output.
  public var outputHighWaterBytes = 256 << 10
  /// How long a client waits until the server's machine accepts the TCP connection, or nil if only
  /// ``handshakeMilliseconds`` limits that wait. Even a busy machine accepts at once, so a short
  /// limit affects only a machine that is switched off or cannot be reached.
  public var connectMilliseconds: UInt64?
  /// The time limit for setting up a connection: from its start until the peer's first RPC frame
  /// arrives.
  public var handshakeMilliseconds: UInt64 = 10_000
  /// How long a peer may be silent before it is pinged. If it then stays silent for
  /// ``keepaliveTimeoutMilliseconds``, the connection is closed.
  public var keepaliveMilliseconds: UInt64 = 10_000
  public var keepaliveTimeoutMilliseconds: UInt64 = 10_000
  /// How long a server waits for a client to read one piece of an answer before it ends the call.
  public var slowReaderMilliseconds: UInt64 = 30_000
  /// How far a client that sends bulk data, such as a file's content, may fall behind the rate
  /// ``minimumBodyBytesPerSecond`` before the server ends the call. It is also how long the server
  /// waits for the answer to the ping of `CallContext.confirmCallerWaits()`.
  public var slowSenderMilliseconds: UInt64 = 30_000
  /// The lowest rate at which a client must send the bulk data whose size it has announced in a
  /// request. The server ends a slower call, which would keep memory and capacity from other calls.
  public var minimumBodyBytesPerSecond: UInt64 = 64 << 10
  /// A client's longest pause between two attempts to connect.
  public var maximumReconnectMilliseconds: UInt64 = 5000
  /// The age of a connection at which the server stops taking new calls on it, so that the client
  /// reconnects; 0 means no limit. Each connection varies it at random by up to 10 %.
  public var maximumAgeMilliseconds: UInt64 = 6 * 3_600_000
  /// How long running calls may continue on a connection that has reached its maximum age.
  public var ageGraceMilliseconds: UInt64 = 3_600_000
  /// The age at which a server stops taking new calls on a connection whose peer has no
  /// certificate. Running calls may then continue for at most the same time again. The limit is
  /// short, because such a peer only asks the KCE for a certificate.
  public var anonymousAgeMilliseconds: UInt64 = 60_000
  /// The longest timeout that a client may set for a call. The server refuses a call with a longer
  /// one as INVALID_ARGUMENT.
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
  /// The version of the methods of a site's daemons. Raise it in a release that changes their
  /// meaning: a site's programs then use only each other.
  public static let presentSiteVersion: UInt32 = 3
  /// The version that this side states. Only tests change it.
  package var siteVersion = presentSiteVersion
}
