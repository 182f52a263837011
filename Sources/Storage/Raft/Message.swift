/// A Raft message between voters. Messages may be lost, duplicated, delayed and reordered.
public struct Message: Hashable, Sendable {
  public var from: NodeID
  public var to: NodeID
  /// The sender's term. A request for a pre-vote, which only asks whether an election could
  /// succeed, has the term that the candidate would start.
  public var term: Term
  public var body: Body

  public init(from: NodeID, to: NodeID, term: Term, body: Body) {
    self.from = from
    self.to = to
    self.term = term
    self.body = body
  }

  /// The kind and the content of a Raft message.
  public enum Body: Hashable, Sendable {
    case requestVote(RequestVote)
    case vote(Vote)
    case append(Append)
    case appended(Appended)
    case heartbeat(Heartbeat)
    case heartbeatAnswer(HeartbeatAnswer)
    /// Tells the witness to drop its log and to continue after the given position, because the
    /// leader no longer has the entries that the witness lacks. A master would get a snapshot
    /// instead, but the witness has no state.
    case installBase(LogBase)
    /// Tells the receiver to start an election at once, because the leader transfers its leadership
    /// (Ongaro's dissertation, section 3.10).
    case timeoutNow
  }

  /// A candidate's request for a vote or a pre-vote.
  public struct RequestVote: Hashable, Sendable {
    public var last: Position
    /// Whether the request only asks if an election could succeed, without changing any term
    /// (Ongaro's dissertation, section 9.6).
    public var isPreVote: Bool
    /// Whether the leader asked for this election, so that voters need not wait for its timeout.
    public var isTransfer: Bool
    /// The index of the last committed log entry that the receiver of this request has confirmed
    /// storing, as far as the candidate knows. If the receiver's log is shorter, it has lost data,
    /// and does not vote.
    public var acknowledged: Index

    public init(
      last: Position, isPreVote: Bool, isTransfer: Bool = false, acknowledged: Index = 0
    ) {
      self.last = last
      self.isPreVote = isPreVote
      self.isTransfer = isTransfer
      self.acknowledged = acknowledged
    }
  }

  /// A voter's answer to a request for a vote or a pre-vote.
  public struct Vote: Hashable, Sendable {
    public var isPreVote: Bool
    public var isGranted: Bool
    /// For each voter, the index of the last committed log entry that it has confirmed storing, as
    /// the sender of the vote knows it. The candidate's own figures may be out of date after a
    /// restart. They reveal a voter that has lost data.
    public var acknowledged: [NodeID: Index]

    public init(isPreVote: Bool, isGranted: Bool, acknowledged: [NodeID: Index] = [:]) {
      self.isPreVote = isPreVote
      self.isGranted = isGranted
      self.acknowledged = acknowledged
    }
  }

  /// A leader's request to append log entries (Raft's AppendEntries).
  public struct Append: Hashable, Sendable {
    /// The position of the log entry before `entries`, which the receiver's log must have.
    public var previous: Position
    public var entries: [Entry]
    public var commit: Index

    public init(previous: Position, entries: [Entry], commit: Index) {
      self.previous = previous
      self.entries = entries
      self.commit = commit
    }
  }

  /// A follower's answer to an ``Append``.
  public enum Appended: Hashable, Sendable {
    /// The sender's log matches the leader's up to this index, and is durable.
    case matched(Index)
    /// The sender's log has no matching entry at `previous`. The leader should continue at or
    /// before `hint`, the last position where the logs may match.
    case mismatched(previous: Index, hint: Position)
  }

  /// A leader's regular message, which keeps its leadership and reports the commit index.
  public struct Heartbeat: Hashable, Sendable {
    public var commit: Index
    /// The index up to which the leader knows that the receiver's log equals its own. A receiver
    /// with a shorter log has lost entries.
    public var matched: Index
    /// The number of the heartbeat in this term. The answer repeats it.
    public var round: UInt64
    /// The ``HeartbeatAnswer/stamp`` (unique number) of the last answer that the leader has
    /// received from this follower. It tells the follower that `commit` covers everything that was
    /// committed when it sent that answer. It is 0 if the leader cannot guarantee that.
    public var answered: UInt64
    /// The index up to which all other nodes have the log, so that the receiver may compact it.
    public var retained: Index
    /// For each voter, the index of the last committed log entry that it has confirmed storing to
    /// any leader. A voter whose log ends before its index has lost data.
    public var acknowledged: [NodeID: Index]

    public init(
      commit: Index, matched: Index, round: UInt64, answered: UInt64, retained: Index,
      acknowledged: [NodeID: Index] = [:]
    ) {
      self.commit = commit
      self.matched = matched
      self.round = round
      self.answered = answered
      self.retained = retained
      self.acknowledged = acknowledged
    }
  }

  /// A follower's answer to a ``Heartbeat``.
  public struct HeartbeatAnswer: Hashable, Sendable {
    public var round: UInt64
    /// Whether the sender is a witness whose log has reached its limit. It still accepts entries
    /// that are already proposed.
    public var isFull: Bool
    /// A unique number for this answer. The leader repeats it in a later heartbeat. The follower
    /// then knows that the commit index in that heartbeat is newer than this answer, which bounds
    /// how stale its own state can be.
    public var stamp: UInt64

    public init(round: UInt64, isFull: Bool = false, stamp: UInt64) {
      self.round = round
      self.isFull = isFull
      self.stamp = stamp
    }
  }
}
