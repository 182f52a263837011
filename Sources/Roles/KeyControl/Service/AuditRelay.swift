import Audit
import Base
import Messages
import RPC

/// Seals the daemons' audit entries, and holds them until the leading master has answered
/// (docs/formats/kept-audit.md). It keeps one piece of each daemon, and only in memory: a daemon
/// that gets no answer asks again.
final class AuditRelay: Sendable {
  private enum Slot {
    /// A piece or a question for the leader, and its place in the queue.
    case waiting(AuditPiece, turn: UInt64)
    case answered(AuditEnd)
  }

  private struct State {
    /// The slot of each daemon, by its URI.
    var slots: [String: Slot] = [:]
    var turns: UInt64 = 0

    mutating func enqueue(_ piece: AuditPiece, of node: String) {
      turns += 1
      slots[node] = .waiting(piece, turn: turns)
    }
  }

  /// The most bytes of pieces in a reply. They must fit one command of the masters' log.
  private static let replyBytes = 400 << 10

  private let store: KeyStore
  private let state = Locked(State())

  init(_ store: KeyStore) { self.store = store }

  func relay(_ request: RelayAuditRequest, from caller: Identity) async throws -> RelayAuditReply {
    let contents = store.contents
    if request.collects {
      guard contents.mayLead(caller) else { return RelayAuditReply() }
      return RelayAuditReply(
        pieces: collect(after: request.answers), rootSerial: contents.state.keysSerial)
    }
    let node = caller.uri
    guard request.after != nil else { return RelayAuditReply(end: answer(to: node)) }
    let piece = try await compute(sizeBytes: request.records.count) {
      guard let span = AuditSpan(of: request, from: node) else {
        throw RPCError(.invalidArgument, "the records are no unbroken chain of at most 256 KiB")
      }
      guard let piece = contents.seal(request.records, as: span) else {
        throw RPCError(.noKey, "the key store has no audit key yet")
      }
      return piece
    }
    state.withLock { $0.enqueue(piece, of: node) }
    return RelayAuditReply()
  }

  /// Takes the leader's answer to a daemon. If none is on its way, this asks for one.
  private func answer(to node: String) -> AuditEnd? {
    state.withLock { state in
      switch state.slots[node] {
      case .answered(let end):
        state.slots[node] = nil
        return end
      case .waiting: return nil
      case nil:
        state.enqueue(AuditPiece(span: AuditSpan(node: node).encoded()), of: node)
        return nil
      }
    }
  }

  /// Stores the leader's answers, and returns what has waited longest.
  private func collect(after answers: [AuditSpan]) -> [AuditPiece] {
    state.withLock { state in
      for answer in answers where state.slots[answer.node] != nil {
        state.slots[answer.node] = .answered(answer.end ?? AuditEnd())
      }
      let waiting = state.slots.values.compactMap { slot -> (piece: AuditPiece, turn: UInt64)? in
        if case .waiting(let piece, let turn) = slot { (piece, turn) } else { nil }
      }
      var pieces: [AuditPiece] = []
      var bytes = 0
      for (piece, _) in waiting.sorted(by: { $0.turn < $1.turn })
      where bytes + piece.encodedByteCount <= Self.replyBytes {
        pieces.append(piece)
        bytes += piece.encodedByteCount
      }
      return pieces
    }
  }
}
