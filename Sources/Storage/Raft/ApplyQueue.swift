/// Decides when a state machine applies entries, commits, makes a checkpoint, and writes or
/// installs a snapshot.
///
/// A value without I/O: the owner performs each ``Action`` and reports its end.
struct ApplyQueue: Sendable {
  enum Action: Equatable {
    case commit
    case checkpoint
    /// Write the state to a file.
    case writeSnapshot
    /// Tell the consensus that a snapshot was installed at its receiver, or not.
    case reportSnapshot(to: NodeID, installed: Index?)
    case installSnapshot(LogBase)
  }

  /// What changes the state. Batches and snapshots exclude each other.
  private enum Change {
    case none
    case batch(last: Index, count: Int)
    case snapshot(LogBase)
  }

  /// What reads the whole state. A copy that starts during a checkpoint would delay it.
  private enum Copy {
    case none
    case checkpoint
    case snapshot(to: NodeID, term: Term)
  }

  /// The snapshot on its way to another node. There is one at a time.
  private enum Transfer {
    case none
    case sending(to: NodeID)
    /// The wait after a failed transfer. Writing the state again at once for a node that cannot
    /// take it would never end.
    case backoff(NodeID, until: Tick)
  }

  /// Group commit: one commit covers everything that was applied since the last one.
  private enum Commit {
    case done
    case due(Tick)
    case running(isIncomplete: Bool)
  }

  private let configuration: Replica.Configuration
  /// The number of applied entries after which a checkpoint is worth its cost.
  private let checkpointEntries: UInt64
  private var change = Change.none
  private var copy = Copy.none
  private var transfer = Transfer.none
  private var commit = Commit.done
  /// A snapshot that replaces the state once the current batch and the writing of a snapshot have
  /// ended.
  private var nextSnapshot: LogBase?
  /// Committed entries that wait for the state machine.
  private var entries: [Entry] = []
  private var first: Index = 0
  /// The requests that wait for `entries`. Invariant: their offsets ascend, and are indices of it.
  private var proposals: [Replica.Proposal] = []
  private var appliedSinceCheckpoint: UInt64 = 0
  private var lastCheckpoint: Tick = 0

  init(_ configuration: Replica.Configuration, checkpointEntries: UInt64) {
    self.configuration = configuration
    self.checkpointEntries = checkpointEntries
  }

  /// Whether a snapshot is replacing the state, or will next.
  var isInstalling: Bool {
    if case .snapshot = change { return true }
    return nextSnapshot != nil
  }

  /// Whether the state machine reads the file of the received snapshot.
  var isReadingSnapshot: Bool {
    if case .snapshot = change { true } else { false }
  }

  /// When ``tick(at:)`` is due; nil if nothing waits for time to pass.
  var nextTick: Tick? {
    var next: Tick?
    if case .due(let tick) = commit { next = tick }
    if case .backoff(_, let tick) = transfer { next = min(next ?? tick, tick) }
    return next
  }

  mutating func tick(at now: Tick) -> [Action] {
    var actions: [Action] = []
    if case .due(let tick) = commit, now >= tick {
      commit = .running(isIncomplete: false)
      actions.append(.commit)
    }
    if case .backoff(let node, let tick) = transfer, now >= tick {
      transfer = .none
      actions.append(.reportSnapshot(to: node, installed: nil))
    }
    return actions
  }

  // MARK: entries

  mutating func append(_ new: [Entry], first newFirst: Index, _ newProposals: [Replica.Proposal]) {
    if entries.isEmpty { first = newFirst }
    precondition(
      newFirst == first + UInt64(entries.count),
      "entries from \(newFirst) after \(entries.count) from \(first)")
    assert(
      (newProposals.last?.offset ?? -1) < new.count,
      "a proposal at offset \(newProposals.last?.offset ?? -1) of \(new.count) entries")
    let offset = entries.count
    proposals += newProposals.map { .init(id: $0.id, offset: $0.offset + offset) }
    entries += new
  }

  /// Returns the next entries to apply, or nil while the state machine is busy.
  mutating func nextBatch() -> Replica.Batch? {
    guard case .none = change, nextSnapshot == nil, !entries.isEmpty else { return nil }
    let count = min(entries.count, configuration.maximumBatch)
    change = .batch(last: first + UInt64(count) - 1, count: count)
    let batch = Replica.Batch(
      first: first, entries: Array(entries.prefix(count)),
      proposals: proposals.filter { $0.offset < count })
    entries.removeFirst(count)
    first += UInt64(count)
    proposals = proposals.filter { $0.offset >= count }.map {
      .init(id: $0.id, offset: $0.offset - count)
    }
    return batch
  }

  /// Ends the current batch. Returns the last index that was applied.
  ///
  /// - Parameter isLogLong: a long log needs a checkpoint sooner, so that it can be compacted.
  mutating func applied(isLogLong: Bool, at now: Tick) -> (last: Index, [Action]) {
    guard case .batch(let last, let count) = change else { preconditionFailure("no batch") }
    change = .none
    appliedSinceCheckpoint += UInt64(count)
    switch commit {
    case .done: commit = .due(now + configuration.commitTicks)
    case .due: break
    case .running: commit = .running(isIncomplete: true)
    }
    return (last, checkpointIfDue(isLogLong, at: now) + installNext())
  }

  // MARK: commits and checkpoints

  mutating func committed(at now: Tick) {
    if case .running(isIncomplete: true) = commit {
      commit = .due(now + configuration.commitTicks)
    } else {
      commit = .done
    }
  }

  /// Starts a commit after a failure that may have damaged the state. If it has, the commit fails
  /// too.
  private mutating func commitAtOnce() -> [Action] {
    if case .running = commit {
      commit = .running(isIncomplete: true)
      return []
    }
    commit = .running(isIncomplete: false)
    return [.commit]
  }

  /// Starts a checkpoint if one is due. The log can only be compacted up to the last checkpoint,
  /// but frequent checkpoints keep the disk busy.
  private mutating func checkpointIfDue(_ isLogLong: Bool, at now: Tick) -> [Action] {
    let interval = configuration.checkpointTicks / (isLogLong ? 3 : 1)
    guard case .none = copy, now >= lastCheckpoint + interval,
      appliedSinceCheckpoint >= (isLogLong ? 1 : checkpointEntries)
    else { return [] }
    appliedSinceCheckpoint = 0
    lastCheckpoint = now
    copy = .checkpoint
    return [.checkpoint]
  }

  mutating func checkpointed(isDurable: Bool) -> [Action] {
    guard case .checkpoint = copy else { preconditionFailure("no checkpoint was begun") }
    copy = .none
    // After a failure the log is kept, and the next checkpoint tries again.
    return isDurable ? [] : commitAtOnce()
  }

  // MARK: snapshots for other nodes

  mutating func sendSnapshot(to node: NodeID, term: Term) -> [Action] {
    guard case .none = copy, case .none = transfer else {
      return [.reportSnapshot(to: node, installed: nil)]
    }
    copy = .snapshot(to: node, term: term)
    return [.writeSnapshot]
  }

  /// Returns the receiver. The owner sends the snapshot, or calls `snapshotSent` if it cannot.
  mutating func snapshotWritten(
    isComplete: Bool
  ) -> (target: (node: NodeID, term: Term), [Action]) {
    guard case .snapshot(let node, let term) = copy else {
      preconditionFailure("no snapshot was asked for")
    }
    copy = .none
    transfer = .sending(to: node)
    return ((node, term), (isComplete ? [] : commitAtOnce()) + installNext())
  }

  mutating func snapshotSent(installed: Index?, at now: Tick) -> [Action] {
    guard case .sending(let node) = transfer else { preconditionFailure("no snapshot was sent") }
    guard let installed else {
      transfer = .backoff(node, until: now + configuration.snapshotRetryTicks)
      return []
    }
    transfer = .none
    return [.reportSnapshot(to: node, installed: installed)]
  }

  // MARK: snapshots from the leader

  /// Replaces the state as soon as nothing else uses it. Returns the proposals whose entries are
  /// part of the snapshot: their outcomes stay unknown.
  mutating func install(_ base: LogBase) -> (unanswered: [Replica.Proposal], [Action]) {
    precondition(!isInstalling, "a second snapshot of \(base.position)")
    defer {
      entries = []
      proposals = []
    }
    nextSnapshot = base
    return (proposals, installNext())
  }

  private mutating func installNext() -> [Action] {
    guard let base = nextSnapshot, case .none = change else { return [] }
    if case .snapshot = copy { return [] }
    nextSnapshot = nil
    change = .snapshot(base)
    return [.installSnapshot(base)]
  }

  /// Returns the index that the state has reached.
  mutating func installed() -> Index {
    guard case .snapshot(let base) = change else { preconditionFailure("no snapshot was given") }
    change = .none
    return base.position.index
  }

  /// Drops a snapshot that is not being installed yet. Returns whether there was one.
  mutating func dropNextSnapshot() -> Bool {
    defer { nextSnapshot = nil }
    return nextSnapshot != nil
  }
}
