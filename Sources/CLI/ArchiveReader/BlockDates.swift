import Base

/// When a block or a root arrived at the slaves, and when they were told to delete it. No seal
/// proves these dates, so they are taken from the majority of the slaves.
struct BlockDates {
  /// The median of the times at which the block arrived at the slaves, or nil if too few have it.
  let arrival: Timestamp?
  /// For each slave, the date in milliseconds at which each of its copies was deleted, or nil for a
  /// copy that was not. An attacker can add copies under the same name, but cannot replace one.
  private let deletions: [[UInt64?]]

  /// Reads the dates of all copies of a block, in an archive with the journals of `slaves` slaves.
  init(_ copies: [RecordIndex.Copy], slaves: Int) {
    // If one slave were enough to confirm a date, an attacker could pick one with a wrong clock.
    let witnesses = slaves > 2 ? 2 : 1
    let bySlave = Dictionary(grouping: copies, by: \.store.identity).values
    let dates = bySlave.compactMap { $0.compactMap { $0.parts[0]?.date }.min() }.sorted()
    let median = max(witnesses - 1, (dates.count - 1) / 2)
    arrival = dates.count >= witnesses ? Timestamp(milliseconds: dates[median]) : nil
    deletions = bySlave.map { $0.map { copy in copy.deletion.map { $0.date ?? 0 } } }
  }

  /// The time at which the first slave was told to delete the block, or nil if none was.
  var firstDeletion: Timestamp? {
    deletions.joined().compactMap { $0 }.min().map { Timestamp(milliseconds: $0) }
  }

  func hasArrived(before time: Timestamp?) -> Bool {
    time.map { (arrival ?? .latest) < $0 } ?? true
  }

  /// Returns whether most slaves were told to delete the block, before `time` if that is given.
  func isDeleted(before time: Timestamp?) -> Bool {
    func counts(_ deletion: UInt64?) -> Bool {
      guard let deletion else { return false }
      return time.map { deletion < $0.milliseconds } ?? true
    }
    return 2 * deletions.count { $0.allSatisfy(counts) } > deletions.count
  }
}
