/// The settings of the consensus. Except for `seed` they must be the same on all nodes.
public struct RaftConfiguration: Sendable {
  /// Computes ``Entry/mac`` for an entry that this node writes at an index.
  public var mac: @Sendable (Entry, Index) -> [UInt8] = { _, _ in [] }
  /// The interval between a leader's heartbeats.
  public var heartbeatTicks: Tick = 40
  /// Doubles that interval while the log does not grow and all voters answer.
  public var restsWhenIdle = false
  /// The minimum election timeout. A voter that heard a leader within this time grants no votes.
  public var electionTicks: Tick = 200
  /// The random part of the election timeout.
  public var electionSpreadTicks: Tick = 100
  /// The length of a leader's lease in percent of `electionTicks`. The rest is a margin for clock
  /// drift.
  public var leasePercent: Tick = 90
  /// If false, every read waits for a quorum.
  public var readsUseLease = true
  /// Limits in bytes for the entries of one message, and for entries that are proposed and not
  /// committed. One entry always fits.
  public var maximumAppendBytes: UInt64 = 1 << 20
  public var maximumUncommittedBytes: UInt64 = 64 << 20
  /// The maximum number of append messages in flight to one node. Later entries wait for the next
  /// message: a few large messages cost less processor time and fewer disk writes than many small
  /// ones.
  public var maximumInFlight = 2
  /// Sends entries to the witness with heartbeats only, while the data nodes can commit without it.
  /// This saves its messages and disk writes.
  public var sparesWitness = true
  /// A spared witness gets its entries earlier if more than this number of bytes waits.
  public var maximumWitnessLagBytes: UInt64 = 1 << 20
  /// The number of bytes that a data node keeps for nodes that are behind. Beyond that they get a
  /// snapshot.
  public var retainedLogBytes: UInt64 = 64 << 20
  /// The size at which the witness's log is full while a data node is down. Then the leader refuses
  /// proposals. The witness still accepts entries: a new leader must be able to commit its first
  /// entry and a replacement.
  public var maximumWitnessLogBytes: UInt64 = 256 << 20
  /// The minimum number of entries that a compaction removes.
  public var compactionStep: UInt64 = 4096
  /// The voters and addresses from this node's configuration. They override the addresses in the
  /// log, which may be out of date. Nil accepts messages from all nodes that were not replaced.
  public var addresses: [NodeID: String]?
  /// The seed of election timeouts and of the stamps of heartbeat answers. Each process needs its
  /// own, except in tests.
  public var seed: UInt64 = 0
  #if FAULT_INJECTION
    /// A bug that the simulator injects; nil in production.
    package var mutant: Mutant?
  #else
    var mutant: Mutant? { nil }
  #endif

  public init() {}

  var leaseTicks: Tick { electionTicks * leasePercent / 100 }
  var longestElectionTicks: Tick { electionTicks + electionSpreadTicks }

  /// Messages with a term farther ahead than this are dropped. Terms grow by one with each
  /// election, and a wrong term would be durable forever.
  static let maximumTermStep: Term = 1 << 24
  /// The upper limit of terms and indices, far below overflow.
  public static let termLimit: Term = 1 << 61

  func validate() {
    precondition(
      heartbeatTicks > 0 && electionTicks >= 2 * heartbeatTicks && leasePercent < 100,
      "heartbeat \(heartbeatTicks), election \(electionTicks), lease \(leasePercent) %")
    precondition(maximumInFlight > 0, "maximumInFlight is \(maximumInFlight)")
  }

  package enum Mutant: Sendable {
    /// A leader commits entries of earlier terms by counting replicas (figure 8 of the paper).
    case commitsEarlierTerms
    /// A repeated append truncates the log after it.
    case truncatesOnEveryAppend
  }
}
