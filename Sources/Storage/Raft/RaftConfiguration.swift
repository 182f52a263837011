/// The settings of the consensus. Except for `seed` they must be the same on all nodes.
public struct RaftConfiguration: Sendable {
  /// A function that computes the authentication code (``Entry/mac``) for a new log entry at an
  /// index. The code proves to other masters that a master wrote the entry. By default it is empty.
  public var mac: @Sendable (Entry, Index) -> [UInt8] = { _, _ in [] }
  /// The interval between a leader's heartbeats.
  public var heartbeatTicks: Tick = 40
  /// Whether a leader doubles its heartbeat interval while the log does not grow and all voters
  /// answer.
  public var restsWhenIdle = false
  /// The minimum election timeout. A voter that heard a leader within this time grants no votes.
  public var electionTicks: Tick = 200
  /// The longest random time that is added to `electionTicks` for each election timeout, so that
  /// voters rarely start elections at the same time.
  public var electionSpreadTicks: Tick = 100
  /// The length of a leader's lease in percent of `electionTicks`; the rest is a margin for clock
  /// drift. The lease is the time after a heartbeat that a quorum has answered, during which no
  /// other node can become the leader.
  public var leasePercent: Tick = 90
  /// Whether a leader answers reads without messages while it has a lease: a quorum has answered a
  /// recent heartbeat, so no other node can lead. If false, every read waits for a quorum.
  public var readsUseLease = true
  /// The limit for the total size of the log entries in one message. A message has at least one
  /// entry, even if that is larger.
  public var maximumAppendBytes: UInt64 = 1 << 20
  public var maximumUncommittedBytes: UInt64 = 64 << 20
  /// The maximum number of append messages in flight to one node. Later entries wait for the next
  /// message: a few large messages cost less processor time and fewer disk writes than many small
  /// ones.
  public var maximumInFlight = 2
  /// Whether the leader sends entries to the witness only with heartbeats, while the masters can
  /// commit without it. This saves its messages and disk writes.
  public var sparesWitness = true
  /// The size of the unsent entries at which the leader sends them to the witness without waiting
  /// for the next heartbeat.
  public var maximumWitnessLagBytes: UInt64 = 1 << 20
  /// The size of the log that a master keeps for nodes that are behind. Nodes that are further
  /// behind get a snapshot.
  public var retainedLogBytes: UInt64 = 64 << 20
  /// The size at which the witness's log counts as full. That log grows while a master is down.
  /// When it is full, the leader refuses new commands. The witness itself still accepts entries, so
  /// that a new leader can commit its first entry and the missing master can be replaced.
  public var maximumWitnessLogBytes: UInt64 = 256 << 20
  /// The minimum number of entries that a compaction of the log removes.
  public var compactionStep: UInt64 = 4096
  /// The voters and addresses from this node's configuration. They override the addresses in the
  /// log, which may be out of date. If this is nil, messages from all nodes that were not replaced
  /// are accepted.
  public var addresses: [NodeID: String]?
  /// The seed of the random election timeouts, and of the unique numbers in this node's answers to
  /// heartbeats. Each process needs its own, except in tests.
  public var seed: UInt64 = 0

  public init() {}

  var leaseTicks: Tick { electionTicks * leasePercent / 100 }
  var longestElectionTicks: Tick { electionTicks + electionSpreadTicks }

  /// The largest accepted increase of the term. Messages with a term farther ahead are dropped:
  /// terms grow by one with each election, and a wrong term would be durable forever.
  static let maximumTermStep: Term = 1 << 24
  /// The upper limit of terms and indices, far below overflow.
  public static let termLimit: Term = 1 << 61

  func validate() {
    precondition(
      heartbeatTicks > 0 && electionTicks >= 2 * heartbeatTicks && leasePercent < 100,
      "heartbeat \(heartbeatTicks), election \(electionTicks), lease \(leasePercent) %")
    precondition(maximumInFlight > 0, "maximumInFlight is \(maximumInFlight)")
  }
}
