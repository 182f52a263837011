extension Raft {
  mutating func tick() {
    guard role != .leader else {
      leaderTick()
      return
    }
    guard now >= electionDeadline else {
      // A voter may still have heard the last leader when it was asked first, so ask again.
      if role == .preCandidate && now >= nextPreVote { askForPreVotes() }
      return
    }
    postponeElection()
    // The leader is silent. Forget it even if this node does not start an election.
    if role == .follower { leader = nil }
    // Until its removal commits, a node may be the only one that can lead (dissertation, section
    // 4.2.2).
    let isLeaving = membership.removed.last == id && commit < log.latestMembership.index
    guard membership.voter(id) != nil || isLeaving else { return }
    // A witness helps only if a data node is behind and cannot win.
    guard !isWitness || hasRefusedStaleCandidate, !hasLostEntries else { return }
    start(.pre)
  }

  mutating func postponeElection() {
    electionDeadline =
      now + configuration.electionTicks + randomTicks(below: configuration.electionSpreadTicks + 1)
  }

  enum CampaignKind { case pre, real, transfer }

  mutating func start(_ kind: CampaignKind) {
    campaign = kind
    votes = [:]
    campaignNumber = nil
    leader = nil
    leading = nil
    postponeElection()
    if kind == .pre {
      askForPreVotes()
      count(vote: true, from: id)
    } else {
      enter(HardState(term: hardState.term + 1, vote: id))
      for node in others {
        sendWhenDurable(
          .requestVote(
            .init(
              last: log.last, isPreVote: false, isTransfer: kind == .transfer,
              acknowledged: acknowledged[node] ?? 0)), to: node)
      }
      // The node counts its own vote once it is durable.
    }
  }

  private mutating func askForPreVotes() {
    nextPreVote = now + configuration.heartbeatTicks
    for node in others where votes[node] != true {
      actions.append(
        .send(
          Message(
            from: id, to: node, term: hardState.term + 1,
            body: .requestVote(
              .init(last: log.last, isPreVote: true, acknowledged: acknowledged[node] ?? 0)))))
    }
  }

  /// Starts a term.
  private mutating func enter(_ state: HardState) {
    hardState = state
    hasNewHardState = true
    matchedIndex = 0
    freshness.reset()
  }

  var others: [NodeID] { membership.everyone.map(\.id).filter { $0 != id } }

  mutating func count(vote: Bool, from node: NodeID) {
    if votes[node] == nil { votes[node] = vote }
    if membership.isQuorum({ votes[$0] == true }) {
      if role == .preCandidate { start(.real) } else { becomeLeader() }
    } else if membership.isQuorum({ votes[$0] == false }) {
      becomeFollower(of: nil)
    }
  }

  /// Becomes a follower, in this term or a later one.
  mutating func becomeFollower(of leader: NodeID?, term: Term? = nil) {
    if let term, term > hardState.term { enter(HardState(term: term)) }
    if role != .follower || self.leader != leader { postponeElection() }
    campaign = nil
    self.leader = leader
    let reads = leading?.reads ?? []
    leading = nil
    for read in reads { actions.append(.refused(id: read.id, .notLeader(leadership))) }
  }

  // MARK: messages

  mutating func receive(_ message: Message) {
    precondition(message.to == id, "\(id) was given a message to \(message.to)")
    guard listens(to: message.from), isPlausible(message.term) else { return }
    if case .requestVote(let request) = message.body {
      vote(on: request, by: message.from, term: message.term)
      return
    }
    if case .vote(let vote) = message.body {
      voted(vote, by: message.from, term: message.term)
      return
    }
    if message.term < hardState.term {
      // The sender still believes that it leads. The answer tells it the newer term.
      switch message.body {
      case .append, .heartbeat, .installBase, .timeoutNow:
        sendWhenDurable(.heartbeatAnswer(.init(round: 0, stamp: 0)), to: message.from)
      default: break
      }
      return
    }
    switch message.body {
    case .append, .heartbeat, .installBase:
      guard role != .leader || message.term > hardState.term else {
        halt("\(message.from) and this node both lead in term \(message.term)")
        return
      }
      if message.term > hardState.term || leader != message.from || role != .follower {
        becomeFollower(of: message.from, term: message.term)
      }
      lastHeard = now
      hasRefusedStaleCandidate = false
      postponeElection()
    default:
      if message.term > hardState.term { becomeFollower(of: nil, term: message.term) }
    }
    switch message.body {
    case .append(let append): receive(append, from: message.from)
    case .heartbeat(let heartbeat): receive(heartbeat, from: message.from)
    case .installBase(let base): receive(base, from: message.from)
    case .appended(let answer): appended(answer, by: message.from)
    case .heartbeatAnswer(let answer): answered(answer, by: message.from)
    case .timeoutNow: timeoutNow(from: message.from)
    case .requestVote, .vote: break
    }
  }

  /// Whether this node processes messages from `node`. It does if `node` is a voter, or if `node`
  /// was never removed and ``RaftConfiguration/addresses`` lists it or is nil.
  public func listens(to node: NodeID) -> Bool {
    membership.admits(node, configured: configuration.addresses)
  }

  private func isPlausible(_ term: Term) -> Bool {
    // A new node learns the current term from the others.
    if hardState.term == 0 && log.lastIndex == 0 { return true }
    return term <= hardState.term
      || term - hardState.term <= RaftConfiguration.maximumTermStep
  }

  private mutating func timeoutNow(from node: NodeID) {
    guard role == .follower, leader == node, membership.voter(id)?.role == .data,
      !hasLostEntries
    else { return }
    start(.transfer)
  }

  /// Whether this node still supports a leader and ignores candidates.
  private var supportsLeader: Bool {
    if role == .leader { return true }
    if now < noVotesUntil { return true }
    return lastHeard.map { now < $0 + configuration.electionTicks } ?? false
  }

  private mutating func vote(on request: Message.RequestVote, by node: NodeID, term: Term) {
    // A candidate cannot even raise the term while there is a leader (dissertation, section 4.2.3).
    if supportsLeader && !request.isTransfer { return }
    guard request.acknowledged <= log.lastIndex else {
      // The candidate may lack the same entries. With this vote they could be lost.
      lostEntriesThrough = request.acknowledged
      return
    }
    // The candidate has lost entries, though its log may still be longer than this one.
    guard acknowledged[node] ?? 0 <= request.last.index else { return }
    if !request.isPreVote && term > hardState.term { becomeFollower(of: nil, term: term) }
    let isUpToDate = request.last >= log.last
    let canVote =
      request.isPreVote
      ? term > hardState.term
      : term == hardState.term && (hardState.vote == node || hardState.vote == nil)
        && leader == nil
    if !isUpToDate && term >= hardState.term && isWitness
      && membership.voter(node)?.role == .data && !hasRefusedStaleCandidate
    {
      hasRefusedStaleCandidate = true
      electionDeadline = now + randomTicks(below: configuration.heartbeatTicks)
    }
    if request.isPreVote {
      // A granted pre-vote has the requested term; a refusal has this node's term.
      let answer = Message(
        from: id, to: node, term: canVote && isUpToDate ? term : hardState.term,
        body: .vote(.init(isPreVote: true, isGranted: canVote && isUpToDate)))
      actions.append(.send(answer))
      return
    }
    if canVote && isUpToDate {
      if hardState.vote != node {
        hardState.vote = node
        hasNewHardState = true
      }
      postponeElection()
      sendWhenDurable(
        .vote(.init(isPreVote: false, isGranted: true, acknowledged: acknowledged)), to: node)
    } else {
      sendWhenDurable(.vote(.init(isPreVote: false, isGranted: false)), to: node)
    }
  }

  private mutating func voted(_ vote: Message.Vote, by node: NodeID, term: Term) {
    if vote.isPreVote && vote.isGranted {
      guard role == .preCandidate, term == hardState.term + 1 else { return }
    } else {
      if term > hardState.term {
        becomeFollower(of: nil, term: term)
        return
      }
      guard term == hardState.term, role == (vote.isPreVote ? .preCandidate : .candidate) else {
        return
      }
    }
    guard membership.voter(node) != nil else { return }
    // A winning candidate has all committed entries, so ignore values beyond its log. They come
    // from before the state was reset.
    for (voter, index) in vote.acknowledged
    where index <= log.lastIndex && membership.voter(voter) != nil {
      acknowledged[voter] = max(acknowledged[voter] ?? 0, index)
    }
    count(vote: vote.isGranted, from: node)
  }

  /// Reacts to the end of the process of `node`. If it led, the election needs no random part of
  /// the timeout.
  mutating func unreachable(_ node: NodeID) {
    if role == .leader {
      if let state = leading!.progress[node]?.state, state == .replicate {
        leading!.progress[node]!.probe(from: leading!.progress[node]!.match + 1)
      }
    } else if node == leader, let lastHeard {
      electionDeadline = min(electionDeadline, lastHeard + configuration.electionTicks)
    }
  }
}
