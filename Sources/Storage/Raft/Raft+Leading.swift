extension Raft {
  mutating func becomeLeader() {
    leader = id
    campaign = nil
    // The first entry of the term follows the whole log: a leader never truncates its log.
    leading = LeaderState(firstIndex: log.lastIndex + 1, nextHeartbeat: now)
    refreshMembership()
    append([Entry(term: hardState.term, payload: .nothing)])
    heartbeat()
  }

  /// Whether this leader has heard the node within an election timeout.
  private func hears(_ node: NodeID) -> Bool {
    node == id
      || leading!.progress[node].map {
        now < $0.lastHeard + configuration.longestElectionTicks
      } ?? false
  }

  mutating func leaderTick() {
    guard membership.isQuorum(hears) else {
      // Check-quorum: the others may have elected a new leader (dissertation, section 6.2).
      becomeFollower(of: nil)
      return
    }
    if let transfer = leading!.transfer, now >= transfer.deadline { leading!.transfer = nil }
    if now >= leading!.nextHeartbeat {
      heartbeat()
      leading!.transfer?.isRequested = false
      continueTransfer()
    }
  }

  private static let roundsBeforeRest = 25

  /// The leader's present interval between heartbeats.
  var heartbeatTicks: Tick {
    let rests = configuration.restsWhenIdle && leading!.quietRounds >= Self.roundsBeforeRest
    return configuration.heartbeatTicks * (rests ? 2 : 1)
  }

  mutating func heartbeat() {
    let isQuiet =
      leading!.transfer == nil && leading!.lastIndexAtHeartbeats.last == log.lastIndex
      && leading!.progress.values.allSatisfy {
        $0.round == leading!.round && $0.match == log.lastIndex
      }
    leading!.quietRounds = isQuiet ? leading!.quietRounds + 1 : 0
    leading!.round += 1
    leading!.sentAt.append((leading!.round, now))
    leading!.nextHeartbeat = now + heartbeatTicks
    let (last, _) = leading!.lastIndexAtHeartbeats
    leading!.lastIndexAtHeartbeats = (log.lastIndex, last)
    updateAcknowledged()
    for (node, progress) in leading!.progress.sorted(by: { $0.key < $1.key }) {
      leading!.progress[node]!.isDue = true
      let retained = leading!.progress.filter { $0.key != node }.map(\.value.match).min()
      send(
        .heartbeat(
          .init(
            commit: commit, matched: progress.match, round: leading!.round,
            answered: knowsAllCommits(with: node) ? progress.stamp : 0,
            retained: min(retained ?? .max, durability.index), acknowledged: acknowledged)),
        to: node)
    }
    advanceRounds()
  }

  private mutating func updateAcknowledged() {
    var matches = leading!.progress.mapValues(\.match)
    matches[id] = durability.index
    // Drop replaced nodes, and values beyond this log: they come from before the state was reset.
    acknowledged = acknowledged.filter { matches[$0.key] != nil && $0.value <= log.lastIndex }
    for (node, match) in matches {
      acknowledged[node] = max(acknowledged[node] ?? 0, min(match, commit))
    }
  }

  /// Whether this leader knows everything that was committed when `node` last answered. That needs
  /// its first entry to be committed, and the two nodes to be a quorum: no one else could have been
  /// elected without one of them.
  private func knowsAllCommits(with node: NodeID) -> Bool {
    commit >= leading!.firstIndex && membership.isQuorum { $0 == id || $0 == node }
  }

  // MARK: proposals

  mutating func propose(_ request: UInt64, _ payload: Payload) {
    guard role == .leader, !isWitness else {
      actions.append(.refused(id: request, .notLeader(leadership)))
      return
    }
    if let refusal = refusal(of: payload) {
      actions.append(.refused(id: request, refusal))
      return
    }
    write(payload)
    actions.append(.accepted(id: request, position: log.last))
  }

  private mutating func write(_ payload: Payload) {
    let mac = configuration.mac(Entry(term: hardState.term, payload: payload), log.lastIndex + 1)
    append([Entry(term: hardState.term, payload: payload, mac: mac)])
  }

  private func refusal(of payload: Payload) -> Refusal? {
    if leading!.transfer != nil { return .transferring }
    // Replacing the node that is down may be the only way to free space.
    if case .membership = payload { return nil }
    let isFull = leading!.progress.contains { $0.value.isFull }
    // While the witness's log is full, commits need all other nodes.
    if isFull && !membership.isQuorum({ hears($0) && leading!.progress[$0]?.isFull != true }) {
      return .logFull
    }
    let uncommitted = log.sizeBytes - log.bytes(through: commit)
    return uncommitted >= configuration.maximumUncommittedBytes ? .overloaded : nil
  }

  mutating func propose(_ request: UInt64, _ change: MembershipChange) {
    guard role == .leader, !isWitness else {
      actions.append(.refused(id: request, .notLeader(leadership)))
      return
    }
    // Before its first entry commits, a leader may not know the latest membership (raft-dev list,
    // 2015).
    guard commit >= leading!.firstIndex else {
      actions.append(.refused(id: request, .notReady))
      return
    }
    guard change.old != id, let changed = membership.joint(change) else {
      actions.append(.refused(id: request, .badChange))
      return
    }
    // The entry takes effect at once, and only a quorum of the new voters could undo it.
    // A new leader counts all nodes as heard at first, so they must also have an entry of its term.
    let keepsQuorum = changed.afterChange.isQuorum { node in
      guard let progress = leading!.progress[node] else { return true }
      return hears(node) && progress.match >= leading!.firstIndex
    }
    guard keepsQuorum else {
      actions.append(.refused(id: request, .changeLosesQuorum))
      return
    }
    propose(request, .membership(changed))
  }

  // MARK: replication

  mutating func advanceCommit() {
    let index = membership.quorumValue { node in
      node == id ? durability.index : leading!.progress[node]?.match ?? 0
    }
    guard index > commit, log.term(at: index) == hardState.term else { return }
    commit = index
    let change = log.latestMembership.index
    if commit >= change && membership.previous != nil {
      // Both majorities have the joint membership. An entry ends it, so that nodes need no commit
      // index to know the voters. A witness cannot authenticate it, and leaves it to its
      // successor.
      if !isWitness { write(.membership(membership.afterChange)) }
    } else if commit >= change && !membership.voters.contains(where: { $0.id == id }) {
      // This node was replaced, and the entry that says so is committed.
      becomeFollower(of: nil)
      return
    }
    continueTransfer()
  }

  mutating func replicate() {
    let sparesWitness = configuration.sparesWitness && dataNodesKeepUp
    for node in leading!.progress.keys.sorted() {
      if sparesWitness && isSpared(node) { continue }
      sendEntries(to: node)
      if let progress = leading!.progress[node], progress.next > log.lastIndex {
        leading!.progress[node]!.isDue = false
      }
    }
  }

  /// Whether all other data nodes answer and have the log as of two heartbeats ago. New entries
  /// then commit without the witness.
  private var dataNodesKeepUp: Bool {
    guard !isWitness, membership.previous == nil else { return false }
    let others = membership.voters.filter { $0.role == .data && $0.id != id }
    return !others.isEmpty
      && others.allSatisfy { voter in
        guard let progress = leading!.progress[voter.id] else { return false }
        return progress.state == .replicate
          && now < progress.lastHeard + 2 * configuration.heartbeatTicks
          && progress.match >= leading!.lastIndexAtHeartbeats.earlier
      }
  }

  private func isSpared(_ node: NodeID) -> Bool {
    guard let progress = leading!.progress[node], !progress.isDue, progress.state == .replicate,
      membership.voter(node)?.role == .witness
    else { return false }
    return log.bytes(through: log.lastIndex) - log.bytes(through: progress.next - 1)
      < configuration.maximumWitnessLagBytes
  }

  private mutating func sendEntries(to node: NodeID) {
    while role == .leader, let progress = leading!.progress[node] {
      assert(
        progress.match < progress.next,
        "\(node) matches up to \(progress.match), and gets \(progress.next) next")
      guard progress.state != .snapshot, !progress.isPaused else { return }
      if progress.state == .replicate {
        guard progress.next <= log.lastIndex,
          progress.inFlight.count < configuration.maximumInFlight
        else { return }
      } else if progress.match == log.lastIndex {
        return
      }
      guard let previousTerm = log.term(at: progress.next - 1) else {
        sendSnapshot(to: node)
        return
      }
      let entries = log.slice(from: progress.next, maximumBytes: configuration.maximumAppendBytes)
      send(
        .append(
          .init(
            previous: Position(term: previousTerm, index: progress.next - 1), entries: entries,
            commit: commit)), to: node)
      if progress.state == .probe {
        leading!.progress[node]!.isPaused = true
        return
      }
      assert(!entries.isEmpty, "no entries from \(progress.next), the log ends at \(log.lastIndex)")
      assert(
        (progress.inFlight.last ?? 0) < progress.next,
        "entry \(progress.next) is sent while \(progress.inFlight) are in flight")
      leading!.progress[node]!.next += UInt64(entries.count)
      leading!.progress[node]!.inFlight.append(progress.next + UInt64(entries.count) - 1)
    }
  }

  /// Handles a node whose next entry was compacted.
  private mutating func sendSnapshot(to node: NodeID) {
    if membership.voter(node)?.role == .witness {
      send(.installBase(log.base), to: node)
      leading!.progress[node]!.isPaused = true
    } else {
      leading!.progress[node]!.state = .snapshot
      // A witness has no state. An up-to-date data node will lead and send it.
      if !isWitness { actions.append(.sendSnapshot(to: node, term: hardState.term)) }
    }
  }

  mutating func snapshotSent(_ node: NodeID, _ installed: Index?) {
    guard role == .leader, var progress = leading!.progress[node], progress.state == .snapshot
    else { return }
    // Ignore an index beyond the log: this leader sent no such snapshot.
    let installed = installed.flatMap { $0 <= log.lastIndex ? $0 : nil }
    // The node's answer to the probe tells its match index.
    progress.probe(from: (installed ?? progress.match) + 1)
    // After a failure, wait for the node's next answer.
    progress.isPaused = installed == nil
    leading!.progress[node] = progress
  }

  mutating func appended(_ answer: Message.Appended, by node: NodeID) {
    guard role == .leader, var progress = leading!.progress[node] else { return }
    progress.lastHeard = now
    switch answer {
    case .matched(let index):
      // Ignore an index beyond the log: this leader sent no such entry.
      if index <= log.lastIndex {
        if progress.state == .snapshot && index + 1 >= log.firstIndex {
          progress.probe(from: index + 1)
        }
        progress.matched(index)
      }
    case .mismatched(let previous, let hint):
      let isCurrent =
        progress.state == .probe ? previous == progress.next - 1 : previous > progress.match
      // All logs match before the first entry.
      if progress.state != .snapshot && isCurrent && previous > 0 {
        progress.probe(from: nextProbe(before: previous, hint))
      }
    }
    leading!.progress[node] = progress
    advanceCommit()
    if role == .leader { continueTransfer() }
  }

  /// Returns the index after the last entry, at or before the hint, where the logs may match.
  private func nextProbe(before previous: Index, _ hint: Position) -> Index {
    var index = min(hint.index, previous - 1, log.lastIndex)
    while index > log.base.position.index, log.term(at: index)! > hint.term { index -= 1 }
    return index + 1
  }

  mutating func answered(_ answer: Message.HeartbeatAnswer, by node: NodeID) {
    guard role == .leader, var progress = leading!.progress[node] else { return }
    progress.lastHeard = now
    if answer.round >= progress.round {
      progress.isFull = answer.isFull
      progress.stamp = answer.stamp
    }
    progress.round = max(progress.round, min(answer.round, leading!.round))
    progress.isPaused = false
    if progress.state == .replicate && progress.match < log.lastIndex {
      // An empty append shows whether earlier ones were lost.
      if let previousTerm = log.term(at: progress.next - 1) {
        send(
          .append(
            .init(
              previous: Position(term: previousTerm, index: progress.next - 1), entries: [],
              commit: commit)), to: node)
      } else {
        // Entries in flight may be lost, and they were compacted.
        progress.probe(from: progress.match + 1)
      }
    }
    leading!.progress[node] = progress
    advanceRounds()
  }
}
