/// A message between nodes. Messages may be lost, duplicated, delayed and reordered.
public struct Message: Hashable, Sendable {
  public var from: NodeID
  public var to: NodeID
  /// The sender's term. A pre-vote has the term that the candidate would start.
  public var term: Term
  public var body: Body

  public init(from: NodeID, to: NodeID, term: Term, body: Body) {
    self.from = from
    self.to = to
    self.term = term
    self.body = body
  }

  public enum Body: Hashable, Sendable {
    case requestVote(RequestVote)
    case vote(Vote)
    case append(Append)
    case appended(Appended)
    case heartbeat(Heartbeat)
    case heartbeatAnswer(HeartbeatAnswer)
    /// The witness's form of a snapshot: it has no state, only the start of the log.
    case installBase(LogBase)
    /// Start an election at once: the leader transfers its leadership (dissertation, section 3.10).
    case timeoutNow
  }

  public struct RequestVote: Hashable, Sendable {
    public var last: Position
    /// Asks whether an election could succeed, without changing any term (dissertation, section
    /// 9.6).
    public var isPreVote: Bool
    /// The leader asked for this election, so voters need not wait for its timeout.
    public var isTransfer: Bool
    /// The highest committed index that the receiver acknowledged, as far as the candidate knows.
    /// If the receiver's log is shorter, its disk is an older copy, and it does not vote.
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

  public struct Vote: Hashable, Sendable {
    public var isPreVote: Bool
    public var isGranted: Bool
    /// The voter's table of all voters. The candidate's may be out of date after a restart.
    public var acknowledged: [NodeID: Index]

    public init(isPreVote: Bool, isGranted: Bool, acknowledged: [NodeID: Index] = [:]) {
      self.isPreVote = isPreVote
      self.isGranted = isGranted
      self.acknowledged = acknowledged
    }
  }

  public struct Append: Hashable, Sendable {
    /// The position of the entry before `entries`.
    public var previous: Position
    public var entries: [Entry]
    public var commit: Index

    public init(previous: Position, entries: [Entry], commit: Index) {
      self.previous = previous
      self.entries = entries
      self.commit = commit
    }
  }

  public enum Appended: Hashable, Sendable {
    /// The sender's log matches the leader's up to this index, and is durable.
    case matched(Index)
    /// The log has no entry at `previous`. The leader should continue at or before `hint`, the last
    /// position where the logs may match.
    case mismatched(previous: Index, hint: Position)
  }

  public struct Heartbeat: Hashable, Sendable {
    public var commit: Index
    /// The receiver's match index. A receiver with a shorter log has lost entries.
    public var matched: Index
    /// The number of the heartbeat in this term. The answer repeats it.
    public var round: UInt64
    /// The stamp of the receiver's last answer: this heartbeat was sent after it. 0 if the leader
    /// cannot know what was committed at that time.
    public var answered: UInt64
    /// All other nodes have the log up to here, so the receiver may compact it.
    public var retained: Index
    /// For each voter, the highest committed index that it acknowledged to any leader.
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

  public struct HeartbeatAnswer: Hashable, Sendable {
    public var round: UInt64
    /// The witness's log has reached its limit. It still accepts entries that are already proposed.
    public var isFull: Bool
    /// A number for this answer that is never reused.
    public var stamp: UInt64

    public init(round: UInt64, isFull: Bool = false, stamp: UInt64) {
      self.round = round
      self.isFull = isFull
      self.stamp = stamp
    }
  }
}
