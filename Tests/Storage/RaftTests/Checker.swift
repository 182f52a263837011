@testable import Raft

/// Checks the safety properties of Raft (figure 3 of the paper) after every action.
final class Checker {
  private(set) var violations: [String] = []
  /// The highest index that any node knew to be committed.
  private(set) var committed: Index = 0
  private(set) var elections = 0
  private(set) var readsAnswered = 0
  private(set) var stalenessChecks = 0
  var now: Tick = 0
  private var commits: [(tick: Tick, index: Index)] = []
  private var chosen: [Index: Entry] = [:]
  private var leaders: [Term: NodeID] = [:]
  private struct Ballot: Hashable {
    let node: NodeID
    let term: Term
  }
  private var votes: [Ballot: NodeID] = [:]
  /// Every entry that was ever in a log, with the term of the entry before it.
  private var seen: [Position: (entry: Entry, previous: Term)] = [:]
  /// For each read, the commit index when it was requested.
  private var floors: [UInt64: Index] = [:]

  func requested(_ read: UInt64) { floors[read] = committed }

  private func report(_ text: String) { violations.append(text) }

  /// A follower never claims that its state is newer than it is.
  func checkStaleness(of id: NodeID, in cluster: TestCluster) {
    let clock = cluster.clock(of: id)
    guard let staleness = cluster.raft(id).staleness(at: clock) else { return }
    stalenessChecks += 1
    let then = (clock - staleness.ticks) * 100 / UInt64(100 + cluster.nodes[id]!.skewPercent)
    let index = commits.last { $0.tick < then }?.index ?? 0
    if index > staleness.index {
      report(
        "\(id) claims to be current as of \(then) with \(staleness.index), but \(index) had "
          + "committed"
      )
    }
  }

  func check(_ id: NodeID, _ action: Action, _ node: Node) {
    switch action {
    case .send(let message): sent(message, by: node)
    case .persist(let persist): checkPersist(persist, by: node.raft!)
    case .apply(let first, let entries): applied(entries, from: first, by: id, node)
    case .leadership(let leadership) where leadership.role == .leader:
      elected(id, leadership.term, node.raft!)
    case .readable(let read, let index):
      readsAnswered += 1
      if index < floors[read]! {
        report("\(id) answers read \(read) at \(index), \(floors[read]!) had committed")
      }
    case .installSnapshot(let base):
      if base != node.arrived?.base {
        report("\(id) installs \(base), but received \(node.arrived!.base)")
      }
      if let entry = chosen[base.position.index], entry.term != base.position.term {
        report("\(id) installs \(base.position), but term \(entry.term) was committed there")
      }
    case .halt(let reason): report("\(id) halts: \(reason)")
    default: break
    }
    checkCommit(of: id, node.raft!)
  }

  /// What a node says about its disk is true.
  private func sent(_ message: Message, by node: Node) {
    switch message.body {
    case .vote(let vote) where vote.isGranted && !vote.isPreVote:
      let expected = HardState(term: message.term, vote: message.to)
      if node.disk.hardState != expected {
        report("\(message.from) sends \(expected), but its disk has \(node.disk.hardState)")
      }
      cast(message.to, by: message.from, message.term)
    case .requestVote(let request) where !request.isPreVote:
      cast(message.from, by: message.from, message.term)
    case .appended(.matched(let index)):
      if node.disk.lastIndex < index || node.disk.hardState.term < message.term {
        report("\(message.from) acknowledges \(index), but its disk ends at \(node.disk.lastIndex)")
      }
    default: break
    }
  }

  private func cast(_ candidate: NodeID, by id: NodeID, _ term: Term) {
    let ballot = Ballot(node: id, term: term)
    if let other = votes[ballot], other != candidate {
      report("\(id) votes for \(candidate) and \(other) in term \(term)")
    }
    votes[ballot] = candidate
  }

  /// Log matching: entries with the same term and index are equal and have the same predecessor.
  private func checkPersist(_ persist: Persist, by raft: Raft) {
    guard !persist.entries.isEmpty, var previous = raft.term(at: persist.first - 1) else { return }
    for (offset, entry) in persist.entries.enumerated() {
      let position = Position(term: entry.term, index: persist.first + UInt64(offset))
      if let known = seen[position], known != (entry, previous) {
        report(
          "\(raft.id) has \(entry) after term \(previous) at \(position), others have \(known)")
      }
      seen[position] = (entry, previous)
      previous = entry.term
    }
  }

  private func applied(_ entries: [Entry], from first: Index, by id: NodeID, _ node: Node) {
    let expected = node.state.base.position.index + 1
    if !node.isWitness, first != expected {
      report("\(id) applies \(first) instead of \(expected)")
    }
    for (offset, entry) in entries.enumerated() { choose(entry, at: first + UInt64(offset), id) }
  }

  private func choose(_ entry: Entry, at index: Index, _ id: NodeID) {
    if let known = chosen[index], known != entry {
      report("\(id) commits \(entry) at \(index), but \(known) was committed there")
    }
    chosen[index] = entry
    if index > committed {
      committed = index
      commits.append((now, index))
    }
  }

  /// State machine safety.
  private func checkCommit(of id: NodeID, _ raft: Raft) {
    var index = raft.commit
    while let entry = raft.entry(at: index) {
      if chosen[index] == entry { break }
      choose(entry, at: index, id)
      index -= 1
    }
  }

  /// Election safety, leader completeness.
  private func elected(_ id: NodeID, _ term: Term, _ raft: Raft) {
    elections += 1
    if let other = leaders[term], other != id { report("\(id) and \(other) lead in term \(term)") }
    leaders[term] = id
    for index in raft.firstIndex...max(raft.firstIndex, committed) {
      if let entry = chosen[index], raft.entry(at: index) != entry {
        report("\(id) leads in term \(term) without entry \(entry) at \(index)")
      }
    }
  }
}
