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
    case goneAfterStop = "the daemon stopped there, but its journal is gone; it may have run again"
  }

  public private(set) var gaps: [Gap] = []
  public private(set) var entries: UInt64 = 0
  /// The last piece that has entries, or nil if there is none.
  public private(set) var last: AuditSpan?
  /// The highest number of a piece so far, including those that the masters have marked as lost.
  public private(set) var lastPiece: UInt64 = 0
  /// The mark that has caused the last gap, as long as the daemon may be sending its entries again.
  private var mark: AuditSpan?
  private let now: Timestamp

  public init(at now: Timestamp) { self.now = now }

  /// Adds the next piece. Add the pieces in the order of their numbers.
  public mutating func add(_ span: AuditSpan) {
    guard let end = span.end, end.piece > lastPiece else { return }
    lastPiece = end.piece
    guard span.lostThrough == 0 else { return add(mark: span) }
    let after = span.after ?? AuditEnd()
    // No seal covers a mark, so only the hashes prove that nothing is missing before this piece.
    let isNext = ChainTip(after) == ChainTip(last?.end ?? AuditEnd())
    closeMarkedGap(by: span, isNext: isNext)
    if !isNext, after.expiresAtMilliseconds > now.milliseconds {
      addGap(.lostOnSlaves, through: after.sequence)
    }
    if after.sequence > 0, !span.continues {
      let since = isNext ? Timestamp(nonzero: last?.untilMilliseconds ?? 0) : nil
      if span.firstSequence > after.sequence.addingClamped(1) {
        gaps.append(
          Gap(cause: .neverSent, after: after, lastMissing: span.firstSequence - 1, since: since))
      } else {
        let cause = isNext ? causeOfUnknownEnd : .journalLost
        gaps.append(Gap(cause: cause, after: after, lastMissing: nil, since: since))
      }
    }
    entries &+= end.sequence &- span.firstSequence &+ 1
    last = span
  }

  private mutating func add(mark span: AuditSpan) {
    guard span.end?.expiresAtMilliseconds ?? 0 > now.milliseconds else { return }
    addGap(.lostOnSlaves, through: span.lostThrough)
    mark = span
  }

  /// Removes the gap of the last mark when the daemon has sent all its entries again.
  private mutating func closeMarkedGap(by span: AuditSpan, isNext: Bool) {
    guard let open = mark.take(), isNext else { return }
    // No hash precedes a daemon's first entry, so its time must show that the journal is the same.
    let isSameJournal =
      last != nil
      ? span.continues
      : span.firstSequence == open.firstSequence && span.sinceMilliseconds == open.sinceMilliseconds
    guard isSameJournal else { return }
    if span.end?.sequence ?? 0 >= open.lostThrough { gaps.removeLast() } else { mark = open }
  }

  /// Notes that no daemon has the last piece's entries, so that later ones may be missing.
  public mutating func endWithoutJournal() {
    if last != nil { addGap(causeOfUnknownEnd, through: nil) }
  }

  /// A recorded stop does not prove that nothing follows: the daemon may have started again, and
  /// lost its disk before it sent anything.
  private var causeOfUnknownEnd: Cause { last?.hasStopped == true ? .goneAfterStop : .journalLost }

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
