import Base
import Messages
import RPC

/// Sends the flushed entries of a journal on their way to the slaves (docs/formats/kept-audit.md).
///
/// It stores no cursor. The masters know where the daemon's audit ends on the slaves, so a restore
/// of either side needs no care.
public actor AuditSender {
  /// Makes one call to the key control entity. Returns nil if that keeps no audit yet.
  public typealias Relay = @Sendable (RelayAuditRequest) async throws -> RelayAuditReply?

  /// An end of the audit on the slaves, and the place of the next entry in the journal.
  private struct Cursor {
    var end: AuditEnd
    var next: JournalPosition
  }

  private enum State {
    /// Waits for the leader's answer. `expected` saves the search if the answer has its hash.
    case asking(expected: Cursor?)
    /// Waits for entries. Those before `seen` need not go yet.
    case ready(Cursor, seen: JournalPosition, since: Instant)
  }

  public static let interval = Duration.seconds(2)
  /// How often an idle daemon asks whether the slaves still have its audit.
  private static let askingInterval = Duration.seconds(600)
  /// The longest wait of a routine entry for one that must go at once.
  private static let routineDelay = Duration.days(1)
  /// How long the leader may be silent before that is this daemon's problem too.
  private static let patience = Duration.hours(1)

  private let log: AuditLog
  private let relay: Relay
  private var state = State.asking(expected: nil)
  private var answeredAt: Instant
  private var hasBacklog = false

  public init(_ log: AuditLog, relay: @escaping Relay) {
    self.log = log
    self.relay = relay
    answeredAt = log.clock.now
  }

  /// Asks for the end, or sends the next piece if one is due. Calls must not overlap.
  public func step() async throws -> Worker.Next {
    var problem = "no leading master answers"
    do { try await advance(isLast: false) } catch {
      problem = (error as? RPCError)?.message ?? "\(error)"
    }
    guard log.clock.now < answeredAt + Self.patience else {
      throw RPCError(.unavailable, "the slaves do not get this daemon's audit: \(problem)")
    }
    return hasBacklog && log.clock.now < answeredAt + Self.interval
      ? .after(.milliseconds(100)) : .idle
  }

  /// Leaves the last entries at the key control entity, before the daemon stops. Waits at most
  /// `patience` for the answer to an earlier piece, and not for that to this one.
  public func finish(patience: Duration) async {
    let deadline = Instant.now + patience
    while (try? await advance(isLast: true)) == false, .now < deadline {
      do { try await Runtime.clock.sleep(for: .milliseconds(100)) } catch { return }
    }
  }

  /// Returns false if the leader's answer is still missing.
  @discardableResult private func advance(isLast: Bool) async throws -> Bool {
    let flushed = log.journal.status.flushed
    if case .ready(let cursor, _, let since) = state, !isLast,
      log.clock.now >= since + Self.askingInterval
    {
      state = .asking(expected: cursor)
    }
    if case .asking(let expected) = state {
      // Nothing is flushed if the disk has been full since the start.
      guard flushed != JournalPosition(), let reply = try await relay(RelayAuditRequest()) else {
        answeredAt = log.clock.now
        return true
      }
      guard let end = reply.end else { return false }
      try await take(end, expected: expected, before: flushed)
    }
    if case .ready(let cursor, let seen, let since) = state, seen < flushed || isLast {
      let batch = try await blocking { [folder = log.journal.folder] in
        try AuditBatch(in: folder, from: cursor.next, before: flushed)
      }
      hasBacklog = batch.next < flushed
      let oldest = log.clock.wallTime() - Self.routineDelay
      guard let tip = batch.tip, hasBacklog || isLast || batch.isDue(ifOlderThan: oldest) else {
        state = .ready(cursor, seen: flushed, since: since)
        return true
      }
      state = .asking(expected: Cursor(end: AuditEnd(hash: tip.hash), next: batch.next))
      _ = try await relay(
        RelayAuditRequest(
          after: cursor.end, records: batch.bytes,
          retentionDays: UInt32(log.settings.retentionDays)))
    }
    return true
  }

  private func take(_ end: AuditEnd, expected: Cursor?, before flushed: JournalPosition)
    async throws
  {
    let folder = log.journal.folder
    var next = expected?.end.hash == end.hash ? expected?.next : nil
    if next == nil, end.piece > 0 {
      next = try await blocking { try folder.position(after: ChainTip(end), before: flushed) }
    }
    log.keptEnd.withLock { [next] in $0 = next == nil || end.piece == 0 ? nil : end }
    // A journal that lacks the end is new, or an older copy. All of it goes.
    let cursor = Cursor(end: end, next: next ?? JournalPosition())
    answeredAt = log.clock.now
    state = .ready(cursor, seen: cursor.next, since: answeredAt)
  }
}
