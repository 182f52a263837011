import Base
import Messages

/// The next records of a journal that make one piece: they are intact, and each follows the one
/// before it in the hash chain.
struct AuditBatch: Sendable {
  private(set) var bytes: [UInt8] = []
  /// The last record, or nil if there is none.
  private(set) var tip: ChainTip?
  /// The position after the last record.
  private(set) var next: JournalPosition
  private var entries: [AuditEntry] = []

  /// Reads the records from `start` on, and skips damage before the first one. Blocks.
  init(in folder: AuditFolder, from start: JournalPosition, before end: JournalPosition) throws {
    next = start
    while tip == nil, next < end {
      let window = try folder.window(from: next, before: end, bytes: AuditPiece.maximumRecordBytes)
      next = window.following
      for record in window.records {
        guard let entry = record.entry, entry.sequence == record.tip.sequence,
          tip.map(record.follows) ?? true,
          bytes.count + record.range.count <= AuditPiece.maximumRecordBytes
        else { if tip == nil { continue } else { break } }
        bytes += window.segment.bytes[record.range]
        entries.append(entry)
        tip = record.tip
        next = window.position(after: record)
      }
    }
  }

  /// Whether the batch must be sent now. Routine entries wait for other entries, so that an idle
  /// cluster does not write to the slaves.
  func isDue(ifOlderThan limit: Timestamp) -> Bool {
    entries.contains {
      !AuditPolicy.routine.contains($0.action) || !$0.person.isEmpty || $0.alarm || $0.refused
        || $0.timeMilliseconds < limit.milliseconds
    }
  }
}

extension AuditFolder {
  /// Returns the position after the record `tip`, or nil if the journal lacks that record.
  func position(after tip: ChainTip, before end: JournalPosition) throws(DiskError)
    -> JournalPosition?
  {
    for number in try numbers().reversed() where number <= end.segment {
      let records = try read(from: JournalPosition(segment: number), before: end).records()
      // The next record proves the same, if this one is damaged or has expired.
      if let offset = records.first(where: { $0.tip == tip })?.range.upperBound
        ?? records.first(where: { $0.follows(tip) })?.range.lowerBound
      {
        return JournalPosition(segment: number, offset: UInt64(offset))
      }
      if let first = records.first, first.tip.sequence <= tip.sequence { break }
    }
    return nil
  }

  /// Returns the number of the oldest entry, or nil if the journal does not begin with one.
  func firstSequence() throws(DiskError) -> UInt64? {
    guard let number = try numbers().first else { return nil }
    return try read(
      from: JournalPosition(segment: number), before: nil,
      maximumBytes: AuditSegment.maximumRecordBytes
    ).firstRecord?.tip.sequence
  }
}

extension AuditSpan {
  /// Describes the records that a daemon has sent. Returns nil unless they are an unbroken chain.
  public init?(of request: RelayAuditRequest, from node: String) {
    guard request.records.count <= AuditPiece.maximumRecordBytes, let after = request.after,
      after.hash.count <= ChainTip.empty.hash.count
    else { return nil }
    let records = AuditSegment(number: 0, bytes: request.records).records()
    let entries = records.compactMap(\.entry)
    let times = entries.map(\.timeMilliseconds)
    guard let first = records.first, let last = records.last, let since = times.min(),
      let until = times.max(), entries.map(\.sequence) == records.map(\.tip.sequence),
      records.reduce(0, { $0 + $1.range.count }) == request.records.count,
      zip(records, records.dropFirst()).allSatisfy({ $1.follows($0.tip) })
    else { return nil }
    let expiry =
      Timestamp(milliseconds: until) + Duration.days(Int(min(request.retentionDays, 36_525)))
    self.init(
      node: node, after: after,
      end: AuditEnd(
        piece: after.piece &+ 1, sequence: last.tip.sequence, hash: last.tip.hash,
        expiresAtMilliseconds: expiry.milliseconds),
      firstSequence: first.tip.sequence,
      continues: first.follows(ChainTip(after)),
      sinceMilliseconds: since, untilMilliseconds: until,
      hasStopped: entries.last?.caller == ""
        && entries.last?.action == JournalEvent.stopped.rawValue)
  }
}
