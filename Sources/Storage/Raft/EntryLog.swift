/// The log entries after a base, in memory. The disk may lag behind.
struct EntryLog: Sendable {
  private(set) var base: LogBase
  private var entries: [Entry] = []
  /// For each entry, the total size of the log up to and including it. Counts from the creation of
  /// this object. Invariant: it is as long as `entries`.
  private var endBytes: [UInt64] = []
  /// The number of compacted entries that are still at the front of both arrays.
  private var droppedCount = 0
  /// The total size of the log up to the base. Invariant: the last compacted entry ends there.
  private var baseBytes: UInt64 = 0
  /// The memberships in the log with their indices, oldest first. Invariant: the indices are in
  /// firstIndex...lastIndex.
  private var memberships: [(index: Index, membership: Membership)] = []

  init(base: LogBase, entries: [Entry] = []) {
    self.base = base
    append(entries)
  }

  var firstIndex: Index { base.position.index + 1 }
  var lastIndex: Index { base.position.index + UInt64(entries.count - droppedCount) }
  var last: Position { Position(term: term(at: lastIndex)!, index: lastIndex) }
  /// The size of all entries after the base.
  var sizeBytes: UInt64 { (endBytes.last ?? baseBytes) - baseBytes }

  /// The latest membership in the log and its index. It is in force even before it commits
  /// (dissertation, section 4.1).
  var latestMembership: (index: Index, membership: Membership) {
    memberships.last ?? (base.position.index, base.membership)
  }

  /// Returns the term of the entry at an index, or nil if the index is before the base or after the
  /// end.
  func term(at index: Index) -> Term? {
    if index == base.position.index { return base.position.term }
    return entry(at: index)?.term
  }

  func entry(at index: Index) -> Entry? {
    guard index >= firstIndex, index <= lastIndex else { return nil }
    return entries[offset(index)]
  }

  private func offset(_ index: Index) -> Int { droppedCount + Int(index - firstIndex) }

  /// The size of the entries after the base, up to and including `index`.
  func bytes(through index: Index) -> UInt64 {
    index < firstIndex ? 0 : endBytes[offset(min(index, lastIndex))] - baseBytes
  }

  mutating func append(_ new: [Entry]) {
    for entry in new {
      precondition(
        entry.term >= last.term, "an entry of term \(entry.term) after \(last)")
      entries.append(entry)
      endBytes.append((endBytes.last ?? baseBytes) + entry.payload.sizeBytes)
      if case .membership(let membership) = entry.payload {
        memberships.append((lastIndex, membership))
      }
    }
    assertInvariants()
  }

  /// Returns the base of a log that continues after `index`.
  func base(at index: Index) -> LogBase? {
    guard let term = term(at: index) else { return nil }
    let latest = memberships.last { $0.index <= index }?.membership ?? base.membership
    return LogBase(position: Position(term: term, index: index), membership: latest)
  }

  /// Removes the entry at `index` and all later ones.
  mutating func truncate(from index: Index) {
    precondition(index >= firstIndex, "truncation at \(index), the log begins at \(firstIndex)")
    guard index <= lastIndex else { return }
    let count = offset(index)
    entries.removeLast(entries.count - count)
    endBytes.removeLast(endBytes.count - count)
    memberships.removeAll { $0.index >= index }
    assertInvariants()
  }

  /// Returns entries from `index` on, limited to `maximumBytes` but at least one.
  func slice(from index: Index, maximumBytes: UInt64) -> [Entry] {
    guard index >= firstIndex, index <= lastIndex else { return [] }
    let start = offset(index)
    let limit = (start == 0 ? baseBytes : endBytes[start - 1]) + maximumBytes
    // Binary search for the first entry that ends beyond the limit.
    var low = start
    var high = entries.count
    while low < high {
      let middle = (low + high) / 2
      if endBytes[middle] <= limit { low = middle + 1 } else { high = middle }
    }
    return Array(entries[start..<max(low, start + 1)])
  }

  func entries(from first: Index, through last: Index) -> [Entry] {
    guard first >= firstIndex, first <= last, last <= lastIndex else { return [] }
    return Array(entries[offset(first)...offset(last)])
  }

  /// Moves the base to an entry of the log.
  mutating func compact(through index: Index) {
    guard index > base.position.index else { return }
    precondition(index <= lastIndex, "compaction through \(index), the log ends at \(lastIndex)")
    let new = base(at: index)!
    memberships.removeAll { $0.index <= index }
    baseBytes = endBytes[offset(index)]
    droppedCount += Int(index - base.position.index)
    base = new
    // Removing the front each time would make many small compactions quadratic.
    if droppedCount > entries.count / 2 {
      entries.removeFirst(droppedCount)
      endBytes.removeFirst(droppedCount)
      droppedCount = 0
    }
    assertInvariants()
  }

  /// Replaces the whole log with a base, after a snapshot was installed.
  mutating func reset(to base: LogBase) {
    self = EntryLog(base: base)
  }

  private func assertInvariants() {
    assert(endBytes.count == entries.count, "\(endBytes.count) sizes for \(entries.count) entries")
    assert(
      droppedCount == 0 || endBytes[droppedCount - 1] == baseBytes,
      "the compacted entries end at byte \(endBytes[droppedCount - 1]), the base at \(baseBytes)")
    guard let oldest = memberships.first?.index, let latest = memberships.last?.index else {
      return
    }
    assert(
      oldest >= firstIndex && latest <= lastIndex,
      "memberships at \(oldest) to \(latest), the log has \(firstIndex) to \(lastIndex)")
  }
}
