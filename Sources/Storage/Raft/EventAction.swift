/// An input of the ``Raft`` algorithm.
public enum Event: Sendable {
  /// Tells Raft that time has passed. It is due at least once every heartbeat interval.
  case tick
  case received(Message)
  /// Asks the leader to append these commands to the log in this order. They are written and sent
  /// together. Raft answers each with the ``Action`` `.accepted` or `.refused`.
  case propose([Proposal])
  /// Requests a linearizable read. Answered by `.readable` or `.refused`.
  case read(id: UInt64)
  /// Reports that all writes (``Persist``) up to and including this number are durable.
  case persisted(number: UInt64)
  /// Reports that the state machine is durable up to this index, so the log may be compacted.
  case checkpointed(Index)
  /// Asks Raft to drop the oldest log entries that no voter needs any more, even if they are fewer
  /// than ``RaftConfiguration/compactionStep``.
  case compact
  /// A complete snapshot was received from the leader of `term`. It is not installed yet.
  case snapshotArrived(from: NodeID, term: Term, base: LogBase)
  /// Reports the end of a snapshot's transfer, with the index that its receiver has installed, or
  /// nil if the transfer failed.
  case snapshotSent(to: NodeID, installed: Index?)
  /// Reports that a node refuses connections, so its process has ended.
  case unreachable(NodeID)
  /// Transfers the leadership to a master; nil selects the one with the longest log.
  case transfer(to: NodeID?)
  /// Changes the voters. Answered by `.accepted` or `.refused`.
  case change(id: UInt64, MembershipChange)

  /// A command to append to the log, with the id under which it is answered.
  public struct Proposal: Sendable, Equatable {
    public var id: UInt64
    public var command: [UInt8]

    public init(id: UInt64, command: [UInt8]) {
      self.id = id
      self.command = command
    }
  }

  public static func propose(id: UInt64, command: [UInt8]) -> Event {
    .propose([Proposal(id: id, command: command)])
  }
}

/// An output of the ``Raft`` algorithm. The caller performs the actions in order.
public enum Action: Sendable, Equatable {
  /// Send the message without waiting. It may be lost.
  case send(Message)
  /// Write these changes durably, in the order of their numbers, and report with `.persisted`. One
  /// report may cover several writes.
  case persist(Persist)
  /// Hand these entries to the state machine. Each entry is committed and durable on this node, and
  /// is handed over once.
  case apply(first: Index, entries: [Entry])
  /// The proposal was appended at this position. It is committed once an entry with this term and
  /// index is applied. If an entry of another term is applied at the index, the proposal is lost.
  case accepted(id: UInt64, position: Position)
  case refused(id: UInt64, Refusal)
  /// Answer the read once the state machine has applied this index.
  case readable(id: UInt64, index: Index)
  /// Send a snapshot to a node that needs compacted entries, and report with `.snapshotSent`.
  case sendSnapshot(to: NodeID, term: Term)
  /// Replace the state with the received snapshot before any later write or entry.
  case installSnapshot(LogBase)
  /// Delete the received snapshot: it is not needed.
  case discardSnapshot
  /// Remove the log entries up to the given position from the disk.
  case compact(LogBase)
  case leadership(Leadership)
  /// Stop the node, because its state contradicts what it promised. It ignores all further events.
  case halt(String)
}

/// One numbered write of Raft's durable state: changes of the term, the vote and the log.
public struct Persist: Sendable, Equatable {
  public var number: UInt64
  /// The new term and vote, or nil if they have not changed.
  public var hardState: HardState?
  /// The new start of the log, or nil to keep the log. If it is set, the write drops all entries on
  /// disk, and the log begins after this position.
  public var reset: LogBase?
  /// The index of the first of `entries`, or 0 if the log does not change. Entries on disk at or
  /// after this index are replaced.
  public var first: Index
  public var entries: [Entry]
  /// For each voter, the index of the last committed log entry that it has confirmed storing, or
  /// nil if this write leaves the saved indices as they are. They reveal a voter that has lost
  /// data.
  public var acknowledged: [NodeID: Index]?

  public init(
    number: UInt64, hardState: HardState? = nil, reset: LogBase? = nil, first: Index = 0,
    entries: [Entry] = [], acknowledged: [NodeID: Index]? = nil
  ) {
    self.number = number
    self.hardState = hardState
    self.reset = reset
    self.first = first
    self.entries = entries
    self.acknowledged = acknowledged
  }
}

/// Why a proposal or a read was refused. It had no effect.
public enum Refusal: Sendable, Equatable {
  case notLeader(Leadership)
  /// The leader is transferring its leadership.
  case transferring
  /// The leader's first entry has not committed, so it does not know the commit index of earlier
  /// leaders.
  case notReady
  /// The leader has too many proposed bytes that are not committed yet.
  case overloaded
  /// A master is down, and the witness's log has reached its size limit.
  case logFull
  /// The change of the voters removes the leader, or ``Membership/obstacle(to:)`` forbids it.
  case badChange
  /// Too few of the voters that would remain answer, so the cluster would stop.
  case changeLosesQuorum
}

/// The current term and leader, as far as this node knows, and this node's own role.
public struct Leadership: Sendable, Equatable {
  public var term: Term
  public var leader: NodeID?
  public var role: Role

  /// The role of a node in Raft's elections.
  public enum Role: String, Sendable { case follower, preCandidate, candidate, leader }

  public init(term: Term, leader: NodeID?, role: Role) {
    self.term = term
    self.leader = leader
    self.role = role
  }
}
