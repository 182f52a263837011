import Consensus
import Raft

/// A bug that the simulation of the consensus can inject, to test that its checks find it.
/// Bugs that inputs and outputs cannot imitate are patches, in `cluster/lab/sim/planted.py`.
public enum SimulationMutant: String, CaseIterable, Sendable {
  // Bugs from the literature and from our models.
  case witnessForgetsLog
  case forgetsVote
  case forgetsTerm
  case acknowledgesWithoutRecording
  case votesWithoutLogCheck
  case comparesTermOnly
  case comparesIndexOnly
  case dataNodeLosesTail
  // Bugs for checks that none of the others triggers.
  case answersReadsWithoutQuorum
  case trustsHeartbeats
  case appendsAnywhere
  case appliesDifferently
  case witnessKeepsLeading
  case journalMissesCorruption
  case resetsLogBeforeState

  /// The checks that can find this injected bug. At least one of them must find it in some seed.
  public var seenBy: Set<Simulation.Violation.Kind> {
    switch self {
    case .forgetsVote: [.twoLeaders]
    case .forgetsTerm: [.twoLeaders, .lostCommit]
    case .acknowledgesWithoutRecording, .dataNodeLosesTail: [.halt]
    case .witnessForgetsLog, .votesWithoutLogCheck, .comparesTermOnly, .comparesIndexOnly:
      [.lostCommit]
    case .answersReadsWithoutQuorum: [.history]
    case .trustsHeartbeats: [.staleness]
    case .appendsAnywhere: [.logMatching]
    case .appliesDifferently: [.state]
    case .witnessKeepsLeading: [.recovery]
    case .journalMissesCorruption, .resetsLogBeforeState: [.start]
    }
  }

  /// Removes from the stored state of a restarting node what this bug loses.
  func forget(_ stored: inout StoredLog, role: Voter.Role) {
    switch self {
    case .witnessForgetsLog where role == .witness: stored.entries = []
    case .forgetsVote: stored.hardState.vote = nil
    case .dataNodeLosesTail where role == .data:
      stored.entries.removeLast(min(2, stored.entries.count))
    default: break
    }
  }

  /// Changes a write to the write-ahead log as this bug would.
  func change(_ persist: inout Persist, at node: SimulatedNode) {
    switch self {
    case .acknowledgesWithoutRecording where node.role == .witness:
      // Only the term and the vote are written.
      persist = Persist(number: persist.number, hardState: persist.hardState)
    case .forgetsTerm:
      // The term is only known from the entries.
      let term = persist.entries.last?.term ?? persist.reset?.position.term ?? 0
      node.termOfEntries = max(node.termOfEntries, term)
      persist.hardState = HardState(term: node.termOfEntries)
    default: break
    }
  }

  /// Changes a message before the receiver processes it, so that the receiver acts as if it had
  /// this bug.
  func change(_ message: inout Message, for receiver: Raft) {
    switch message.body {
    case .requestVote(var request):
      switch self {
      case .votesWithoutLogCheck: request.last = Position(term: .max, index: .max)
      case .comparesTermOnly: request.last.index = .max
      case .comparesIndexOnly:
        request.last.term = max(request.last.term, receiver.lastPosition.term)
      default: return
      }
      message.body = .requestVote(request)
    case .heartbeat(var heartbeat) where self == .trustsHeartbeats:
      heartbeat.answered = receiver.lastStamp
      message.body = .heartbeat(heartbeat)
    case .append(var append) where self == .appendsAnywhere:
      append.previous.term = receiver.term(at: append.previous.index) ?? append.previous.term
      message.body = .append(append)
    default: break
    }
  }

  func drops(_ message: Message) -> Bool {
    if self == .witnessKeepsLeading, case .timeoutNow = message.body {
      return message.from.name.first == "w" || message.from.name.first == "v"
    }
    return false
  }
}
