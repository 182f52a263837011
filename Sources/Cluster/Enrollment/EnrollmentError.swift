import Base
import RPC

/// An error that says why a member has no identity or no keys.
public enum EnrollmentError: Error, Equatable, Sendable, CustomStringConvertible,
  RPCErrorConvertible
{
  case file(DiskError)
  case invalidName(String)
  case malformedJoinFile(path: String, reason: String)
  case wrongJoinFile(path: String, wanted: String, found: Identity)
  /// The member has no certificate in `directory`, and no join file with which to get one. `node`
  /// is nil if the member is a person.
  case notEnrolled(node: Identity?, directory: String)
  case unreadableIdentity(path: String, reason: String)
  case wrongIdentity(path: String, wanted: String, found: String)
  /// The person must log in again: a passphrase protects the file with the person's private key,
  /// and the last login has ended.
  case loginNeeded
  case wrongPassphrase
  /// The certificate is not valid now.
  case outOfTime(identity: Identity, from: String, to: String)
  /// The KCE refused, or it cannot be reached.
  case refused(operation: String, RPCError)
  case malformedReply(String)
  /// A delivery of keys is invalid. The text never contains key material.
  case keyDelivery(String)

  public var description: String {
    switch self {
    case .file(let error): "\(error)"
    case .invalidName(let name):
      "'\(name)' is not a valid name; \(Identity.nodeNameRule)"
    case .malformedJoinFile(let path, let reason): "\(path) is not a join file: \(reason)"
    case .wrongJoinFile(let path, let wanted, let found):
      "\(path) was made for \(found), not for \(wanted)"
    case .notEnrolled(let node?, let directory):
      "\(node) has no certificate in \(directory) and no join file; an officer makes one with "
        + "'sfmedir admin member add \(node.node) --role \(node.role) --out FILE'. Name it "
        + "as join_file"
    case .notEnrolled(nil, let directory): "there is no certificate in \(directory)"
    case .unreadableIdentity(let path, let reason): "\(path) cannot be used: \(reason)"
    case .wrongIdentity(let path, let wanted, let found):
      "\(path) belongs to \(found), the configuration says \(wanted)"
    case .loginNeeded: "you are not logged in"
    case .wrongPassphrase: "the passphrase does not open the key file"
    case .outOfTime(let identity, let from, let to):
      "the certificate of \(identity) is valid from \(from) to \(to), not now: check the clocks of "
        + "this node and of the key control entity"
    case .refused(let operation, let error):
      "the key control entity did not \(operation): \(error.message)"
    case .malformedReply(let reason): "the key control entity sent an invalid reply: \(reason)"
    case .keyDelivery(let reason): "invalid key delivery: \(reason)"
    }
  }

  /// Whether a certificate is not valid at this machine's time, so that a clock is probably wrong.
  public var suggestsWrongClock: Bool {
    switch self {
    case .outOfTime: true
    // These are the words of OpenSSL about the certificate of the KCE.
    case .refused(_, let error):
      ["certificate is not yet valid", "certificate has expired"].contains {
        error.message.contains($0)
      }
    default: false
    }
  }

  public var rpcError: RPCError {
    switch self {
    case .file, .invalidName, .malformedJoinFile, .wrongJoinFile:
      RPCError(.failedPrecondition, description)
    case .notEnrolled, .unreadableIdentity, .wrongIdentity, .loginNeeded, .wrongPassphrase,
      .outOfTime:
      RPCError(.unauthenticated, description)
    case .refused(_, let error): RPCError(error.code, description, reason: error.reason)
    case .malformedReply, .keyDelivery: RPCError(.dataLoss, description)
    }
  }
}
