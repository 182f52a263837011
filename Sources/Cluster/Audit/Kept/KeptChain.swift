import Base
import Messages

/// Finds the gaps in one daemon's audit on the slaves (docs/formats/kept-audit.md#gaps).
public struct KeptChain: Sendable {
  /// A place at which entries of a daemon are missing, or may be.
  public struct Gap: Sendable, Equatable {
    public let cause: Cause
    /// The end of the last piece before the gap.
    public let after: AuditEnd
    /// The number of the last missing entry, or nil if it is unknown.
    public let lastMissing: UInt64?
    /// The time of the last entry before the gap, or nil if there is none.
    public let since: Timestamp?
  }

  /// The reasons for a gap.
  public enum Cause: String, Sendable {
    case lostOnSlaves = "the slaves have lost them"
    case neverSent = "the daemon's journal had lost them before they were sent"
    case journalLost = "the daemon's journal was lost or replaced, or the daemon is gone"
  }

  public private(set) var gaps: [Gap] = []
  public private(set) var entries: UInt64 = 0
  /// The last piece, or nil if there is none.
  public private(set) var last: AuditSpan?
  private let now: Timestamp

  public init(at now: Timestamp) { self.now = now }

  /// Adds the next piece. Add the pieces in the order of their numbers.
  public mutating func add(_ span: AuditSpan) {
    guard let end = span.end, end.piece > last?.lastPiece ?? 0 else { return }
    let after = span.after ?? AuditEnd()
    let isNext = after.piece == last?.lastPiece ?? 0
    if !isNext, after.expiresAtMilliseconds > now.milliseconds {
      addGap(.lostOnSlaves, through: after.sequence)
    }
    if after.piece > 0, !span.continues {
      let since = isNext ? Timestamp(nonzero: last?.untilMilliseconds ?? 0) : nil
      if span.firstSequence > after.sequence.addingClamped(1) {
        gaps.append(
          Gap(cause: .neverSent, after: after, lastMissing: span.firstSequence - 1, since: since))
      } else if !isNext || last?.hasStopped != true {
        gaps.append(Gap(cause: .journalLost, after: after, lastMissing: nil, since: since))
      }
    }
    entries &+= end.sequence &- span.firstSequence &+ 1
    last = span
  }

  /// Notes that no daemon has the last piece's entries, so that later ones may be missing.
  public mutating func endWithoutJournal() {
    if last?.hasStopped == false { addGap(.journalLost, through: nil) }
  }

  private mutating func addGap(_ cause: Cause, through lastMissing: UInt64?) {
    gaps.append(
      Gap(
        cause: cause, after: last?.end ?? AuditEnd(), lastMissing: lastMissing,
        since: Timestamp(nonzero: last?.untilMilliseconds ?? 0)))
  }

  /// Returns the number of the last piece with entries that a daemon's own journal may lack.
  ///
  /// - Parameters:
  ///   - spans: All spans of that daemon, in order.
  ///   - held: What the daemon has stated in `AuditMatches.held`, or nil.
  public static func lastPiece(of spans: [AuditSpan], missingIn held: AuditSpan?) -> UInt64 {
    guard let held, var place = spans.lastIndex(where: { $0.firstPiece <= held.lastPiece }),
      spans[place].lastPiece >= held.lastPiece
    else { return spans.last?.lastPiece ?? 0 }
    while spans[place].firstSequence >= held.firstSequence {
      guard place > 0 else { return 0 }
      place -= 1
      if !spans[place + 1].follows(spans[place]) { break }
    }
    return spans[place].lastPiece
  }
}
