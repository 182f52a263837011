/// The Raft consensus algorithm (Ongaro and Ousterhout, 2014; Ongaro's dissertation) for two data
/// nodes and a witness, or other small groups.
///
/// A value without I/O, threads or a clock: the caller passes events with the time and performs the
/// returned actions in order. `docs/design/raft.md` lists the differences from Raft.
public struct Raft: Sendable {
  public let id: NodeID
  public let isWitness: Bool
  package let configuration: RaftConfiguration
  public internal(set) var hardState: HardState
  /// The state of a leader; nil on other nodes.
  var leading: LeaderState?
  /// The election that this node is trying to win; nil on leaders and followers.
  var campaign: CampaignKind?
  public internal(set) var leader: NodeID?
  var log: EntryLog
  /// The highest log index that this node knows to be committed.
  public internal(set) var commit: Index
  /// The highest log index that was handed to the state machine.
  public internal(set) var applied: Index
  /// The highest index that is durable in the state machine.
  var checkpoint: Index
  var durability: Durability
  /// The latest membership in the log, committed or not (Ongaro's dissertation, section 4.1).
  public internal(set) var membership: Membership

  var now: Tick
  var random: RandomNumbers
  /// The time at which a follower or candidate starts an election.
  var electionDeadline: Tick
  var nextPreVote: Tick = 0
  /// The time of the last message from a leader of this term or an earlier one.
  var lastHeard: Tick?
  /// The time until which this node grants no votes: it may have promised that to a leader before
  /// it restarted.
  let noVotesUntil: Tick
  var votes: [NodeID: Bool] = [:]
  /// The write that makes this candidate's own vote durable.
  var campaignNumber: UInt64?
  /// Whether this witness has refused a data node whose log is behind.
  var hasRefusedStaleCandidate = false
  /// The index up to which the log matches that of the current leader.
  var matchedIndex: Index = 0
  var retained: Index = 0
  var freshness: Freshness
  /// For each voter, the highest committed index that it acknowledged, as leaders report. If a
  /// voter's log is shorter, its disk is an older copy.
  var acknowledged: [NodeID: Index]
  /// The `acknowledged` table as it is on disk, and the time when it may be written again.
  private var storedAcknowledged: [NodeID: Index]
  private var nextAcknowledged: Tick = 0
  /// The index of the last log entry that this node once confirmed storing, if other voters have
  /// reported it and this node's log ended before it. That shows a loss of data. Otherwise nil.
  public internal(set) var lostEntriesThrough: Index?
  /// Whether this node's log still lacks entries that it has acknowledged. It does not vote then.
  public var hasLostEntries: Bool { lostEntriesThrough.map { $0 > log.lastIndex } ?? false }
  public internal(set) var isHalted = false

  // Changes of the current step. Its end turns them into actions.
  var actions: [Action] = []
  var hasNewHardState = false
  var firstNewIndex: Index?
  var newBase: LogBase?
  var durableMessages: [Message] = []

  /// Creates a Raft node from its stored state.
  ///
  /// - Parameters:
  ///   - id: this node's name.
  ///   - role: whether this node is a master (`.data`) or the witness.
  ///   - configuration: the timeouts and limits.
  ///   - hardState: the stored term and vote.
  ///   - base: the position after which the stored log begins, with the voters at that position.
  ///   - entries: the log entries after `base`.
  ///   - acknowledged: for each voter, the index of the last committed entry that it has confirmed
  ///     storing, as last saved (see ``Persist/acknowledged``).
  ///   - applied: the index of the last entry that the state machine has applied, at least that of
  ///     `base`. A witness passes the index of `base`.
  ///   - now: the present time.
  public init(
    id: NodeID, role: Voter.Role = .data, configuration: RaftConfiguration,
    hardState: HardState = HardState(),
    base: LogBase, entries: [Entry] = [], acknowledged: [NodeID: Index] = [:], applied: Index,
    now: Tick
  ) {
    configuration.validate()
    self.id = id
    isWitness = role == .witness
    self.configuration = configuration
    self.hardState = hardState
    log = EntryLog(base: base, entries: entries)
    precondition(
      applied >= base.position.index && applied <= log.lastIndex,
      "the state machine is at \(applied), the log has \(log.firstIndex) to \(log.lastIndex)")
    precondition(
      hardState.term >= log.last.term, "term \(hardState.term), the log ends at \(log.last)")
    self.acknowledged = acknowledged
    storedAcknowledged = acknowledged
    self.applied = applied
    commit = applied
    checkpoint = base.position.index
    durability = Durability(index: log.lastIndex)
    membership = base.membership.located(by: configuration.addresses)
    self.now = now
    random = RandomNumbers(
      seed: configuration.seed
        &+ id.name.utf8.reduce(14_695_981_039_346_656_037) {
          ($0 ^ UInt64($1)) &* 1_099_511_628_211
        })
    // Without leases an early vote is harmless.
    let hasPromised = configuration.readsUseLease && (hardState.term > 0 || log.lastIndex > 0)
    noVotesUntil = !hasPromised ? now : now + configuration.longestElectionTicks
    electionDeadline = now
    freshness = Freshness(stamp: (configuration.seed &+ now) << 20)
    refreshMembership()
    postponeElection()
    // A single voter needs no timeout.
    if membership.voters.map(\.id) == [id] { electionDeadline = now }
  }

  /// Processes an event, and returns the actions that the caller must perform in order.
  ///
  /// - Parameter now: the time when the event is processed, not when it occurred. It never
  ///   decreases.
  public mutating func step(_ event: Event, at now: Tick) -> [Action] {
    guard !isHalted else { return [] }
    self.now = max(self.now, now)
    let before = (hardState.term, role, leader)
    switch event {
    case .tick: tick()
    case .received(let message): receive(message)
    case .propose(let proposals):
      for proposal in proposals { propose(proposal.id, .command(proposal.command)) }
    case .read(let id): read(id)
    case .persisted(let number): persisted(number)
    case .checkpointed(let index): checkpoint = max(checkpoint, min(index, applied))
    case .compact: compact(atLeast: 1)
    case .snapshotArrived(let from, _, let base): install(base, from: from)
    case .snapshotSent(let node, let installed): snapshotSent(node, installed)
    case .unreachable(let node): unreachable(node)
    case .transfer(let target): transfer(to: target)
    case .change(let id, let change): propose(id, change)
    }
    if !isHalted { finish() }
    if before != (hardState.term, role, leader) { actions.append(.leadership(leadership)) }
    defer { actions = [] }
    return actions
  }

  public var role: Leadership.Role {
    if leading != nil { return .leader }
    return switch campaign {
    case nil: .follower
    case .pre: .preCandidate
    case .real, .transfer: .candidate
    }
  }

  public var leadership: Leadership {
    Leadership(term: hardState.term, leader: leader, role: role)
  }

  var isLogFull: Bool { log.sizeBytes >= configuration.maximumWitnessLogBytes }

  /// The position of the last log entry, durable or not.
  public var lastPosition: Position { log.last }
  public var firstIndex: Index { log.firstIndex }
  public var base: LogBase { log.base }
  /// All log entries that are not compacted, durable or not.
  public var entries: [Entry] { log.entries(from: log.firstIndex, through: log.lastIndex) }
  public var durableIndex: Index { durability.index }
  public var logSizeBytes: UInt64 { log.sizeBytes }

  /// The last log index that each other voter is known to have, and the time since its last answer.
  /// The list is empty unless this node leads.
  public var peers: [(id: NodeID, match: Index, ticksSinceHeard: Tick)] {
    guard let leading else { return [] }
    return leading.progress.map { ($0.key, $0.value.match, now - min(now, $0.value.lastHeard)) }
      .sorted { $0.id < $1.id }
  }

  /// The latest time at which the caller must pass the next `.tick` event.
  public var nextTick: Tick {
    switch role {
    case .leader: min(leading!.nextHeartbeat, now + heartbeatTicks)
    case .preCandidate: min(electionDeadline, nextPreVote)
    case .follower, .candidate: electionDeadline
    }
  }

  /// Returns the ``LogBase`` (position and voters) that describes a snapshot of the state at a log
  /// index; nil if that entry is not applied yet, or was compacted.
  public func snapshotBase(at index: Index) -> LogBase? {
    index <= applied ? log.base(at: index) : nil
  }

  /// Whether the witness has reported that its log has reached its limit. It is false unless this
  /// node leads.
  public var isWitnessFull: Bool {
    leading?.progress.contains { $0.value.isFull } ?? false
  }

  /// Returns the log entry at an index, or nil if it was compacted or does not exist. Checks in
  /// tests and in the simulator use it.
  public func entry(at index: Index) -> Entry? { log.entry(at: index) }
  public func term(at index: Index) -> Term? { log.term(at: index) }

  // MARK: end of a step

  private mutating func finish() {
    if role == .leader { advanceCommit() }
    emitPersist()
    apply()
    if role == .leader { replicate() }
    compact(atLeast: configuration.compactionStep)
    checkInvariants()
  }

  private mutating func emitPersist() {
    defer { durableMessages = [] }
    if hasNewHardState || firstNewIndex != nil || newBase != nil {
      let first = newBase.map { $0.position.index + 1 } ?? firstNewIndex
      // After a reset the whole log is written again, and no earlier write counts.
      let number = durability.begin(
        first: first, lastIndex: log.lastIndex, hasHardState: hasNewHardState)
      if role == .candidate && campaignNumber == nil { campaignNumber = number }
      actions.append(
        .persist(
          Persist(
            number: number, hardState: hasNewHardState ? hardState : nil, reset: newBase,
            first: first ?? 0,
            entries: first.map { log.entries(from: $0, through: log.lastIndex) } ?? [],
            acknowledged: acknowledgedToStore())))
      hasNewHardState = false
      firstNewIndex = nil
      newBase = nil
    }
    for message in durableMessages {
      if durability.lastNumber > durability.doneNumber {
        durability.hold(message, until: durability.lastNumber)
      } else {
        actions.append(.send(message))
      }
    }
  }

  /// Returns the `acknowledged` table if it has changed and is due. It is only written together
  /// with other changes, and not with each of them.
  private mutating func acknowledgedToStore() -> [NodeID: Index]? {
    guard acknowledged != storedAcknowledged, now >= nextAcknowledged || hasNewHardState else {
      return nil
    }
    storedAcknowledged = acknowledged
    nextAcknowledged = now + configuration.electionTicks
    return acknowledged
  }

  private mutating func persisted(_ number: UInt64) {
    // Messages of an earlier term are obsolete.
    for message in durability.done(number) where message.term == hardState.term {
      actions.append(.send(message))
    }
    if role == .candidate, let campaignNumber, campaignNumber <= number, votes[id] == nil {
      count(vote: true, from: id)
    }
  }

  private mutating func apply() {
    let last = min(commit, durability.index)
    guard last > applied else { return }
    actions.append(
      .apply(first: applied + 1, entries: log.entries(from: applied + 1, through: last)))
    applied = last
  }

  /// Compacts entries that neither the state machine nor another node needs.
  private mutating func compact(atLeast count: UInt64) {
    var target = min(applied, durability.index)
    var isTooLong = isLogFull
    var others = retained
    var isSending = false
    if let leading {
      others = leading.progress.values.map(\.match).min() ?? .max
      isSending = leading.progress.contains { $0.value.state == .snapshot }
    }
    if isWitness {
      guard role != .leader else { return }
      target = min(target, others)
    } else {
      target = min(target, checkpoint)
      // A node that gets a snapshot needs the entries after it.
      isTooLong = log.sizeBytes > configuration.retainedLogBytes * (isSending ? 4 : 1)
      if !isTooLong { target = min(target, others) }
    }
    let step = isTooLong ? 1 : count
    guard target >= log.base.position.index + step else { return }
    log.compact(through: target)
    refreshMembership()
    actions.append(.compact(log.base))
  }

  /// Halts the node if its state is inconsistent. No message from another node may cause this.
  private mutating func checkInvariants() {
    require(log.base.position.index <= applied && applied <= commit && commit <= log.lastIndex) {
      "base \($0.log.base.position), applied \($0.applied), commit \($0.commit), last "
        + "\($0.log.last)"
    }
    require(durability.index <= log.lastIndex) {
      "durable \($0.durability.index), last \($0.log.last)"
    }
    require(log.last.term <= hardState.term) { "last \($0.log.last) in term \($0.hardState.term)" }
    require(leading == nil || leader == id && campaign == nil) {
      "\($0.role) with leader \($0.leader?.name ?? "none")"
    }
  }

  private mutating func require(_ holds: Bool, _ values: (Raft) -> String) {
    if !holds && !isHalted { halt("invariant violated: \(values(self))") }
  }

  // MARK: helpers

  func message(to node: NodeID, _ body: Message.Body) -> Message {
    Message(from: id, to: node, term: hardState.term, body: body)
  }

  mutating func send(_ body: Message.Body, to node: NodeID) {
    actions.append(.send(message(to: node, body)))
  }

  /// Sends a message after all changes so far are durable.
  mutating func sendWhenDurable(_ body: Message.Body, to node: NodeID) {
    durableMessages.append(message(to: node, body))
  }

  mutating func append(_ entries: [Entry]) {
    guard !entries.isEmpty else { return }
    firstNewIndex = min(firstNewIndex ?? .max, log.lastIndex + 1)
    let before = log.latestMembership.index
    log.append(entries)
    if log.latestMembership.index != before { refreshMembership() }
  }

  mutating func refreshMembership() {
    membership = log.latestMembership.membership.located(by: configuration.addresses)
    guard role == .leader else { return }
    let others = membership.everyone.map(\.id).filter { $0 != id }
    for node in others where leading!.progress[node] == nil {
      leading!.progress[node] = Progress(next: log.lastIndex + 1, lastHeard: now)
    }
    for node in leading!.progress.keys where !others.contains(node) {
      leading!.progress[node] = nil
    }
  }

  mutating func halt(_ reason: String) {
    isHalted = true
    actions.append(.halt(reason))
  }

  mutating func randomTicks(below bound: UInt64) -> UInt64 { random.next() % max(1, bound) }
}
