import Raft

/// The state of a voter and its log, as operators see it.
public struct ConsensusStatus: Sendable {
  /// What the leader knows about another voter.
  public struct Peer: Sendable {
    public var voter: Voter
    /// The index of the last log entry that the peer is known to have.
    public var match: Index
    public var millisecondsSinceHeard: UInt64
  }

  public var node: NodeID
  public var isWitness: Bool
  public var leadership: Leadership
  public var membership: Membership
  /// The addresses of the voters as this node's configuration file gives them. They override the
  /// addresses that the log records. It is nil if none are configured.
  public var configured: [NodeID: String]?
  public var last: Position
  public var commit: Index
  public var applied: Index
  public var logSizeBytes: UInt64
  /// Whether the witness's log has reached its size limit. Only a leader knows this.
  public var isWitnessFull: Bool
  /// The progress of the other voters. Only a leader has entries here.
  public var peers: [Peer]
  public var haltReason: String?
  /// The index of the last log entry that this voter once confirmed to a leader, if its log has
  /// turned out to end before that, as after a restore of an old disk. Otherwise nil.
  public var lostEntriesThrough: Index?
  /// The index up to which log entries are purged: no file of the voter's write-ahead log contains
  /// them.
  public var purgedThrough: Index = 0
  /// Whether this node is the leader, or has all entries that were committed two seconds ago.
  public var isCaughtUp = false
}

/// Why a command for the log or a read has no result on this node. A command that fails with
/// ``unknown`` may still take effect.
public enum ConsensusFailure: Error, Sendable, Equatable {
  /// Another node leads, or none does. The request had no effect.
  case notLeader(leader: Voter?, term: Term)
  /// The request had no effect. It may succeed later.
  case refused(Refusal)
  /// Another leader's entry has replaced the command, so it had no effect and never will.
  case superseded
  /// The outcome is not known: the command may have taken effect or not.
  case unknown
  /// This follower cannot provide a state as recent as requested.
  case tooStale
  /// The node has halted for the given reason, and serves nothing until it is restarted.
  case halted(String)
}
