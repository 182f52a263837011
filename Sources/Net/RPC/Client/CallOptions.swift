import Base
import Messages

/// Options of one call.
public struct CallOptions: Sendable {
  public var timeout: Duration
  /// Whether the call waits for a connection until its deadline. Otherwise it fails with the first
  /// attempt to connect.
  public var waitsForReady = false
  public var metadata: [MetadataEntry] = []
  /// Learns how a stream ended.
  var observer: StreamAssignment?
  /// Whether a channel makes a call again on its next connection if a leaving server has not begun
  /// it.
  var movesWithinChannel = true

  public init(timeout: Duration) { self.timeout = timeout }

  /// Options for a call that is made to serve another. Passes on deadline, trace, person and
  /// purpose.
  public init(within context: CallContext, atMost limit: Duration = .seconds(3600)) {
    timeout = min(context.remaining, limit)
    if let trace = context.trace { self.trace = trace.child() }
    attribute(to: context)
  }

  public var trace: TraceContext? {
    get { metadata.isEmpty ? nil : TraceContext(metadata) }
    set {
      metadata.removeAll {
        $0.key == TraceContext.parentKey || $0.key == TraceContext.stateKey
      }
      if let newValue { metadata += newValue.metadata }
    }
  }

  var timeoutNanoseconds: UInt64 { timeout.wholeNanoseconds }
}

/// Sees every call that a channel makes, for tracing, metrics, or credentials.
///
/// ``begins(_:_:)`` runs for every call and ``ended(_:_:_:nanoseconds:)`` for every unary call,
/// both on the caller's executor. Neither may block.
public protocol ClientInterceptor: Sendable {
  /// Called before anything is sent. It may change how the call is made.
  func begins(_ method: String, _ options: inout CallOptions)
  /// Called once for each call of ``Channel/unary(_:_:_:)``; the error is nil if the call
  /// succeeded.
  func ended(_ method: String, _ options: CallOptions, _ error: RPCError?, nanoseconds: UInt64)
}
