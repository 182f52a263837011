/// The content of a log entry.
public enum Payload: Hashable, Sendable {
  /// The first entry of a new leader. Its commit also commits the entries of earlier terms (section
  /// 5.4.2 of the paper).
  case nothing
  /// A command for the state machine. The consensus does not decode it.
  case command([UInt8])
  case membership(Membership)

  /// The approximate size in memory, on the wire and on disk.
  var sizeBytes: UInt64 {
    switch self {
    case .nothing: 32
    case .command(let bytes): UInt64(32 + bytes.count)
    case .membership(let membership):
      32 + membership.everyone.reduce(0) { $0 + UInt64(64 + $1.address.utf8.count) }
    }
  }
}

public struct Entry: Hashable, Sendable {
  public let term: Term
  public let payload: Payload
  /// Proves to other data nodes that a data node wrote the entry at its index. At most 255 bytes.
  public let mac: [UInt8]

  public init(term: Term, payload: Payload, mac: [UInt8] = []) {
    (self.term, self.payload, self.mac) = (term, payload, mac)
  }
}

/// The state that must be durable before a node answers in its term (figure 2 of the paper).
public struct HardState: Hashable, Sendable {
  public var term: Term
  /// The candidate that got this node's vote in the term.
  public var vote: NodeID?

  public init(term: Term = 0, vote: NodeID? = nil) {
    self.term = term
    self.vote = vote
  }
}

/// The start of a log. The entries up to here were compacted: they are part of the durable state,
/// or the witness no longer needs them.
public struct LogBase: Hashable, Sendable {
  public var position: Position
  /// The membership as of `position`.
  public var membership: Membership

  public init(position: Position = .zero, membership: Membership = Membership([])) {
    self.position = position
    self.membership = membership
  }
}
