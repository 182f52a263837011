/// A leader's view of another node's log.
struct Progress: Sendable {
  enum State: Sendable, Equatable {
    /// The match index is unknown. One message at a time.
    case probe
    /// The logs match. Messages are pipelined.
    case replicate
    /// The next entry was compacted, and a snapshot is on its way.
    case snapshot
  }

  var state = State.probe
  /// The highest index that is durable there. Invariant: 0 <= match < next.
  var match: Index = 0
  /// The index of the next entry to send.
  var next: Index
  /// Whether the leader waits for the answer to a probe.
  var isPaused = false
  /// The last index of each message in flight, oldest first. Invariant: all are below `next`.
  var inFlight: [Index] = []
  /// The time of its last answer of any kind.
  var lastHeard: Tick
  /// The highest heartbeat round that it answered.
  var round: UInt64 = 0
  /// The stamp of that answer.
  var stamp: UInt64 = 0
  /// Whether a witness that gets entries only with heartbeats gets its missing ones now.
  var isDue = true
  /// Whether the witness's log has reached its limit.
  var isFull = false

  mutating func probe(from next: Index) {
    state = .probe
    self.next = max(next, match + 1)
    isPaused = false
    inFlight = []
  }

  mutating func matched(_ index: Index) {
    match = max(match, index)
    next = max(next, match + 1)
    let done = inFlight.prefix { $0 <= index }.count
    inFlight.removeFirst(done)
    if state == .probe {
      state = .replicate
      isPaused = false
    }
  }
}

/// The state of a leader. It starts with the leadership and ends with it.
struct LeaderState: Sendable {
  struct WaitingRead: Sendable {
    var id: UInt64
    /// The heartbeat that a quorum must answer first.
    var round: UInt64
    var index: Index
  }

  struct Transfer: Sendable {
    var target: NodeID
    var deadline: Tick
    /// Whether the target was asked since the last heartbeat. The message may be lost, so it is
    /// repeated.
    var isRequested = false
  }

  var progress: [NodeID: Progress] = [:]
  /// The index of this leader's first entry.
  var firstIndex: Index
  var nextHeartbeat: Tick
  /// The last heartbeats in a row that all voters have answered in time, with the whole log.
  var quietRounds = 0
  /// The number of the last heartbeat, and the send times of those that no quorum has answered.
  var round: UInt64 = 0
  var sentAt: [(round: UInt64, tick: Tick)] = []
  /// The last log index at the latest heartbeat and at the one before.
  var lastIndexAtHeartbeats: (last: Index, earlier: Index) = (0, 0)
  /// The highest heartbeat that a quorum answered, and its send time.
  /// Invariant: quorumRound <= round.
  var quorumRound: UInt64 = 0
  var leaseStart: Tick?
  /// Whether a node was asked to start an election. Its voters do not wait for this leader's
  /// timeout, so there is no lease any more.
  var hasForfeitedLease = false
  var reads: [WaitingRead] = []
  var transfer: Transfer?
}

/// Tracks writes in progress and the messages that wait for them.
struct Durability: Sendable {
  private var nextNumber: UInt64 = 1
  /// Each write in progress, with the last log index that it makes durable.
  private var outstanding: [(number: UInt64, lastIndex: Index)] = []
  private var waiting: [(number: UInt64, message: Message)] = []
  /// The last write that contains the term and vote.
  private(set) var hardStateNumber: UInt64 = 0
  private(set) var doneNumber: UInt64 = 0
  /// The index up to which the entries are durable and match the log in memory.
  private(set) var index: Index

  init(index: Index) { self.index = index }

  var lastNumber: UInt64 { nextNumber - 1 }

  /// Registers a write, and returns its number.
  ///
  /// - Parameters:
  ///   - first: the index of the first entry in the write; nil if it has none.
  ///   - lastIndex: the last index of the log.
  mutating func begin(first: Index?, lastIndex: Index, hasHardState: Bool) -> UInt64 {
    if let first {
      assert(
        first >= 1 && first <= lastIndex + 1, "a write from \(first), the log ends at \(lastIndex)")
      // The write replaces these entries, whether they were durable or in progress.
      index = min(index, first - 1)
      for position in outstanding.indices {
        outstanding[position].lastIndex = min(outstanding[position].lastIndex, first - 1)
      }
    }
    let number = nextNumber
    nextNumber += 1
    outstanding.append((number, first == nil ? 0 : lastIndex))
    if hasHardState { hardStateNumber = number }
    return number
  }

  /// Returns the messages that waited for this write.
  mutating func done(_ number: UInt64) -> [Message] {
    precondition(number < nextNumber, "write \(number) was never started")
    guard number > doneNumber else { return [] }
    doneNumber = number
    let count = outstanding.prefix { $0.number <= number }.count
    for item in outstanding.prefix(count) { index = max(index, item.lastIndex) }
    outstanding.removeFirst(count)
    let released = waiting.prefix { $0.number <= number }.map(\.message)
    waiting.removeFirst(released.count)
    return released
  }

  mutating func hold(_ message: Message, until number: UInt64) {
    precondition(number >= waiting.last?.number ?? 0, "messages wait in the order of the writes")
    waiting.append((number, message))
  }
}
