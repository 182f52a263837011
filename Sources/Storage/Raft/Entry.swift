/// The content of a log entry.
public enum Payload: Hashable, Sendable {
  /// No content, as in the first entry of a new leader. Its commit also commits the entries of
  /// earlier terms (section 5.4.2 of the Raft paper).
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

/// One entry of the Raft log.
public struct Entry: Hashable, Sendable {
  public let term: Term
  public let payload: Payload
  /// An authentication code, at most 255 bytes, which proves to other masters that a master wrote
  /// this entry at its index.
  public let mac: [UInt8]

  public init(term: Term, payload: Payload, mac: [UInt8] = []) {
    self.term = term
    self.payload = payload
    self.mac = mac
  }
}

/// A node's current term and vote, which must be durable before it answers in that term (figure 2
/// of the Raft paper).
public struct HardState: Hashable, Sendable {
  public var term: Term
  /// The candidate that got this node's vote in the current term, or nil if it has not voted.
  public var vote: NodeID?

  public init(term: Term = 0, vote: NodeID? = nil) {
    self.term = term
    self.vote = vote
  }
}

/// The position after which a Raft log begins, with the membership at that position. The entries up
/// to it were compacted: they are part of the durable state, or the witness no longer needs them.
public struct LogBase: Hashable, Sendable {
  public var position: Position
  /// The voters that were in force at `position`.
  public var membership: Membership

  public init(position: Position = .zero, membership: Membership = Membership([])) {
    self.position = position
    self.membership = membership
  }
}
