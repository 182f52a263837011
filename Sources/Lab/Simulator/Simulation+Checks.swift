import Raft

/// The history of the whole cluster. Every step of every node is checked against it.
struct Ledger {
  private var leaders: [Term: NodeID] = [:]
  /// All committed entries. They never change.
  private(set) var committed: [Entry] = []
  /// The hash of the state after each entry, from the first node that applied it.
  private var states: [Index: UInt64] = [:]
  /// For each entry, the time when a node first knew that it is committed, and that node's term.
  private var committedAt: [UInt64] = []
  private var committedIn: [Term] = []

  var lastCommitted: Index { UInt64(committed.count) }

  mutating func check(_ node: SimulatedNode, _ simulation: Simulation) throws {
    let term = node.replica!.raft.hardState.term
    let commit = node.replica!.raft.commit
    let before = node.checked
    if let before, before == (term, commit), node.replica!.raft.role != .leader { return }
    node.checked = (term, commit)
    if let before, term < before.term || commit < before.commit {
      throw simulation.violation(.wentBack, "\(node.id) went back from \(before)")
    }
    if node.replica!.raft.role == .leader, leaders[term] != node.id {
      try lead(node.raft!, simulation)
    }
    guard before?.commit != commit else { return }
    let raft = node.raft!
    for index in (before?.commit ?? raft.firstIndex - 1)..<commit {
      try self.commit(index + 1, of: raft, simulation)
    }
  }

  private mutating func lead(_ raft: Raft, _ simulation: Simulation) throws {
    let term = raft.hardState.term
    if let other = leaders.updateValue(raft.id, forKey: term) {
      throw simulation.violation(
        .twoLeaders, "\(other) and \(raft.id) both lead in term \(term)")
    }
    // Check leader completeness (figure 3 of the Raft paper). A leader need not know what later
    // leaders committed.
    let last = UInt64(committedIn.lastIndex { $0 < term }.map { $0 + 1 } ?? 0)
    guard raft.lastPosition.index > last || last == 0 else {
      throw simulation.violation(
        .lostCommit,
        "\(raft.id) leads in term \(term), its log ends at \(raft.lastPosition), \(last) is "
          + "committed"
      )
    }
    guard raft.firstIndex <= last else { return }
    for index in raft.firstIndex...last where raft.entry(at: index) != committed[Int(index) - 1] {
      throw simulation.violation(
        .lostCommit,
        "\(raft.id) leads in term \(term) without the committed entry \(index)")
    }
  }

  private mutating func commit(_ index: Index, of raft: Raft, _ simulation: Simulation) throws {
    guard let entry = raft.entry(at: index) else {
      // The entry came with a snapshot.
      guard index < raft.firstIndex, index <= lastCommitted else {
        throw simulation.violation(
          .lostCommit, "\(raft.id) commits \(index), which it does not have")
      }
      return
    }
    if index <= lastCommitted {
      guard committed[Int(index) - 1] == entry else {
        throw simulation.violation(
          .lostCommit,
          "\(raft.id) commits \(entry.term)/\(index), \(committed[Int(index) - 1].term)/\(index) "
            + "is committed"
        )
      }
    } else {
      guard index == lastCommitted + 1 else {
        throw simulation.violation(
          .lostCommit, "\(raft.id) commits \(index) after \(lastCommitted)")
      }
      committed.append(entry)
      committedAt.append(simulation.time)
      committedIn.append(raft.hardState.term)
    }
  }

  mutating func applied(
    _ entry: Entry, at index: Index, by node: NodeID, _ simulation: Simulation
  ) throws {
    // The ledger learns of a commit at the end of the step that applies it.
    guard index > lastCommitted || committed[Int(index) - 1] == entry else {
      throw simulation.violation(
        .lostCommit, "\(node) applies entry \(index), but another one was committed")
    }
  }

  mutating func state(
    _ machine: RegisterMachine, by node: NodeID, _ simulation: Simulation
  ) throws {
    let index = machine.base.position.index
    if let known = states[index], known != machine.hash {
      throw simulation.violation(.state, "the state of \(node) differs from others at \(index)")
    }
    states[index] = machine.hash
  }

  /// Returns whether all entries that were committed before `time` are at or before `index`.
  func includes(_ index: Index, committedBy time: UInt64) -> Bool {
    index >= lastCommitted || committedAt[Int(index)] >= time
  }
}

extension Simulation {
  /// Checks that logs with an equal entry also agree in all earlier ones (figure 3 of the Raft
  /// paper).
  func checkLogMatching() throws {
    let rafts = nodes.compactMap(\.raft)
    for left in rafts {
      for right in rafts where left.id < right.id {
        let first = max(left.firstIndex, right.firstIndex)
        let last = min(left.lastPosition.index, right.lastPosition.index)
        guard first <= last else { continue }
        var doesAgree = false
        for index in (first...last).reversed() {
          let isSameTerm = left.term(at: index) == right.term(at: index)
          if doesAgree || isSameTerm {
            guard left.entry(at: index) == right.entry(at: index) else {
              throw violation(
                .logMatching, "\(left.id) and \(right.id) agree after \(index), but differ there")
            }
            doesAgree = true
          }
        }
      }
    }
  }

  /// Returns what is still wrong with the cluster. Nil if it has one leader, equal logs and states,
  /// and no waiting client.
  func trouble() -> Violation? {
    let leaders = nodes.filter { $0.raft?.role == .leader }
    guard leaders.count == 1, let leader = leaders.first, leader.role == .data else {
      return violation(.recovery, "after the faults \(leaders.map(\.id)) lead")
    }
    if let (old, new) = replacement {
      return violation(.recovery, "after the faults \(new) has not replaced \(old)")
    }
    let last = leader.raft!.lastPosition
    for voter in leader.raft!.membership.voters {
      guard let node = node(voter.id), let raft = node.raft else {
        return violation(.recovery, "after the faults \(voter.id) is down")
      }
      guard raft.lastPosition == last, raft.commit == last.index, raft.applied == last.index else {
        return violation(
          .recovery,
          "after the faults \(voter.id) has \(raft.lastPosition), commit \(raft.commit), "
            + "applied \(raft.applied), "
            + "the leader \(leader.id) has \(last)")
      }
      guard node.role == .witness || node.machine == leader.machine else {
        return violation(
          .state, "after the faults the states of \(voter.id) and \(leader.id) differ")
      }
    }
    if let client = clients.first(where: { $0.current != nil }) {
      return violation(.recovery, "after the faults client \(client.number) waits for an answer")
    }
    return nil
  }

  /// Whether the cluster has recovered and all clients have finished.
  var hasRecovered: Bool { !startsOperations && trouble() == nil }

  /// Checks that the cluster has recovered, and that the history of each register is linearizable.
  mutating func finish() throws {
    try checkLogMatching()
    report.commits = ledger.lastCommitted
    report.fingerprint = random.next()
    if let trouble = trouble() { throw trouble }
    guard operationsInRecovery > 0 else {
      throw violation(.recovery, "no operation succeeded after the faults")
    }
    let leader = nodes.first { $0.raft?.role == .leader }!
    closeHistories()
    readEverything(leader.machine)
    let checker = LinearizabilityChecker(model: RegisterModel())
    for (register, calls) in history.sorted(by: { $0.key < $1.key }) {
      switch checker.check(calls) {
      case .linearizable: break
      case .violated(let unplaced):
        let texts = unplaced.prefix(6).map { number in
          let call = calls[number]
          return
            "client \(call.client) \(call.input) -> \(call.output!) in "
            + "\(call.invoked)...\(call.completed)"
        }
        throw violation(
          .history,
          "register \(register): no order explains \(calls.count) operations; not placed: "
            + texts.joined(separator: "; "))
      case .undecided:
        throw violation(.simulator, "register \(register): the history is too long to decide")
      }
    }
  }

  /// Adds a final read of each register, so that a lost write is found.
  private mutating func readEverything(_ machine: RegisterMachine) {
    for register in 0..<configuration.registers {
      history[Int(register), default: []].append(
        Operation(
          client: .max, input: .read, output: .value(machine.value(of: register)),
          invoked: time + 1, completed: time + 2))
    }
  }
}
