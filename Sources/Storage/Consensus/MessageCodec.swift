import Messages
import Raft

/// Converts consensus messages to and from their wire format (`Protos/raft.proto`).
enum MessageCodec {
  static func encode(_ message: Message) -> RaftMessage {
    RaftMessage(term: message.term, body: encode(message.body))
  }

  private static func encode(_ body: Message.Body) -> RaftMessage.Body {
    switch body {
    case .requestVote(let request):
      .requestVote(
        RaftRequestVote(
          lastTerm: request.last.term, lastIndex: request.last.index, preVote: request.isPreVote,
          transfer: request.isTransfer, acknowledged: request.acknowledged))
    case .vote(let vote):
      .vote(
        RaftVote(
          preVote: vote.isPreVote, granted: vote.isGranted,
          acknowledged: encode(vote.acknowledged)))
    case .append(let append):
      .append(
        RaftAppend(
          previousTerm: append.previous.term, previousIndex: append.previous.index,
          entries: EntryCodec.encode(append.entries), commit: append.commit))
    case .appended(.matched(let index)):
      .appended(RaftAppended(matches: true, matched: index))
    case .appended(.mismatched(let previous, let hint)):
      .appended(RaftAppended(previous: previous, hintTerm: hint.term, hintIndex: hint.index))
    case .heartbeat(let heartbeat):
      .heartbeat(
        RaftHeartbeat(
          commit: heartbeat.commit, matched: heartbeat.matched, round: heartbeat.round,
          answered: heartbeat.answered, retained: heartbeat.retained,
          acknowledged: encode(heartbeat.acknowledged)))
    case .heartbeatAnswer(let answer):
      .heartbeatAnswer(
        RaftHeartbeatAnswer(round: answer.round, full: answer.isFull, stamp: answer.stamp))
    case .installBase(let base): .installBase(encode(base))
    case .timeoutNow: .timeoutNow(Empty())
    }
  }

  /// The upper limit of received terms and indices. The write-ahead log can read back all values
  /// below it, and sums cannot overflow.
  private static let limit = RaftConfiguration.termLimit
  private static let maximumVoters = 64

  /// Returns nil for an invalid message.
  static func decode(_ wire: RaftMessage, from: NodeID, to: NodeID) -> Message? {
    guard wire.term < limit else { return nil }
    return wire.body.flatMap(decode).map {
      Message(from: from, to: to, term: wire.term, body: $0)
    }
  }

  private static func position(_ term: UInt64, _ index: UInt64) -> Position? {
    term < limit && index < limit ? Position(term: term, index: index) : nil
  }

  private static func decode(_ body: RaftMessage.Body) -> Message.Body? {
    switch body {
    case .requestVote(let request):
      guard request.acknowledged < limit else { return nil }
      return position(request.lastTerm, request.lastIndex).map {
        .requestVote(
          .init(
            last: $0, isPreVote: request.preVote, isTransfer: request.transfer,
            acknowledged: request.acknowledged))
      }
    case .vote(let vote):
      return decode(vote.acknowledged).map {
        .vote(.init(isPreVote: vote.preVote, isGranted: vote.granted, acknowledged: $0))
      }
    case .append(let append):
      guard let entries = try? EntryCodec.decode(append.entries),
        let previous = position(append.previousTerm, append.previousIndex)
      else { return nil }
      return .append(.init(previous: previous, entries: entries, commit: append.commit))
    case .appended(let appended):
      if appended.matches { return .appended(.matched(appended.matched)) }
      return position(appended.hintTerm, appended.hintIndex).map {
        .appended(.mismatched(previous: appended.previous, hint: $0))
      }
    case .heartbeat(let heartbeat):
      guard heartbeat.matched < limit, let acknowledged = decode(heartbeat.acknowledged) else {
        return nil
      }
      return .heartbeat(
        .init(
          commit: heartbeat.commit, matched: heartbeat.matched, round: heartbeat.round,
          answered: heartbeat.answered, retained: heartbeat.retained,
          acknowledged: acknowledged))
    case .heartbeatAnswer(let answer):
      return .heartbeatAnswer(.init(round: answer.round, isFull: answer.full, stamp: answer.stamp))
    case .installBase(let base): return decode(base).map { .installBase($0) }
    case .timeoutNow: return .timeoutNow
    }
  }

  private static func encode(_ acknowledged: [NodeID: Index]) -> [RaftAcknowledged] {
    acknowledged.sorted { $0.key < $1.key }.map { node, index in
      RaftAcknowledged(node: node.name, index: index)
    }
  }

  private static func decode(_ wire: [RaftAcknowledged]) -> [NodeID: Index]? {
    guard wire.count <= maximumVoters, wire.allSatisfy({ $0.index < limit }) else { return nil }
    return Dictionary(wire.map { (NodeID($0.node), $0.index) }, uniquingKeysWith: max)
  }

  static func encode(_ base: LogBase) -> RaftBase {
    RaftBase(
      term: base.position.term, index: base.position.index,
      membership: MembershipCodec.encode(base.membership))
  }

  static func decode(_ wire: RaftBase) -> LogBase? {
    guard let membership = try? MembershipCodec.decode(wire.membership),
      let position = position(wire.term, wire.index)
    else { return nil }
    return LogBase(position: position, membership: membership)
  }
}
