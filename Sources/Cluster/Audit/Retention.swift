import Base
import Messages

extension AuditJournal {
  /// Deletes the oldest segments if all their entries are older than `limit`, and records that.
  ///
  /// - Parameters:
  ///   - limit: the time before which entries expire.
  ///   - now: the present time. Later entries have a wrong date, and expire with the entries that
  ///     follow them.
  ///   - kept: the first segment that must stay.
  func expire(
    before limit: Timestamp, at now: Timestamp = .latest, keeping kept: UInt64
  ) async throws {
    let kept = min(kept, status.flushed.segment)
    let last = try await blocking { [folder] in
      var last: (segment: UInt64, sequence: UInt64)?
      for number in try folder.numbers() where number < kept {
        let entries = try folder.read(number).records().compactMap(\.entry)
        let times = entries.map { Timestamp(milliseconds: $0.timeMilliseconds) }
        guard times.allSatisfy({ $0 < limit || $0 > now }) else { break }
        if let entry = entries.last, entry.timeMilliseconds < limit.milliseconds {
          last = (number, entry.sequence)
        }
      }
      return last
    }
    guard let last,
      await append(AuditEntry(.expired, "\(JournalEvent.expiryPrefix)\(last.sequence)"), .flushed)
    else { return }
    try await blocking { [folder] in
      for number in try folder.numbers() where number <= last.segment {
        try folder.disk.remove(folder.path(of: number))
        // A crash must not leave a gap.
        try folder.disk.synchronizeDirectory(folder.path)
      }
    }
  }
}
