import Consensus
import Raft
import SegmentStore

/// Work of a node's state machine, as ``Replica`` schedules it.
enum StateMachineWork {
  case apply(Replica.Batch)
  case commit
  case checkpoint
  case writeSnapshot
  case installSnapshot
}

/// The simulated driver: passes events to the nodes and performs their effects.
extension Simulation {
  mutating func start(_ id: NodeID) throws {
    guard let node = node(id), !node.isUp, !node.isLost else { return }
    do {
      try node.start(
        at: time, configuration: raftConfiguration, replicaConfiguration: profile.replica,
        mutant: configuration.mutant)
    } catch {
      // The disk is full or failing, or the power failed during the start. The node tries again.
      if let store = error as? SegmentStoreError, case .disk = store {
        log("\(id) cannot start yet: \(error)")
        crash(node, losesPower: true)
        return
      }
      guard node.isCorrupted, error is WriteAheadDamage else {
        throw violation(.start, "\(id) cannot start: \(error)")
      }
      log("\(id) refuses its write-ahead log: \(error)")
      try replaceLost(node)
      return
    }
    guard !node.isCorrupted else {
      throw violation(.start, "\(id) starts from a corrupted write-ahead log")
    }
    log("\(id) starts: \(node.raft!.leadership), log ends at \(node.raft!.lastPosition)")
    queue.add(.tick(id, incarnation: node.incarnation), at: time + draw(1...10))
  }

  mutating func step(_ node: SimulatedNode, _ event: Event) throws {
    if !node.proposed.isEmpty {
      let proposed = node.proposed
      node.proposed = []
      try process(at: node) { $0.step(.propose(proposed), at: $1) }
      guard node.isUp else { return }
    }
    try process(at: node) { $0.step(event, at: $1) }
  }

  /// Proposes a command at once, or together with later ones.
  mutating func propose(_ id: UInt64, _ command: [UInt8], at node: SimulatedNode) throws {
    guard chance(50) else {
      node.proposed.append(.init(id: id, command: command))
      return
    }
    try step(node, .propose(id: id, command: command))
  }

  /// Performs the effects of one step, starts the next batch and checks the node.
  mutating func process(
    at node: SimulatedNode, _ step: (inout Replica, Tick) -> [Replica.Effect]
  ) throws {
    let effects = step(&node.replica!, node.clock(time))
    try perform(effects, at: node)
    try startApplying(at: node)
    guard node.isUp else { return }
    try ledger.check(node, self)
    // Comparing whole logs each time would make the simulation slow.
    if !effects.isEmpty && chance(1) { try checkLogMatching() }
  }

  private mutating func perform(_ effects: [Replica.Effect], at node: SimulatedNode) throws {
    for effect in effects {
      guard node.isUp else { return }
      switch effect {
      case .send(let message): send(message)
      case .persist(let persist): write(persist, at: node)
      case .compact(let base):
        node.writeAheadLog!.compact(to: base)
        if profile.faults.contains(.fullDisk) && !isRecovering && chance(10) { fillDisk(of: node) }
        planFlush(node)
      case .rewrite(let base, let entries):
        node.writeAheadLog!.rewrite(base, entries)
        report.faults["rewrite", default: 0] += 1
        if chance(30) { node.disk.cutPower(atOperation: node.disk.operations + Int(draw(0...30))) }
        planFlush(node)
      case .failed(let id, let failure): fail(id, failure, at: node)
      case .readable(let id): read(id, at: node)
      case .commit: plan(.commit, at: node)
      case .checkpoint: plan(.checkpoint, at: node)
      case .writeSnapshot: plan(.writeSnapshot, at: node)
      case .sendSnapshot(let base, let voter, let term):
        sendSnapshot(base, to: voter.id, term: term, from: node)
      case .deleteSnapshot: node.outgoingSnapshot = nil
      case .installSnapshot: plan(.installSnapshot, at: node)
      case .discardSnapshot: endSnapshot(installed: nil, at: node)
      case .leadership(let leadership):
        log("\(node.id): \(leadership)")
        if leadership.role == .leader { elected(node) }
      case .halt(let reason):
        // The simulated disks keep all synchronized data, so no node has a reason to halt.
        throw violation(.halt, "\(node.id) halts: \(reason)")
      }
    }
  }

  private mutating func elected(_ node: SimulatedNode) {
    report.elections += 1
    guard !isRecovering else { return }
    if chance(profile.leaderCrash) { planCrash(of: node) }
    if chance(profile.leaderCut) {
      queue.add(.isolate(node.id), at: time + draw(0...profile.longestFaultDelay))
    }
  }

  // MARK: the write-ahead log

  private mutating func write(_ persist: Persist, at node: SimulatedNode) {
    var persist = persist
    configuration.mutant?.change(&persist, at: node)
    node.writeAheadLog!.write(persist)
    planFlush(node)
    // Crash soon after a vote: a restart must not forget it. Votes for other nodes matter most.
    if let vote = persist.hardState?.vote,
      chance(vote == node.id ? profile.voterCrash / 4 : profile.voterCrash)
    {
      planCrash(of: node)
    }
  }

  private mutating func planCrash(of node: SimulatedNode) {
    guard !isRecovering else { return }
    queue.add(
      .crash(node.id, incarnation: node.incarnation),
      at: time + draw(0...profile.longestFaultDelay))
  }

  private mutating func planFlush(_ node: SimulatedNode) {
    guard !node.isFlushPlanned else { return }
    node.isFlushPlanned = true
    queue.add(
      .flush(node.id, incarnation: node.incarnation), at: time + draw(0...(2 * node.diskDelay)))
  }

  mutating func flush(_ node: SimulatedNode) throws {
    node.isFlushPlanned = false
    guard node.replica!.canWriteLog || configuration.mutant == .resetsLogBeforeState else {
      return
    }
    let completion = node.completion
    node.writeAheadLog!.flush { result in completion.withLock { $0 = result } }
    node.writeAheadLog!.performWaitingWrites()
    switch completion.withLock({ $0.take() }) {
    case .success(let written)?:
      node.writeAheadLog!.wrote(written)
      // Performs the removal of compacted segments.
      node.writeAheadLog!.performWaitingWrites()
      if let number = written.number { try step(node, .persisted(number: number)) }
    case .failure(let error)?:
      // After a failed write, only a restart finds out what is on the disk.
      log("\(node.id) cannot write: \(error)")
      crash(node, losesPower: true)
    case nil: break
    }
  }

  // MARK: the state machine

  private mutating func startApplying(at node: SimulatedNode) throws {
    while node.isUp, let batch = node.replica!.nextBatch() {
      guard chance(50) else {
        plan(.apply(batch), at: node)
        return
      }
      try apply(batch, at: node)
      try perform(node.replica!.completed(.batch, at: node.clock(time)), at: node)
    }
  }

  private mutating func plan(_ work: StateMachineWork, at node: SimulatedNode) {
    let longest: UInt64 =
      switch work {
      case .apply, .commit: 2 * node.diskDelay
      case .checkpoint, .writeSnapshot, .installSnapshot: 50 * node.diskDelay
      }
    queue.add(.work(node.id, incarnation: node.incarnation, work), at: time + draw(0...longest))
  }

  mutating func finish(_ work: StateMachineWork, at node: SimulatedNode) throws {
    let isFailing = !isRecovering && chance(5)
    let completion: Replica.Completion
    switch work {
    case .apply(let batch):
      try apply(batch, at: node)
      completion = .batch
    case .commit:
      node.commit()
      completion = .commit
    case .checkpoint:
      if !isFailing { node.checkpoint() }
      completion = .checkpoint(isFailing ? nil : node.machine.base.position.index)
    case .writeSnapshot:
      node.outgoingSnapshot = node.machine
      completion = .writeSnapshot(isFailing ? nil : node.machine.base.position)
    case .installSnapshot:
      node.machine = node.arrivedSnapshot!.machine
      node.checkpoint()
      planFlush(node)
      endSnapshot(installed: node.machine.base.position.index, at: node)
      completion = .installSnapshot
    }
    try process(at: node) { $0.completed(completion, at: $1) }
  }

  private mutating func apply(_ batch: Replica.Batch, at node: SimulatedNode) throws {
    var outputs: [RegisterOutput?] = []
    let isWrong = configuration.mutant == .appliesDifferently && node.id == "b"
    for (offset, entry) in batch.entries.enumerated() {
      let index = batch.first + UInt64(offset)
      try ledger.applied(entry, at: index, by: node.id, self)
      guard node.machine.base.position.index + 1 == index else {
        throw violation(.state, "\(node.id) applies \(index) after \(node.machine.base.position)")
      }
      outputs.append(node.machine.apply(entry, isWrong: isWrong && index % 64 == 0))
      try ledger.state(node.machine, by: node.id, self)
    }
    for proposal in batch.proposals { finish(proposal.id, outputs[proposal.offset], at: node) }
  }

  // MARK: snapshots

  private mutating func sendSnapshot(
    _ base: LogBase, to target: NodeID, term: Term, from node: SimulatedNode
  ) {
    report.snapshots += 1
    node.transfers += 1
    var machine = node.outgoingSnapshot!
    machine.base = base
    let snapshot = SimulatedSnapshot(
      from: node.id, to: target, term: term, transfer: node.transfers, machine: machine)
    let isDropped = !network.isOpen(from: node.id, to: target) || chance(10)
    if !isDropped { queue.add(.snapshot(snapshot), at: time + draw(5...300)) }
    // Schedule the sender's timeout, in case the receiver does not answer.
    queue.add(
      .snapshotSent(snapshot, incarnation: node.incarnation, installed: nil),
      at: time + (isDropped ? 200 : 2000))
  }

  mutating func receive(_ snapshot: SimulatedSnapshot) throws {
    guard let node = node(snapshot.to), node.isUp, node.arrivedSnapshot == nil else { return }
    node.arrivedSnapshot = snapshot
    if !isRecovering && chance(25) {
      // Crash before, during or after the installation, or in the write that resets the log.
      if chance(30) {
        node.disk.cutPower(atOperation: node.disk.operations + Int(draw(0...3)))
      } else {
        queue.add(
          .crash(node.id, incarnation: node.incarnation),
          at: time + draw(0...(60 * node.diskDelay)))
      }
    }
    try step(
      node,
      .snapshotArrived(from: snapshot.from, term: snapshot.term, base: snapshot.machine.base))
  }

  /// Answers the sender of the received snapshot.
  private mutating func endSnapshot(installed: Index?, at node: SimulatedNode) {
    guard let snapshot = node.arrivedSnapshot, let sender = self.node(snapshot.from) else { return }
    node.arrivedSnapshot = nil
    queue.add(
      .snapshotSent(snapshot, incarnation: sender.incarnation, installed: installed),
      at: time + draw(1...50))
  }

  mutating func snapshotSent(
    _ snapshot: SimulatedSnapshot, installed: Index?, by node: SimulatedNode
  ) throws {
    guard node.transfers == snapshot.transfer, node.outgoingSnapshot != nil else { return }
    node.outgoingSnapshot = nil
    try process(at: node) { $0.completed(.sendSnapshot(installed: installed), at: $1) }
  }
}
