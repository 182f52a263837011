import Base
import Glibc
import Messages
import RPC

extension ExitStatus {
  /// The exit code for a failed call; docs/reference/command-line.md lists them.
  init(_ code: StatusCode) {
    switch code {
    case .ok: self = .success
    case .invalidArgument, .outOfRange, .alreadyExists: self = .badInput
    case .notFound: self = .notFound
    case .unavailable, .failedPrecondition: self = .unavailable
    case .deadlineExceeded, .resourceExhausted, .aborted, .cancelled: self = .temporary
    case .permissionDenied, .unauthenticated: self = .notPermitted
    case .dataLoss: self = .inputOutput
    case .unknown, .unimplemented, .internalError: self = .internalError
    }
  }
}

/// Why a command failed: a message, advice, and the exit code.
package struct CommandFailure: Error, Equatable, Sendable, CustomStringConvertible {
  package var message: String
  /// What the person can do about the failure, or an empty string.
  package var advice: String
  package var status: ExitStatus
  /// The failure's stable name for scripts: a gRPC status name, or one of this tool's own.
  package var code: String
  package var reason: Reason?

  package init(_ status: ExitStatus, _ message: String, advice: String = "", code: String? = nil) {
    self.status = status
    self.message = message
    self.advice = advice
    self.code = code ?? Self.name(of: status)
  }

  /// Returns the failure for an output file that exists already. With `hasForce`, the advice
  /// mentions `--force`.
  package static func taken(_ path: String, hasForce: Bool = false) -> Self {
    let error = DiskError.exists(path: path)
    return Self(
      error.commandStatus, error.description,
      advice: error.advice + (hasForce ? ", or replace it with --force" : ""), code: "FILE_EXISTS")
  }

  /// Creates the failure for a failed call.
  ///
  /// `action` says what failed, such as "storing scan.dcm", and begins the message.
  package init(_ error: RPCError, during action: String) {
    message = action.isEmpty ? error.message : "\(action): \(error.message)"
    advice = Self.advice(for: error)
    // Retrying does not help: the file stays too large.
    status = error.reason == .fileTooLarge ? .badInput : ExitStatus(error.code)
    code = error.code.description
    reason = error.reason
  }

  /// Whether no daemon accepted the call or answered in time, so that the next call would probably
  /// fail as well.
  package var isUnanswered: Bool {
    status == .unavailable || code == StatusCode.deadlineExceeded.description
  }

  /// Returns the failure for a local file that is not an image; `why` is the explanation for the
  /// person. Its `reason` is `noPicture`, as if a daemon had refused the file.
  package static func noPicture(_ path: String, _ why: String, advice: String) -> CommandFailure {
    var failure = CommandFailure(.badInput, "\(printable(path)): \(why)", advice: advice)
    failure.reason = .noPicture
    return failure
  }

  /// Whether the failure is about a file whose picture cannot be decoded.
  package var isUndecodablePicture: Bool { reason == .undecodablePicture }

  /// Adds this failure to `line`, a JSON object that reports a failed item such as a file. The
  /// members are "error" (the message), "advice", "code" and "reason".
  package func add(to line: inout JSONObject) {
    line["error"] = .string(message)
    line["advice"] = .string(advice)
    line["code"] = .string(code)
    line["reason"] = .string(reason?.rawValue ?? "")
  }

  /// Converts any error to a failure with a message, advice and an exit code. `action` says what
  /// failed, such as "storing scan.dcm".
  package init(_ error: any Error, during action: String = "") {
    switch error {
    case let error as CommandFailure: self = error
    case let error as RPCError: self.init(error, during: action)
    case let error as DiskError:
      self.init(
        error.commandStatus, action.isEmpty ? error.description : "\(action): \(error.description)",
        advice: error.advice)
    case let error as any RPCErrorConvertible:
      self.init(error.rpcError, during: action)
    case let error as BucketError:
      self.init(
        error.exitStatus, action.isEmpty ? error.description : "\(action): \(error.description)",
        advice: "check the bucket's server and the table [bucket], then run the command again")
    case is CancellationError: self.init(.interrupted, "interrupted")
    default:
      self.init(.internalError, action.isEmpty ? "\(error)" : "\(action): \(error)")
    }
  }

  package var description: String { advice.isEmpty ? message : "\(message) (\(advice))" }

  package static func name(of status: ExitStatus) -> String {
    switch status {
    case .success: "OK"
    case .someFailed: "SOME_FAILED"
    case .usage: "USAGE"
    case .badInput: "BAD_INPUT"
    case .notFound: "FILE_NOT_FOUND"
    case .unavailable: "UNAVAILABLE"
    case .internalError: "INTERNAL"
    case .inputOutput: "INPUT_OUTPUT"
    case .temporary: "TEMPORARY"
    case .notPermitted: "NOT_PERMITTED"
    case .configuration: "CONFIGURATION"
    case .interrupted: "INTERRUPTED"
    }
  }

  /// Returns what the person can do about a failed call, or an empty string.
  package static func advice(for error: RPCError) -> String {
    if error.reason == .notEnoughShadows, error.code == .dataLoss {
      return "the slaves' disks are damaged; 'sfmedir admin why --lost' names the lost files."
        + " Upload them again"
    }
    if let advice = (error.isCallerRevoked ? .revoked : error.reason)?.advice { return advice }
    switch error.code {
    case .unavailable, .failedPrecondition:
      return "'sfmedir status' shows what is down; run the command again when it is back"
    case .deadlineExceeded:
      return "run the command again, or allow more time with --timeout"
    case .resourceExhausted, .aborted:
      return "wait a moment, then run the command again"
    case .permissionDenied:
      return "'sfmedir login' shows your roles; an officer of your site decides about them"
    case .unauthenticated:
      return
        "the certificates do not match; check 'cluster', the addresses and the identity in "
        + "the configuration, and this machine's clock"
    case .notFound: return "'sfmedir ls' shows what is stored; an id needs at least 12 digits"
    case .dataLoss: return "check the daemons' logs before you try again"
    case .unknown, .internalError: return "the called daemon's log has the details"
    case .unimplemented:
      return "client and daemons have different versions; upgrade them together"
    case .ok, .cancelled, .invalidArgument, .outOfRange, .alreadyExists: return ""
    }
  }
}

extension DiskError {
  fileprivate var commandStatus: ExitStatus {
    switch code {
    case ENOENT, ENOTDIR: .notFound
    case EACCES, EPERM: .notPermitted
    default: .inputOutput
    }
  }

  fileprivate var advice: String {
    switch code {
    case _ where operation == .replace: "it is not a regular file; choose another name"
    case ENOENT, ENOTDIR: "check the path"
    case EACCES, EPERM: "check the permissions of the file and its folder"
    case ENOSPC, EDQUOT: "free some disk space"
    case EEXIST: "choose another name"
    default: ""
    }
  }
}
