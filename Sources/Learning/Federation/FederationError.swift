import Base
import Messages

/// An error in a round of federated training: a participant or the coordinator refuses a message,
/// or the round has failed.
public struct FederationError: MalformedBytesError, Equatable, Sendable, CustomStringConvertible {
  public let reason: Reason
  public let text: String

  public init(_ reason: Reason, _ text: String) {
    self.reason = reason
    self.text = text
  }

  public init(malformed text: String) { self.init(.badLength, text) }

  public var description: String { "\(reason.rawValue): \(text)" }
}

func require(
  _ condition: Bool, _ reason: Reason, _ text: @autoclosure () -> String
) throws(FederationError) {
  if !condition { throw FederationError(reason, text()) }
}

/// A report that a participant did not follow the protocol that sums the participants' results in a
/// round of federated training.
public struct Fault: Equatable, Sendable {
  public let participant: String
  public let reason: Reason
  /// The name of the participant that accuses another one of breaking the protocol, or nil if the
  /// coordinator has seen that itself. An accusing participant may lie.
  public var reporter: String?
}
