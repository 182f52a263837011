import Messages

/// The error of a failed call: a gRPC status code, a sentence for people, and optionally a reason
/// and details for programs.
public struct RPCError: Error, Equatable, Sendable, CustomStringConvertible {
  public var code: StatusCode
  public var message: String
  /// The machine-readable cause of the error (Protos/reasons.md). It is nil if the status code is
  /// enough, or if this version does not know the reason.
  public var reason: Reason?
  /// Encoded protobuf messages that describe the error to programs, each under the name of its
  /// type. A server sends at most 16 of them, with at most 8 KiB in all.
  public var details: [MetadataEntry]
  var standing = Standing.plain

  public init(
    _ code: StatusCode, _ message: String, reason: Reason? = nil, details: [MetadataEntry] = []
  ) {
    self.code = code
    self.message = message
    self.reason = reason
    self.details = details
  }

  /// Creates an error from a reason, with the status code that usually belongs to that reason.
  public init(_ reason: Reason, _ message: String) {
    self.init(reason.status, message, reason: reason)
  }

  /// Whether two errors have the same code, message, reason and details. The comparison ignores the
  /// internal state that decides on retries, such as whether a server had begun the failed call.
  public static func == (left: RPCError, right: RPCError) -> Bool {
    left.code == right.code && left.message == right.message && left.reason == right.reason
      && left.details == right.details
  }

  public var description: String {
    reason.map { "\(code) (\($0)): \(message)" } ?? "\(code): \(message)"
  }
}

/// An error that can be converted to an ``RPCError``. If a handler throws one, the call ends with
/// that conversion.
public protocol RPCErrorConvertible: Error {
  var rpcError: RPCError { get }
}

extension RPCError {
  /// Converts an error that a handler has thrown to the error that the caller receives.
  ///
  /// An `RPCError` stays as it is, an ``RPCErrorConvertible`` converts itself, and a cancellation
  /// becomes CANCELLED. Any other error is a bug or a failure of the machine. It becomes INTERNAL,
  /// and its text is not sent to the caller.
  public init(answering error: any Error) {
    switch error {
    case let error as RPCError: self = error
    case let error as any RPCErrorConvertible: self = error.rpcError
    case is CancellationError: self = RPCError(.cancelled, "the call was cancelled")
    default: self = RPCError(.internalError, "internal error; the server's log has the details")
    }
  }
}
