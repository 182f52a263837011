import Base
import Logging
import Raft
import SegmentStore

/// Runs one voter: performs the disk writes, the messages and the work on the state machine that
/// its Raft logic (``Replica``) asks for.
///
/// Only steps use the ``Replica`` and the ``WriteAheadLog``, and the inbox lets one run at a time.
/// A step runs on the thread that brings its input, so it must not block. The disk, the network and
/// the state machine work outside the steps, and send their results to the inbox.
public final class ReplicaDriver<Machine: ReplicatedStateMachine>: @unchecked Sendable {
  typealias Answer = CheckedContinuation<Result<Machine.Outcome, ConsensusFailure>, Never>
  /// The continuation of a request that has no result. It gets nil on success.
  typealias FailureAnswer = CheckedContinuation<ConsensusFailure?, Never>

  enum Input {
    case event(Event)
    case propose([UInt8], Answer)
    case read(FailureAnswer)
    case readStale(maximumAge: Tick, FailureAnswer)
    case change(MembershipChange, FailureAnswer)
    case purge(through: Index)
    case logWritten(Result<WriteAheadLog.Written, SegmentStoreError>)
    case completed(Replica.Completion)
    /// The state machine has installed the received snapshot, or has failed.
    case snapshotInstalled(failure: String?)
    case snapshotArrived(ArrivedSnapshot, from: NodeID, term: Term)
    /// The state machine failed, and its state is unknown.
    case failed(String)
    case status(CheckedContinuation<ConsensusStatus, Never>)
    /// The timer for this time has expired.
    case timer(Instant)
    case stop
  }

  /// A snapshot file from another node. The answer gets the index if it is installed.
  struct ArrivedSnapshot {
    var path: String
    var base: LogBase
    var answer: CheckedContinuation<Index?, Never>
  }

  public let node: NodeID
  /// Runs the steps for inputs that have arrived during another step.
  private let steps = BlockingQueue()
  /// Deletes the files of snapshots.
  let files = BlockingQueue()
  private let disk = Runtime.disk
  private let inbox = Locked(Inbox<Input>())
  let logger: Logger
  let machine: Machine
  let outgoingSnapshotPath: String
  private let clock: any Clock
  private let onLeadership: @Sendable (Leadership) -> Void
  private let onHalt: @Sendable (String) -> Void
  private let ended = Locked<(isOver: Bool, waiters: [CheckedContinuation<Void, Never>])>(
    (false, []))
  /// The status after the last step.
  private let lastStatus = Locked<ConsensusStatus?>(nil)
  /// The number of messages from each peer in the inbox. A peer that floods this node cannot
  /// displace the messages of others.
  private let unread = Locked<[NodeID: Int]>([:])
  /// A copy of the replica's `readableUntil`, so that a read under the lease wakes no thread.
  /// Invariant: it is set before any effect of a step is performed.
  private let readableUntil = Locked<Tick>(0)

  // Only the steps use the following properties.
  var replica: Replica
  private let writeAheadLog: WriteAheadLog
  var transport: (any PeerTransport)?
  private var outgoing: [NodeID: [Message]] = [:]
  /// Proposals that wait for the next round.
  private var proposed: [Event.Proposal] = []
  /// The last log index of the previous round of proposals, and its start.
  private var round: (end: Index, began: Instant)?
  private var nextID: UInt64 = 1
  var answers: [UInt64: Answer] = [:]
  private var readAnswers: [UInt64: FailureAnswer] = [:]
  var changeAnswers: [UInt64: FailureAnswer] = [:]
  var arrived: ArrivedSnapshot?
  private var isStopping = false
  /// The times of the running timers.
  private var timers: Set<Instant> = []

  private static var maximumWaiting: Int { 8192 }
  private static var maximumUnread: Int { 4096 }
  private static var longestRound: Duration { .milliseconds(2) }

  /// Creates the driver of a voter. ``start(_:)`` starts it.
  ///
  /// `directory` is the folder for snapshots, and must exist. `onLeadership` is called when the
  /// term, the leader or this node's role changes. `onHalt` is called with the reason if the voter
  /// halts and a restart may help. Both run in a step, and must not block.
  public init(
    replica: Replica, writeAheadLog: WriteAheadLog, machine: Machine, directory: String,
    clock: any Clock = Runtime.bootClock, logger: Logger,
    onLeadership: @escaping @Sendable (Leadership) -> Void = { _ in },
    onHalt: @escaping @Sendable (String) -> Void = { _ in }
  ) {
    self.replica = replica
    self.writeAheadLog = writeAheadLog
    self.machine = machine
    outgoingSnapshotPath = "\(directory)/snapshot.outgoing"
    self.clock = clock
    self.logger = logger
    self.onLeadership = onLeadership
    self.onHalt = onHalt
    node = replica.raft.id
  }

  /// Starts the voter, which sends its messages through `transport`. Call it once.
  public func start(_ transport: any PeerTransport) {
    self.transport = transport
    steps.submit { [self] in
      perform(replica.step(.tick, at: now))
      step()
    }
  }

  // MARK: requests

  /// Appends a command to the replicated log, and returns its outcome after this node has applied
  /// it. Only the leader accepts commands.
  public func propose(_ command: [UInt8]) async throws(ConsensusFailure) -> Machine.Outcome {
    try await withCheckedContinuation { put(.propose(command, $0), canWait: true) }.get()
  }

  /// Waits until this node's state contains every command that was committed before this call, so
  /// that the caller's next read of it is linearizable. Throws unless this node is the leader.
  public func read() async throws(ConsensusFailure) {
    if readableUntil.withLock({ $0 }) > now { return }
    if let failure = await withCheckedContinuation({ put(.read($0)) }) { throw failure }
  }

  /// Waits until this node's state contains every command that was committed more than
  /// `milliseconds` ago. It works on any master, not only on the leader. Throws if this node cannot
  /// guarantee that, as when it has not heard from a leader for that long.
  public func read(noOlderThan milliseconds: UInt64) async throws(ConsensusFailure) {
    let failure = await withCheckedContinuation {
      put(.readStale(maximumAge: milliseconds, $0))
    }
    if let failure { throw failure }
  }

  /// Changes the voters. Returns when the majorities of the old and new voters have agreed.
  public func change(_ change: MembershipChange) async throws(ConsensusFailure) {
    let failure = await withCheckedContinuation { put(.change(change, $0)) }
    if let failure { throw failure }
  }

  /// Starts to transfer the leadership to a master, or to any other master if `node` is nil.
  /// ``status()`` shows the result.
  public func transfer(to node: NodeID?) { put(.event(.transfer(to: node))) }

  /// Starts to remove the Raft log entries up to `index` from this voter's files, so that deleted
  /// data do not stay in them. Entries that another voter still lacks are kept. ``status()`` shows
  /// the result.
  ///
  /// - Parameter checkpoint: the index up to which the state machine is durable; nil on a witness.
  public func purge(through index: Index, checkpoint: Index?) {
    if let checkpoint { put(.event(.checkpointed(checkpoint))) }
    put(.purge(through: index))
  }

  public func status() async -> ConsensusStatus {
    await withCheckedContinuation { put(.status($0)) }
  }

  /// Accepts Raft messages from one peer. Drops them if 4096 or more of that peer's messages wait
  /// to be processed; peers resend them.
  public func receive(_ messages: [Message]) {
    guard let sender = messages.first?.from else { return }
    let isTaken = unread.withLock { unread in
      guard unread[sender, default: 0] < Self.maximumUnread else { return false }
      unread[sender, default: 0] += messages.count
      return true
    }
    guard isTaken else { return }
    let arrivals = inbox.withLock { inbox in messages.map { inbox.put(.event(.received($0))) } }
    if arrivals.contains(.wakes) { step() }
  }

  func unreadCount(of peer: NodeID) -> Int { unread.withLock { $0[peer] ?? 0 } }

  /// Tells the consensus that a node refuses connections, so its process has probably ended.
  public func unreachable(_ node: NodeID) { put(.event(.unreachable(node))) }

  /// Installs a snapshot from a complete, verified and durable file, which is then deleted. Returns
  /// its index, or nil if the snapshot was not needed.
  func snapshotArrived(
    from: NodeID, term: Term, base: LogBase, path: String
  ) async -> Index? {
    await withCheckedContinuation {
      let arrived = ArrivedSnapshot(path: path, base: base, answer: $0)
      put(.snapshotArrived(arrived, from: from, term: term))
    }
  }

  /// Passes an input to the next step. Refuses it if the driver has stopped, so that no caller
  /// waits forever.
  func put(_ input: Input, canWait: Bool = false) {
    switch inbox.withLock({ $0.put(input, canWait: canWait) }) {
    case .refused: refuse(input)
    case .wakes: step()
    case .queued: break
    }
  }

  /// Deletes the file of a snapshot, and then calls `done`.
  func remove(_ path: String, done: @escaping @Sendable () -> Void = {}) {
    files.submit { [disk] in
      try? disk.remove(path)
      done()
    }
  }

  private func refuse(_ input: Input) {
    let failure = ConsensusFailure.halted("the node has stopped")
    switch input {
    case .propose(_, let answer): answer.resume(returning: .failure(failure))
    case .read(let answer), .readStale(_, let answer), .change(_, let answer):
      answer.resume(returning: failure)
    case .snapshotArrived(let arrived, _, _):
      remove(arrived.path) { arrived.answer.resume(returning: nil) }
    case .completed(.writeSnapshot): remove(outgoingSnapshotPath)
    case .status(let answer): answer.resume(returning: lastStatus.withLock { $0! })
    case .event, .purge, .logWritten, .completed, .snapshotInstalled, .failed, .timer, .stop:
      break
    }
  }

  /// Stops the voter. Returns when its write-ahead log is closed.
  public func stop() async {
    put(.stop)
    await withCheckedContinuation { continuation in
      let isOver = ended.withLock { ended in
        if !ended.isOver { ended.waiters.append(continuation) }
        return ended.isOver
      }
      if isOver { continuation.resume() }
    }
  }

  // MARK: steps

  /// Milliseconds on a clock that also runs while the machine is suspended.
  var now: Tick { clock.monotonicNanoseconds() / 1_000_000 }

  private func step() {
    let inputs = inbox.withLock { $0.takeAll() }
    unread.withLock { if !$0.isEmpty { $0.removeAll(keepingCapacity: true) } }
    for input in inputs { handle(input) }
    if !isRoundUnderWay { startRound() }
    if let next = replica.nextTick, now >= next { perform(replica.step(.tick, at: now)) }
    flush()
    if isStopping { return finish() }
    // Once a proposal waits for the round's end, further ones need no step before it.
    let isHolding = !proposed.isEmpty
    if isHolding, let round { wake(by: round.began + Self.longestRound) }
    if let tick = replica.nextTick { wake(by: Instant(nanoseconds: tick * 1_000_000)) }
    if !inbox.withLock({ $0.rest(patiently: isHolding) }) { steps.submit { self.step() } }
  }

  /// Makes sure that a step runs at this time or earlier.
  private func wake(by time: Instant) {
    guard timers.allSatisfy({ $0 > time }) else { return }
    timers.insert(time)
    // On the transport's thread, a heartbeat leaves without waking another one.
    Task(executorPreference: transport?.executor ?? steps) { [weak self, clock] in
      try? await clock.sleep(for: time - min(time, clock.now))
      self?.put(.timer(time))
    }
  }

  private func finish() {
    readableUntil.withLock { $0 = 0 }
    transport?.close()
    lastStatus.withLock { $0 = currentStatus }
    failAll(.halted("the node has stopped"))
    // If the state machine is installing a snapshot, it continues. The sender learns the result
    // from this node's log after the restart.
    endSnapshot(installed: nil, deletesFile: !replica.isReadingSnapshot)
    for input in inbox.withLock({ $0.close() }) { refuse(input) }
    closeLog()
  }

  private func closeLog() {
    Task { [writeAheadLog, machine, ended, logger, files] in
      do { try await machine.commit() } catch {
        // The entries are still in the log.
        logger.warning("state not committed", metadata: ["reason": "\(error)"])
      }
      await writeAheadLog.close()
      await files.run {}
      let waiters = ended.withLock { ended in
        ended.isOver = true
        defer { ended.waiters = [] }
        return ended.waiters
      }
      for waiter in waiters { waiter.resume() }
    }
  }

  /// Sends and writes everything that the last inputs caused, in one go.
  private func flush() {
    for (node, messages) in outgoing {
      transport?.send(messages, to: node, replica.raft.membership.voter(node))
    }
    outgoing.removeAll(keepingCapacity: true)
    guard replica.canWriteLog else { return }
    writeAheadLog.flush { [weak self] in self?.put(.logWritten($0)) }
    startApplying()
  }

  private func handle(_ input: Input) {
    switch input {
    case .event(let event): perform(replica.step(event, at: now))
    case .propose(let command, let answer): propose(command, answer)
    case .read(let answer): read(answer)
    case .readStale(let maximumAge, let answer): readStale(maximumAge, answer)
    case .change(let change, let answer):
      if let reason = replica.haltReason { return answer.resume(returning: .halted(reason)) }
      let id = makeID()
      changeAnswers[id] = answer
      perform(replica.step(.change(id: id, change), at: now))
    case .purge(let index): perform(replica.purge(through: index, at: now))
    case .logWritten(let result): logWritten(result)
    case .completed(let work): perform(replica.completed(work, at: now))
    case .snapshotInstalled(let failure): snapshotInstalled(failure)
    case .snapshotArrived(let snapshot, let from, let term):
      snapshotArrived(snapshot, from: from, term: term)
    case .failed(let reason): perform(replica.halt(reason))
    case .status(let answer): answer.resume(returning: currentStatus)
    case .timer(let time): timers.remove(time)
    case .stop: isStopping = true
    }
  }

  private func makeID() -> UInt64 {
    defer { nextID += 1 }
    return nextID
  }

  private func logWritten(_ result: Result<WriteAheadLog.Written, SegmentStoreError>) {
    switch result {
    case .success(let written):
      writeAheadLog.wrote(written)
      if let number = written.number { perform(replica.step(.persisted(number: number), at: now)) }
    case .failure(let error):
      perform(replica.halt("the write-ahead log cannot be written: \(error)"))
    }
  }

  // MARK: proposals and reads

  private func propose(_ command: [UInt8], _ answer: Answer) {
    if let reason = replica.haltReason {
      return answer.resume(returning: .failure(.halted(reason)))
    }
    guard answers.count < Self.maximumWaiting else {
      return answer.resume(returning: .failure(.refused(.overloaded)))
    }
    let id = makeID()
    answers[id] = answer
    proposed.append(.init(id: id, command: command))
  }

  private func startRound() {
    guard !proposed.isEmpty else { return }
    perform(replica.step(.propose(proposed), at: now))
    proposed.removeAll(keepingCapacity: true)
    round = (replica.raft.lastPosition.index, clock.now)
  }

  /// Whether new proposals must wait. Group commit holds them until the current round commits, at
  /// most 2 ms. One large round costs the disks and the network little more than a single command.
  private var isRoundUnderWay: Bool {
    guard let round else { return false }
    return replica.haltReason == nil && replica.raft.commit < round.end
      && replica.raft.role == .leader
      && clock.now < round.began + Self.longestRound
  }

  private func read(_ answer: FailureAnswer) {
    if let reason = replica.haltReason { return answer.resume(returning: .halted(reason)) }
    guard readAnswers.count < Self.maximumWaiting else {
      return answer.resume(returning: .refused(.overloaded))
    }
    let id = makeID()
    readAnswers[id] = answer
    perform(replica.step(.read(id: id), at: now))
  }

  private func readStale(_ maximumAge: Tick, _ answer: FailureAnswer) {
    if replica.raft.role == .leader || replica.haltReason != nil { return read(answer) }
    // Another node may have capacity.
    guard readAnswers.count < Self.maximumWaiting else {
      return answer.resume(returning: .tooStale)
    }
    let id = makeID()
    readAnswers[id] = answer
    perform(replica.read(id: id, maximumAge: maximumAge, at: now))
  }

  // MARK: effects

  func perform(_ effects: [Replica.Effect]) {
    readableUntil.withLock { [end = replica.readableUntil] in $0 = end }
    for effect in effects {
      switch effect {
      case .send(let message): outgoing[message.to, default: []].append(message)
      case .persist(let persist): writeAheadLog.write(persist)
      case .compact(let base): writeAheadLog.compact(to: base)
      case .rewrite(let base, let entries): writeAheadLog.rewrite(base, entries)
      case .leadership(let leadership): changed(leadership)
      case .failed(let id, let failure): fail(id, reason(failure))
      case .readable(let id): readAnswers.removeValue(forKey: id)?.resume(returning: nil)
      case .commit: commit()
      case .checkpoint: checkpoint()
      case .writeSnapshot: writeSnapshot()
      case .sendSnapshot(let base, let voter, let term): sendSnapshot(base, to: voter, term)
      case .deleteSnapshot: remove(outgoingSnapshotPath)
      case .installSnapshot(let base): install(base)
      case .discardSnapshot: endSnapshot(installed: nil, deletesFile: true)
      case .halt(let reason): halted(reason)
      }
    }
  }

  private func changed(_ leadership: Leadership) {
    logger.notice(
      "leadership",
      metadata: [
        "term": "\(leadership.term)", "role": "\(leadership.role.rawValue)",
        "leader": "\(leadership.leader?.name ?? "none")",
      ])
    onLeadership(leadership)
  }

  private func reason(_ failure: Replica.Failure) -> ConsensusFailure {
    switch failure {
    case .refused(.notLeader(let leadership)):
      .notLeader(
        leader: leadership.leader.flatMap { replica.raft.membership.voter($0) },
        term: leadership.term)
    case .refused(let refusal): .refused(refusal)
    case .superseded: .superseded
    case .unknown: .unknown
    case .tooStale: .tooStale
    }
  }

  private func fail(_ id: UInt64, _ failure: ConsensusFailure) {
    answers.removeValue(forKey: id)?.resume(returning: .failure(failure))
    readAnswers.removeValue(forKey: id)?.resume(returning: failure)
    changeAnswers.removeValue(forKey: id)?.resume(returning: failure)
  }

  private func failAll(_ failure: ConsensusFailure) {
    for id in Array(answers.keys) + readAnswers.keys + changeAnswers.keys { fail(id, failure) }
  }

  private func halted(_ reason: String) {
    logger.critical(
      "node halted; it stores and serves nothing until a restart", metadata: ["reason": "\(reason)"]
    )
    failAll(.halted(reason))
    // If a snapshot is being installed, `snapshotInstalled` answers its sender, which could
    // otherwise overwrite the file.
    // Without a restart the daemon keeps running, so that its status shows the reason.
    if replica.canRestart { onHalt(reason) }
  }

  private var currentStatus: ConsensusStatus {
    let raft = replica.raft
    return ConsensusStatus(
      node: node, isWitness: raft.isWitness, leadership: raft.leadership,
      membership: raft.membership, configured: raft.configuration.addresses,
      last: raft.lastPosition, commit: raft.commit, applied: replica.applied,
      logSizeBytes: raft.logSizeBytes, isWitnessFull: raft.isWitnessFull,
      peers: raft.peers.compactMap { peer in
        raft.membership.voter(peer.id).map {
          .init(voter: $0, match: peer.match, millisecondsSinceHeard: peer.ticksSinceHeard)
        }
      }, haltReason: replica.haltReason, lostEntriesThrough: raft.lostEntriesThrough,
      purgedThrough: writeAheadLog.purgedThrough,
      isCaughtUp: replica.haltReason == nil
        && (raft.leadership.role == .leader
          || raft.staleness(at: now).map { $0.ticks <= 2000 && $0.index <= raft.commit } == true)
    )
  }
}
