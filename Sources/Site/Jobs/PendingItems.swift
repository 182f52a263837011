import Base

/// The items of one job with their order, their due times and their failures. It is a value without
/// I/O, and its order does not depend on hashes, so that a simulation can be repeated.
struct PendingItems<Item: Hashable> {
  /// Why an item waits. Items are taken in the order of these cases.
  enum Lane: Int, CaseIterable {
    case requested, added, failed, found
    /// The item has used up its attempts, and is not taken. It has no place.
    case resting
  }

  private struct Entry {
    var lane: Lane
    var due: Instant
    /// Invariant: unless the item runs or rests, exactly one place in its lane has this ticket.
    var ticket: UInt64 = 0
    var failures = 0
    var isRunning = false
    /// Whether the item was added while it was running, so that it must run again.
    var runsAgain = false
    var isRequested = false
    /// Whether only a search has brought the item, so that another daemon may take it over.
    var isOnlyFound = false
  }

  private struct Place {
    let item: Item
    let ticket: UInt64
    let due: Instant
  }

  private var entries: [Item: Entry] = [:]
  /// The places of each lane. Those whose ticket is not their item's any more are skipped.
  private var lanes = [ArraySlice<Place>](repeating: [], count: Lane.allCases.count)
  private var lastTicket: UInt64 = 0
  /// The number of items whose last attempt has failed.
  private(set) var failing = 0

  var count: Int { entries.count }

  func contains(_ item: Item) -> Bool { entries[item] != nil }
  func isRequested(_ item: Item) -> Bool { entries[item]?.isRequested == true }
  func failures(of item: Item) -> Int { entries[item]?.failures ?? 0 }

  /// Whether the item needs an attempt that has not begun yet.
  func awaitsAttempt(_ item: Item) -> Bool {
    entries[item].map { !$0.isRunning || $0.runsAgain } ?? false
  }

  // MARK: Adding

  /// Makes an item due at this time, also if it was due earlier or has failed.
  mutating func add(_ item: Item, due: Instant) {
    var entry = entries[item] ?? Entry(lane: .found, due: due)
    entry.due = due
    entry.isOnlyFound = false
    if entry.isRunning {
      entry.runsAgain = true
    } else if entry.lane != .added, entry.lane != .requested {
      return enqueue(item, entry, in: .added)
    }
    entries[item] = entry
  }

  /// Puts an item before all that are not requested. Returns false if it pauses after a failure.
  mutating func request(_ item: Item, at now: Instant) -> Bool {
    var entry = entries[item] ?? Entry(lane: .found, due: now)
    if entry.isRequested { return true }
    if entry.lane == .failed, !entry.isRunning, entry.due > now { return false }
    entry.isRequested = true
    entry.isOnlyFound = false
    if entry.isRunning { entries[item] = entry } else { enqueue(item, entry, in: .requested) }
    return true
  }

  /// Adds an item of a search, unless it waits already.
  mutating func find(_ item: Item, at now: Instant) {
    var entry = entries[item] ?? Entry(lane: .resting, due: now, isOnlyFound: true)
    guard entry.lane == .resting else { return }
    entry.due = now
    enqueue(item, entry, in: .found)
  }

  /// Forgets the items that only a search has brought, unless they are running.
  mutating func dropFound() {
    for (item, entry) in entries where entry.isOnlyFound && !entry.isRunning { remove(item) }
    lanes[Lane.found.rawValue] = []
  }

  /// Makes all items due that wait for a time.
  mutating func endPauses(at now: Instant) {
    for lane in [Lane.added, .failed] {
      for place in exchange(&lanes[lane.rawValue], with: []) {
        guard var entry = entry(at: place) else { continue }
        entry.due = now
        enqueue(place.item, entry, in: lane)
      }
    }
  }

  private mutating func enqueue(_ item: Item, _ former: Entry, in lane: Lane, first: Bool = false) {
    var entry = former
    lastTicket += 1
    entry.ticket = lastTicket
    entry.lane = lane
    entry.isRunning = false
    entry.runsAgain = false
    entries[item] = entry
    if lane == .resting { return }
    let place = Place(item: item, ticket: entry.ticket, due: entry.due)
    var low = lanes[lane.rawValue].startIndex
    var high = lanes[lane.rawValue].endIndex
    // Only the pauses after failures differ, so the other lanes are in order by themselves.
    while lane == .failed, low < high {
      let middle = (low + high) / 2
      if lanes[lane.rawValue][middle].due <= place.due { low = middle + 1 } else { high = middle }
    }
    lanes[lane.rawValue].insert(place, at: first ? low : high)
  }

  // MARK: Taking

  /// Returns the time at which the first item of a lane is due, or nil if the lane is empty.
  mutating func firstDue(in lane: Lane) -> Instant? {
    while let place = lanes[lane.rawValue].first {
      let entry = entry(at: place)
      if let entry, lane != .added || entry.due <= place.due { return entry.due }
      lanes[lane.rawValue].removeFirst()
      if let entry { enqueue(place.item, entry, in: lane) }
    }
    lanes[lane.rawValue] = []
    return nil
  }

  /// Takes the first items of the first of these lanes that has due ones. They run until
  /// ``putBack(_:)``, ``succeed(_:)`` or ``fail(_:retryAt:)``.
  mutating func take(_ most: Int, from wanted: [Lane], at now: Instant) -> [Item] {
    for lane in wanted {
      var taken: [Item] = []
      // An item that has failed would spoil a batch again.
      while taken.count < (lane == .failed ? 1 : most), let due = firstDue(in: lane),
        lane == .requested || due <= now
      {
        let item = lanes[lane.rawValue].removeFirst().item
        entries[item]?.isRunning = true
        taken.append(item)
      }
      if !taken.isEmpty { return taken }
    }
    return []
  }

  private func entry(at place: Place) -> Entry? {
    entries[place.item].flatMap { $0.ticket == place.ticket && !$0.isRunning ? $0 : nil }
  }

  // MARK: Ending

  /// Returns running items that were not tried to the front of their lanes.
  mutating func putBack(_ items: [Item]) {
    for item in items.reversed() {
      guard let entry = entries[item], entry.isRunning else { continue }
      let lane: Lane = entry.isRequested ? .requested : entry.runsAgain ? .added : entry.lane
      enqueue(item, entry, in: lane, first: !entry.runsAgain)
    }
  }

  /// Ends the attempt at a running item, which needs no retry.
  mutating func succeed(_ item: Item) {
    guard var entry = remove(item), entry.runsAgain else { return }
    entry.failures = 0
    enqueue(item, entry, in: entry.isRequested ? .requested : .added)
  }

  /// Ends the attempt at a running item, which has failed. That answers a request too.
  ///
  /// - Parameter due: nil to wait until an event, a request or a search brings the item again.
  mutating func fail(_ item: Item, retryAt due: Instant?) {
    guard var entry = entries[item] else { return }
    if entry.failures == 0 { failing += 1 }
    entry.failures += 1
    entry.isRequested = false
    if entry.runsAgain { return enqueue(item, entry, in: .added) }
    entry.due = due ?? entry.due
    enqueue(item, entry, in: due == nil ? .resting : .failed)
  }

  @discardableResult
  private mutating func remove(_ item: Item) -> Entry? {
    let entry = entries.removeValue(forKey: item)
    if entry?.failures ?? 0 > 0 { failing -= 1 }
    return entry
  }
}
