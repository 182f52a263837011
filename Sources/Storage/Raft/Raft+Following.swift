extension Raft {
  mutating func receive(_ append: Message.Append, from node: NodeID) {
    // Terms never decrease along a log and never exceed the leader's. Ignore invalid messages.
    var term = append.previous.term
    for entry in append.entries {
      guard entry.term >= term, entry.term <= hardState.term else { return }
      term = entry.term
    }
    // Entries before the base are committed and therefore match.
    let known = log.base.position.index
    let skipped =
      append.previous.index < known
      ? Int(min(known - append.previous.index, UInt64(append.entries.count))) : 0
    let previousIndex = append.previous.index + UInt64(skipped)
    if previousIndex < known {
      sendWhenDurable(.appended(.matched(known)), to: node)
      return
    }
    if skipped == 0 && log.term(at: previousIndex) != append.previous.term {
      refuse(append, from: node)
      return
    }
    var entries = append.entries.dropFirst(skipped)
    // No valid log has a lower term after the base.
    if skipped > 0, let next = entries.first, next.term < log.base.position.term { return }
    var next = previousIndex + 1
    let end = previousIndex + UInt64(entries.count)
    while let entry = entries.first, log.term(at: next) == entry.term {
      entries = entries.dropFirst()
      next += 1
    }
    if !entries.isEmpty {
      if next <= log.lastIndex {
        guard next > commit else {
          halt(
            "the leader \(node) of term \(hardState.term) contradicts entry \(next), which was "
              + "committed"
          )
          return
        }
        truncate(from: next)
      }
      self.append(Array(entries))
    }
    matchedIndex = max(matchedIndex, end)
    commit = max(commit, min(append.commit, matchedIndex))
    refreshMembership()
    sendWhenDurable(.appended(.matched(end)), to: node)
  }

  private mutating func truncate(from index: Index) {
    guard index <= log.lastIndex else { return }
    log.truncate(from: index)
    firstNewIndex = min(firstNewIndex ?? .max, index)
    refreshMembership()
  }

  /// Refuses an append with a hint: the last entry that is not after `previous` in index or term.
  private mutating func refuse(_ append: Message.Append, from node: NodeID) {
    var index = min(append.previous.index, log.lastIndex)
    while index > log.base.position.index, log.term(at: index)! > append.previous.term {
      index -= 1
    }
    let hint = Position(term: log.term(at: index)!, index: index)
    sendWhenDurable(
      .appended(.mismatched(previous: append.previous.index, hint: hint)), to: node)
  }

  mutating func receive(_ heartbeat: Message.Heartbeat, from node: NodeID) {
    let own = max(heartbeat.matched, heartbeat.acknowledged[id] ?? 0)
    guard own <= log.lastIndex else {
      lostEntriesThrough = own
      halt(
        "this voter acknowledged entries up to \(own), its log ends at \(log.lastIndex): its "
          + "disk is an older copy"
      )
      return
    }
    // The leader's table includes what its voters knew, so it replaces this one.
    if !heartbeat.acknowledged.isEmpty {
      acknowledged = heartbeat.acknowledged.filter { membership.voter($0.key) != nil }
    }
    matchedIndex = max(matchedIndex, heartbeat.matched)
    commit = max(commit, min(heartbeat.commit, matchedIndex))
    retained = max(retained, heartbeat.retained)
    refreshMembership()
    // If the remaining nodes are a quorum, they may have elected another leader by then.
    let isBacked = membership.isQuorum { $0 == id || $0 == node }
    let stamp = freshness.heard(heartbeat, isBacked: isBacked, at: now)
    let answer = Message.Body.heartbeatAnswer(
      .init(round: heartbeat.round, isFull: isWitness && isLogFull, stamp: stamp))
    // The answer only confirms the term. It does not wait for log writes on a slow disk.
    if hasNewHardState || durability.hardStateNumber > durability.doneNumber {
      sendWhenDurable(answer, to: node)
    } else {
      send(answer, to: node)
    }
  }

  /// Installs a snapshot on a witness, which needs only the start of the log.
  mutating func receive(_ base: LogBase, from node: NodeID) {
    guard isWitness, base.position.term <= hardState.term else { return }
    if base.position.index > commit { reset(to: base) }
    sendWhenDurable(.appended(.matched(base.position.index)), to: node)
  }

  /// Accepts a snapshot from any voter: snapshots contain only committed entries.
  mutating func install(_ base: LogBase, from node: NodeID) {
    guard base.position.index > commit, base.position.term <= hardState.term, listens(to: node),
      role != .leader, !isWitness
    else {
      actions.append(.discardSnapshot)
      return
    }
    actions.append(.installSnapshot(base))
    reset(to: base)
    if let leader {
      sendWhenDurable(.appended(.matched(base.position.index)), to: leader)
    }
  }

  private mutating func reset(to base: LogBase) {
    if log.term(at: base.position.index) == base.position.term {
      // Keep the entries after the base: they match it and may have been acknowledged.
      log.compact(through: base.position.index)
    } else {
      log.reset(to: base)
    }
    newBase = log.base
    commit = base.position.index
    applied = base.position.index
    checkpoint = base.position.index
    matchedIndex = max(matchedIndex, base.position.index)
    refreshMembership()
  }
}

/// Tracks the age of a follower's state by its own clock. The follower numbers its heartbeat
/// answers. A heartbeat that repeats such a number was sent after that answer.
struct Freshness: Sendable {
  /// The stamp of the last answer. Each process starts at another value, so it ignores answers of
  /// earlier processes.
  private(set) var stamp: UInt64
  private var answers: [(stamp: UInt64, tick: Tick)] = []
  /// A time, and the highest index that can have been committed then. That stays true under later
  /// leaders.
  private(set) var point: (tick: Tick, commit: Index)?

  init(stamp: UInt64) { self.stamp = stamp }

  /// Processes a heartbeat and returns the stamp of the answer.
  mutating func heard(_ heartbeat: Message.Heartbeat, isBacked: Bool, at now: Tick) -> UInt64 {
    if isBacked, let answer = answers.last(where: { $0.stamp == heartbeat.answered }),
      answer.tick >= point?.tick ?? 0
    {
      point = (answer.tick, heartbeat.commit)
    }
    stamp &+= 1
    answers.append((stamp, now))
    // Enough for all answers that can be in flight on the slowest link.
    if answers.count > 512 { answers.removeFirst(256) }
    return stamp
  }

  /// Forgets the answers so far, because a new leader cannot repeat answers to an earlier one.
  mutating func reset() { answers = [] }
}

extension Raft {
  /// Returns how up to date this follower can be: once it has applied the log up to `index`, its
  /// state has everything that was committed `ticks` before `now`. Returns nil if that is unknown.
  /// `ticks` grows while there is no leader.
  public func staleness(at now: Tick) -> (ticks: Tick, index: Index)? {
    guard let point = freshness.point, now >= point.tick else { return nil }
    return (now - point.tick, point.commit)
  }

  /// The unique number (``Message/HeartbeatAnswer/stamp``) that this follower has put into its last
  /// answer to a heartbeat. Only tests and the simulator read it.
  package var lastStamp: UInt64 { freshness.stamp }
}
