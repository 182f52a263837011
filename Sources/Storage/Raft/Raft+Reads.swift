extension Raft {
  mutating func read(_ request: UInt64) {
    guard role == .leader, !isWitness else {
      actions.append(.refused(id: request, .notLeader(leadership)))
      return
    }
    guard commit >= leading!.firstIndex else {
      actions.append(.refused(id: request, .notReady))
      return
    }
    if hasLease {
      actions.append(.readable(id: request, index: commit))
      return
    }
    // One heartbeat serves all reads that arrived before it.
    let isUnderWay = leading!.reads.contains { $0.round <= leading!.round }
    leading!.reads.append(.init(id: request, round: leading!.round + 1, index: commit))
    if !isUnderWay { heartbeat() }
  }

  /// Whether this leader has a lease, so that no other node can lead now: a quorum answered a
  /// recent heartbeat, and its voters grant no votes until their election timeout (Ongaro's
  /// dissertation, section 6.4.1).
  public var hasLease: Bool { now < leaseEnd }

  private var leaseEnd: Tick {
    guard configuration.readsUseLease, leading?.hasForfeitedLease == false,
      let start = leading?.leaseStart
    else { return 0 }
    return start + configuration.leaseTicks
  }

  /// The time before which a read gets the commit index without a message.
  var readableUntil: Tick { !isWitness && commit >= leading?.firstIndex ?? .max ? leaseEnd : 0 }

  /// Updates the last round that a quorum answered, and answers the reads that waited for it.
  mutating func advanceRounds() {
    let round = membership.quorumValue { node in
      node == id ? leading!.round : leading!.progress[node]?.round ?? 0
    }
    assert(round <= leading!.round, "a quorum answered heartbeat \(round) of \(leading!.round)")
    guard round > leading!.quorumRound else { return }
    leading!.quorumRound = round
    if let sent = leading!.sentAt.last(where: { $0.round <= round }) {
      leading!.leaseStart = sent.tick
    }
    leading!.sentAt.removeAll { $0.round <= round }
    let ready = leading!.reads.filter { $0.round <= round }
    leading!.reads.removeAll { $0.round <= round }
    for read in ready { actions.append(.readable(id: read.id, index: read.index)) }
    if !leading!.reads.isEmpty && leading!.reads.allSatisfy({ $0.round > leading!.round }) {
      heartbeat()
    }
  }

  // MARK: leadership transfer

  mutating func transfer(to target: NodeID?) {
    guard role == .leader, leading!.transfer == nil else { return }
    let candidates = membership.voters.filter { $0.role == .data && $0.id != id }.map(\.id)
    let best = candidates.max { left, right in
      leading!.progress[left]!.match < leading!.progress[right]!.match
    }
    guard let chosen = target ?? best, candidates.contains(chosen) else { return }
    leading!.transfer = .init(target: chosen, deadline: now + configuration.electionTicks)
    continueTransfer()
  }

  /// Asks the transfer target to start an election once it has the whole log. A witness chooses a
  /// target by itself.
  mutating func continueTransfer() {
    if isWitness && leading!.transfer == nil {
      let ready = membership.everyone.filter {
        $0.role == .data && leading!.progress[$0.id]?.match == log.lastIndex
      }
      // Choose the node that answered last: others with the whole log may have crashed.
      let best = ready.max { left, right in
        leading!.progress[left.id]!.lastHeard < leading!.progress[right.id]!.lastHeard
      }
      if let best {
        leading!.transfer = .init(target: best.id, deadline: now + configuration.electionTicks)
      }
    }
    guard let transfer = leading!.transfer, !transfer.isRequested,
      leading!.progress[transfer.target]?.match == log.lastIndex
    else { return }
    leading!.transfer!.isRequested = true
    leading!.hasForfeitedLease = true
    send(.timeoutNow, to: transfer.target)
  }
}
