@testable import Raft

/// One node with a disk that completes each write at once. Records the messages that it sends.
struct SingleNode {
  static let trio = [
    Voter(id: "a", role: .data), Voter(id: "b", role: .data), Voter(id: "w", role: .witness),
  ]

  var raft: Raft
  /// Late enough after the start that the node may vote.
  var now: Tick = 1000
  private(set) var sent: [Message] = []
  private(set) var actions: [Action] = []
  private(set) var hardState: HardState

  /// - Parameters:
  ///   - terms: the terms of the log entries behind the base.
  ///   - base: the position of the last compacted entry.
  init(
    _ id: NodeID, terms: [Term] = [], base: Position = .zero, term: Term? = nil,
    vote: NodeID? = nil,
    voters: [Voter] = SingleNode.trio, configuration: RaftConfiguration = RaftConfiguration()
  ) {
    hardState = HardState(term: term ?? terms.last ?? 0, vote: vote)
    raft = Raft(
      id: id, configuration: configuration, hardState: hardState,
      base: LogBase(position: base, membership: Membership(voters)),
      entries: Self.entries(terms), applied: base.index, now: 0)
  }

  static func entries(_ terms: [Term]) -> [Entry] {
    terms.map { Entry(term: $0, payload: .command(Array("\($0)".utf8))) }
  }

  var terms: [Term] {
    raft.lastPosition.index < raft.firstIndex
      ? [] : (raft.firstIndex...raft.lastPosition.index).map { raft.term(at: $0)! }
  }

  /// Returns the messages that the node sends in response.
  @discardableResult
  mutating func step(_ event: Event) -> [Message] {
    var events = [event]
    actions = []
    sent = []
    while !events.isEmpty {
      for action in raft.step(events.removeFirst(), at: now) {
        actions.append(action)
        if case .send(let message) = action { sent.append(message) }
        if case .persist(let persist) = action {
          hardState = persist.hardState ?? hardState
          events.append(.persisted(number: persist.number))
        }
      }
    }
    return sent
  }

  @discardableResult
  mutating func receive(_ body: Message.Body, from: NodeID, term: Term) -> [Message] {
    step(.received(Message(from: from, to: raft.id, term: term, body: body)))
  }

  @discardableResult
  mutating func append(
    from: NodeID = "a", term: Term, behind previous: Position = .zero, _ terms: [Term] = [],
    commit: Index = 0
  ) -> [Message] {
    receive(
      .append(.init(previous: previous, entries: Self.entries(terms), commit: commit)),
      from: from, term: term)
  }

  @discardableResult
  mutating func heartbeat(
    from: NodeID = "a", term: Term, commit: Index = 0, matched: Index = 0, round: UInt64 = 1,
    answered: UInt64 = 0
  ) -> [Message] {
    receive(
      .heartbeat(
        .init(commit: commit, matched: matched, round: round, answered: answered, retained: 0)),
      from: from, term: term)
  }

  /// Returns whether the node grants its vote, or nil if it does not answer.
  mutating func vote(
    for candidate: NodeID, term: Term, last: Position, isPreVote: Bool = false,
    isTransfer: Bool = false
  ) -> Bool? {
    let answer = receive(
      .requestVote(.init(last: last, isPreVote: isPreVote, isTransfer: isTransfer)),
      from: candidate, term: term)
    guard case .vote(let vote) = answer.first?.body else { return nil }
    return vote.isGranted
  }

  /// Makes the node the leader with the vote of `voter`. Returns what it then sends.
  @discardableResult
  mutating func lead(by voter: NodeID = "b") -> [Message] {
    now += 300
    step(.tick)
    receive(
      .vote(.init(isPreVote: true, isGranted: true)), from: voter, term: raft.hardState.term + 1)
    return receive(
      .vote(.init(isPreVote: false, isGranted: true)), from: voter, term: raft.hardState.term)
  }
}

extension [Message] {
  var appends: [Message.Append] {
    compactMap { if case .append(let append) = $0.body { append } else { nil } }
  }
  var answers: [Message.Appended] {
    compactMap { if case .appended(let answer) = $0.body { answer } else { nil } }
  }
  func to(_ id: NodeID) -> [Message] { filter { $0.to == id } }
}
