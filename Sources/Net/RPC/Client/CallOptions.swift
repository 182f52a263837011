import Base
import Messages

/// The timeout, the headers (`metadata`) and the other options of one RPC call.
public struct CallOptions: Sendable {
  public var timeout: Duration
  /// Whether the call waits until its deadline for a connection to the server. If false, the call
  /// fails as soon as an attempt to connect fails.
  public var waitsForReady = false
  public var metadata: [MetadataEntry] = []
  /// The object that is told how a stream has ended.
  var observer: StreamAssignment?
  /// Whether a channel makes a call again on its next connection if a leaving server has not begun
  /// it.
  var movesWithinChannel = true

  public init(timeout: Duration) { self.timeout = timeout }

  /// Creates the options for a further call that a handler makes while it serves the call of
  /// `context`. The new call gets the remaining time, at most `limit`, and continues the trace.
  ///
  /// If a person has made the served call, the new call also names that person and the reason that
  /// the person gave. Masters pass on neither, because slaves must not learn who reads or why.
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

/// Observes every call that a channel makes, for tracing, metrics, or credentials.
///
/// ``begins(_:_:)`` runs for every call and ``ended(_:_:_:nanoseconds:)`` for every unary call,
/// both on the caller's executor. Neither may block.
public protocol ClientInterceptor: Sendable {
  /// Observes the start of a call, before anything is sent. It may change the call's options.
  func begins(_ method: String, _ options: inout CallOptions)
  /// Observes the end of a call of ``Channel/unary(_:_:_:)``, once for each call. The error is nil
  /// if the call succeeded.
  func ended(_ method: String, _ options: CallOptions, _ error: RPCError?, nanoseconds: UInt64)
}
