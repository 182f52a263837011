import Messages

/// How a call failed: gRPC's code, a sentence for people, and the domain's own name of the error.
public struct RPCError: Error, Equatable, Sendable, CustomStringConvertible {
  public var code: StatusCode
  public var message: String
  /// For programs (Protos/reasons.md). Nil if the code is enough, or this version does not know it.
  public var reason: Reason?
  /// Typed messages for programs; the wire carries at most 16 of them and 8 KiB.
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

  /// With the usual status of the reason.
  public init(_ reason: Reason, _ message: String) {
    self.init(reason.status, message, reason: reason)
  }

  /// Ignores `standing`, which describes the progress of the call.
  public static func == (left: RPCError, right: RPCError) -> Bool {
    left.code == right.code && left.message == right.message && left.reason == right.reason
      && left.details == right.details
  }

  public var description: String {
    reason.map { "\(code) (\($0)): \(message)" } ?? "\(code): \(message)"
  }
}

/// A domain error that knows its status code; a handler that throws one answers with it.
public protocol RPCErrorConvertible: Error {
  var rpcError: RPCError { get }
}

extension RPCError {
  /// The answer for a handler's error. An unknown error is a bug or a failure of the machine: its
  /// text stays in the server's log.
  public init(answering error: any Error) {
    switch error {
    case let error as RPCError: self = error
    case let error as any RPCErrorConvertible: self = error.rpcError
    case is CancellationError: self = RPCError(.cancelled, "the call was cancelled")
    default: self = RPCError(.internalError, "internal error; the server's log has the details")
    }
  }
}
