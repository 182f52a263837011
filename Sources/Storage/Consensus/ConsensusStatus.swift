import Raft

/// The state of a node for operators.
public struct ConsensusStatus: Sendable {
  public struct Peer: Sendable {
    public var voter: Voter
    /// The last log entry that the peer is known to have.
    public var match: Index
    public var millisecondsSinceHeard: UInt64
  }

  public var node: NodeID
  public var isWitness: Bool
  public var leadership: Leadership
  public var membership: Membership
  /// See ``RaftConfiguration/addresses``.
  public var configured: [NodeID: String]?
  public var last: Position
  public var commit: Index
  public var applied: Index
  public var logSizeBytes: UInt64
  /// On a leader: the witness's log has reached its limit.
  public var isWitnessFull: Bool
  /// On a leader: the other nodes.
  public var peers: [Peer]
  public var haltReason: String?
  /// This voter acknowledged entries up to here, but its log was shorter when it learned that.
  public var lostEntriesThrough: Index?
  /// No file of the journal contains an entry up to this index.
  public var purgedThrough: Index = 0
  /// Whether it leads, or has all that was committed two seconds ago.
  public var isCaughtUp = false
}

/// Why this node did not carry out a command or a read.
public enum ConsensusFailure: Error, Sendable, Equatable {
  /// Another node leads, or none does. The request had no effect.
  case notLeader(leader: Voter?, term: Term)
  /// The request had no effect. It may succeed later.
  case refused(Refusal)
  /// The command had no effect and never will.
  case superseded
  /// The command may have taken effect or not.
  case unknown
  /// This follower cannot provide a state as recent as requested.
  case tooStale
  /// The node has stopped until a restart.
  case halted(String)
}
