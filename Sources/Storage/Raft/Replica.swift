/// The logic of one voter around ``Raft``: it tracks the proposals and reads that wait for an
/// answer, and decides when the state machine applies entries, flushes and writes snapshots.
///
/// It is a value without I/O. It returns each piece of work as an ``Effect``, which the daemon or
/// the simulator performs.
public struct Replica: Sendable {
  /// The reason why the node has halted, or nil while it runs. A halted node accepts no events.
  public private(set) var haltReason: String?
  public private(set) var raft: Raft
  /// The index of the last log entry that the state machine has finished applying. `raft.applied`
  /// may be higher, because it also counts the entries that wait for the state machine.
  /// Invariant: it never decreases, and the next entries to apply begin directly after it.
  public private(set) var applied: Index
  private var queue: ApplyQueue
  /// Proposals in the log by their index.
  private var proposals: [Index: (id: UInt64, term: Term)] = [:]
  private var reads: [Read] = []
  /// The base of the last ``Effect/rewrite(_:_:)``.
  private var rewrittenThrough: Index = 0

  /// A read that is answered once the state machine has applied `index`.
  private struct Read {
    var id: UInt64
    var index: Index
    /// The leader has not confirmed the read, so it fails if the index cannot be reached.
    var isStale = false
  }

  /// The batch size and the intervals of a replica's work on its state machine.
  public struct Configuration: Sendable {
    /// The maximum number of log entries that are applied to the state machine at once.
    public var maximumBatch = 1024
    /// How long after applying a log entry the state machine commits its changes, so that they
    /// survive the end of the process.
    public var commitTicks: Tick = 100
    /// The minimum time between two flushes of the state machine to stable storage.
    public var checkpointTicks: Tick = 3000
    /// The time for which a leader waits after a failed transfer of a snapshot before it reports
    /// the failure to ``Raft``, which can then try again.
    public var snapshotRetryTicks: Tick = 2000

    public init() {}
  }

  /// Work that the code which drives a ``Replica`` must perform, such as sending a message, writing
  /// to the disk or answering a request.
  public enum Effect: Sendable {
    case send(Message)
    case persist(Persist)
    case compact(LogBase)
    /// Replace all files of the voter's write-ahead log with one that contains this log.
    case rewrite(LogBase, [Entry])
    case leadership(Leadership)
    /// Answer the proposal or read with this failure. The state machine gives no answer.
    case failed(id: UInt64, Failure)
    /// Answer the read with this id from the current state.
    case readable(id: UInt64)
    /// Save all applied entries so that they survive the end of the process. Report
    /// ``Completion/commit``.
    case commit
    /// Flush all applied entries to stable storage. Report ``Completion/checkpoint(_:)``.
    case checkpoint
    /// Write a snapshot of the state to a file. Report ``Completion/writeSnapshot(_:)``.
    case writeSnapshot
    /// Send the written snapshot. Report ``Completion/sendSnapshot(installed:)``.
    case sendSnapshot(LogBase, to: Voter, term: Term)
    /// Delete the written snapshot: its receiver does not need it any more.
    case deleteSnapshot
    /// Replace the state by the received snapshot, durably. Report ``Completion/installSnapshot``.
    case installSnapshot(LogBase)
    /// Delete the received snapshot: it is not needed.
    case discardSnapshot
    case halt(String)
  }

  /// The report to a ``Replica`` that the state machine has applied a batch of log entries, or that
  /// other work which the replica has requested (an ``Effect``) has ended.
  public enum Completion: Sendable {
    /// The state machine has applied all log entries that ``Replica/nextBatch()`` returned last.
    case batch
    case commit
    /// The flush of the state machine has ended, with the last durable index, or nil after a
    /// failure.
    case checkpoint(Index?)
    /// The writing of a snapshot has ended, with the position of its last entry, or nil after a
    /// failure.
    case writeSnapshot(Position?)
    /// The transfer of a snapshot has ended, with the index that the receiver installed, or nil
    /// after a failure.
    case sendSnapshot(installed: Index?)
    case installSnapshot
  }

  /// Consecutive committed log entries that the state machine must apply, and the requests that
  /// wait for them.
  public struct Batch: Sendable {
    public let first: Index
    public let entries: [Entry]
    public let proposals: [Proposal]
  }

  /// A proposed command whose caller waits for its outcome: the id of the request, and the position
  /// of its log entry in the ``Batch`` that the state machine applies.
  public struct Proposal: Sendable, Equatable {
    public var id: UInt64
    /// The position of the request's log entry in its batch, from 0.
    public var offset: Int

    public init(id: UInt64, offset: Int) {
      self.id = id
      self.offset = offset
    }
  }

  /// Why a proposal (a command for the log) or a read has no result. The request had no effect,
  /// except that a proposal which fails with ``unknown`` may still take effect.
  public enum Failure: Sendable, Equatable {
    /// The request was refused. It had no effect and never will.
    case refused(Refusal)
    /// Another leader's entry has the index of this proposal, which never takes effect.
    case superseded
    /// This node lost its leadership. The proposal may take effect or not.
    case unknown
    /// This node cannot provide a state as recent as requested.
    case tooStale
  }

  public init(_ raft: Raft, configuration: Configuration = Configuration()) {
    self.raft = raft
    applied = raft.applied
    queue = ApplyQueue(configuration, checkpointEntries: raft.configuration.compactionStep)
  }

  /// The latest time at which the caller must pass the next `.tick` event; nil after the node has
  /// halted.
  public var nextTick: Tick? {
    haltReason != nil ? nil : min(raft.nextTick, queue.nextTick ?? .max)
  }

  /// Whether the voter's write-ahead log may be written. That is false after a halt, and while a
  /// received snapshot is being installed. A snapshot must be in place before the log that starts
  /// after it: the node can repair a log that is behind the state, but not the opposite.
  public var canWriteLog: Bool { haltReason == nil && !queue.isInstalling }

  /// Whether a restart may help after the node has halted. It does not if the node's log lacks
  /// entries that it has acknowledged, as when its disk was replaced with an older copy.
  public var canRestart: Bool { !(raft.isHalted && raft.hasLostEntries) }

  /// Whether the state machine is installing a received snapshot, and so reads its file.
  public var isReadingSnapshot: Bool { queue.isReadingSnapshot }

  /// The time before which a read of the state is linearizable without a call of ``step(_:at:)``,
  /// because this node has the leader's lease. It is 0 if reads must wait. Each event can shorten
  /// the time.
  public var readableUntil: Tick {
    haltReason == nil && applied >= raft.commit ? raft.readableUntil : 0
  }

  /// Passes an event to ``Raft``, and returns the work that the caller must perform, such as
  /// sending messages and writing to the disk.
  public mutating func step(_ event: Event, at now: Tick) -> [Effect] {
    guard haltReason == nil else {
      if case .snapshotArrived = event { return [.discardSnapshot] }
      return []
    }
    var effects: [Effect] = []
    step(event, at: now, &effects)
    if case .tick = event { perform(queue.tick(at: now), at: now, &effects) }
    return effects
  }

  /// The largest log that is rewritten. A rewritten log is one record, and later writes wait for
  /// it.
  private static let maximumRewrittenBytes: UInt64 = 32 << 20

  /// Compacts the log as far as possible. If that removes all entries up to `index` and at most 32
  /// MiB of log remain, it also requests a rewrite of the voter's write-ahead log, so that no file
  /// keeps these entries. Entries stay while the state machine or another voter needs them.
  public mutating func purge(through index: Index, at now: Tick) -> [Effect] {
    guard index > rewrittenThrough else { return [] }
    let effects = step(.compact, at: now)
    guard canWriteLog, raft.base.position.index >= index,
      raft.logSizeBytes <= Self.maximumRewrittenBytes
    else { return effects }
    rewrittenThrough = raft.base.position.index
    return effects + [.rewrite(raft.base, raft.entries)]
  }

  /// Requests a read of a state that is not older than `maximumAge`, on any master. Returns the
  /// work that the caller must perform. The effect `.readable` or `.failed` answers the request,
  /// now or later, and repeats `id`, a number that the caller chooses.
  public mutating func read(id: UInt64, maximumAge: Tick, at now: Tick) -> [Effect] {
    if raft.role == .leader || haltReason != nil { return step(.read(id: id), at: now) }
    guard let staleness = raft.staleness(at: now), staleness.ticks <= maximumAge,
      canReach(staleness.index)
    else { return [.failed(id: id, .tooStale)] }
    reads.append(Read(id: id, index: staleness.index, isStale: true))
    return releaseReads()
  }

  /// Whether this node can get the entries up to an index. Entries that it lacks can only come from
  /// a leader.
  private func canReach(_ index: Index) -> Bool { index <= raft.commit || raft.leader != nil }

  /// Returns the next committed log entries for the state machine, or nil if there are none, if the
  /// state machine is busy, or after a halt. Report ``Completion/batch`` when they are applied.
  ///
  /// Call this after several events: entries that commit together are applied together.
  public mutating func nextBatch() -> Batch? {
    guard haltReason == nil, let batch = queue.nextBatch() else { return nil }
    assert(batch.first == applied + 1, "a batch from \(batch.first), the state is at \(applied)")
    return batch
  }

  /// Reports that the state machine has applied a batch of log entries, or that other requested
  /// work (an ``Effect``) has ended. Returns the work that the caller must perform next.
  public mutating func completed(_ work: Completion, at now: Tick) -> [Effect] {
    guard haltReason == nil else {
      if case .writeSnapshot = work { return [.deleteSnapshot] }
      return []
    }
    var effects: [Effect] = []
    switch work {
    case .batch:
      let isLogLong = raft.logSizeBytes > raft.configuration.retainedLogBytes / 2
      let (last, actions) = queue.applied(isLogLong: isLogLong, at: now)
      assert(last > applied, "a batch ends at \(last), the state was at \(applied)")
      applied = last
      effects = releaseReads()
      perform(actions, at: now, &effects)
    case .commit: queue.committed(at: now)
    case .checkpoint(let index):
      perform(queue.checkpointed(isDurable: index != nil), at: now, &effects)
      if let index { step(.checkpointed(index), at: now, &effects) }
    case .writeSnapshot(let last): written(last, at: now, &effects)
    case .sendSnapshot(let installed):
      perform(queue.snapshotSent(installed: installed, at: now), at: now, &effects)
    case .installSnapshot:
      applied = max(applied, queue.installed())
      effects = releaseReads()
    }
    return effects
  }

  /// Stops the node after an I/O error: only a restart finds out what is on the disk.
  public mutating func halt(_ reason: String) -> [Effect] {
    guard haltReason == nil else { return [] }
    haltReason = reason
    return (queue.dropNextSnapshot() ? [.discardSnapshot] : []) + [.halt(reason)]
  }

  private mutating func step(_ event: Event, at now: Tick, _ effects: inout [Effect]) {
    for action in raft.step(event, at: now) { perform(action, at: now, &effects) }
  }

  private mutating func releaseReads() -> [Effect] {
    let ready = reads.filter { $0.index <= applied }
    guard !ready.isEmpty else { return [] }
    reads.removeAll { $0.index <= applied }
    return ready.map { .readable(id: $0.id) }
  }

  private mutating func perform(_ action: Action, at now: Tick, _ effects: inout [Effect]) {
    switch action {
    case .send(let message): effects.append(.send(message))
    case .persist(let persist): effects.append(.persist(persist))
    case .apply(let first, let entries): apply(first, entries, &effects)
    case .accepted(let id, let position): proposals[position.index] = (id, position.term)
    case .refused(let id, let refusal): effects.append(.failed(id: id, .refused(refusal)))
    case .readable(let id, let index):
      reads.append(Read(id: id, index: index))
      effects += releaseReads()
    case .sendSnapshot(let node, let term):
      perform(queue.sendSnapshot(to: node, term: term), at: now, &effects)
    case .installSnapshot(let base):
      let (unanswered, actions) = queue.install(base)
      effects += unanswered.map { .failed(id: $0.id, .unknown) }
      perform(actions, at: now, &effects)
    case .discardSnapshot: effects.append(.discardSnapshot)
    case .compact(let base): effects.append(.compact(base))
    case .leadership(let leadership):
      if leadership.role != .leader { failProposals(&effects) }
      effects.append(.leadership(leadership))
      failUnreachableReads(&effects)
    case .halt(let reason):
      failProposals(&effects)
      effects += halt(reason)
    }
  }

  private mutating func perform(
    _ actions: [ApplyQueue.Action], at now: Tick, _ effects: inout [Effect]
  ) {
    for action in actions {
      switch action {
      case .commit: effects.append(.commit)
      case .checkpoint: effects.append(.checkpoint)
      case .writeSnapshot: effects.append(.writeSnapshot)
      case .reportSnapshot(let node, let installed):
        step(.snapshotSent(to: node, installed: installed), at: now, &effects)
      case .installSnapshot(let base): effects.append(.installSnapshot(base))
      }
    }
  }

  private mutating func written(_ last: Position?, at now: Tick, _ effects: inout [Effect]) {
    // Take the voters from the log. A state that never applied a change of them lacks them.
    let base = last.flatMap { raft.snapshotBase(at: $0.index) }
    let (target, actions) = queue.snapshotWritten(isComplete: last != nil)
    if let base, base.position == last, let voter = raft.membership.voter(target.node) {
      effects.append(.sendSnapshot(base, to: voter, term: target.term))
    } else {
      effects.append(.deleteSnapshot)
      perform(queue.snapshotSent(installed: nil, at: now), at: now, &effects)
    }
    perform(actions, at: now, &effects)
  }

  private mutating func apply(_ first: Index, _ entries: [Entry], _ effects: inout [Effect]) {
    var waiting: [Proposal] = []
    if !proposals.isEmpty {
      for (offset, entry) in entries.enumerated() {
        guard let proposal = proposals.removeValue(forKey: first + UInt64(offset)) else { continue }
        if proposal.term == entry.term {
          waiting.append(Proposal(id: proposal.id, offset: offset))
        } else {
          effects.append(.failed(id: proposal.id, .superseded))
        }
      }
    }
    if raft.isWitness {
      // A witness has no state machine.
      applied = first + UInt64(entries.count) - 1
      effects += releaseReads()
    } else {
      queue.append(entries, first: first, waiting)
    }
  }

  private mutating func failProposals(_ effects: inout [Effect]) {
    for (_, proposal) in proposals.sorted(by: { $0.key < $1.key }) {
      effects.append(.failed(id: proposal.id, .unknown))
    }
    proposals = [:]
    // Reads stay: their index was confirmed while this node led.
  }

  private mutating func failUnreachableReads(_ effects: inout [Effect]) {
    let failed = reads.filter { $0.isStale && !canReach($0.index) }
    guard !failed.isEmpty else { return }
    reads = reads.filter { !$0.isStale || canReach($0.index) }
    effects += failed.map { .failed(id: $0.id, .tooStale) }
  }
}
