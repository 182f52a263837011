import Base
import RPC
import SegmentStore

/// The shadows or blocks that a master has deleted, and that this slave still keeps. So no stolen
/// key destroys anything at once (docs/design/trust.md).
///
/// A deleted record stays in the store, and gets a marker there (docs/formats/segment.md).
final class Trash: Sendable {
  private struct Entry {
    /// The time of the deletion by the ``RunningClock``.
    let time: UInt64
    /// The times of the name's older markers. Such a marker returns if its tombstone is damaged.
    let formerTimes: [UInt64]
    /// The size of the records with all their markers.
    let sizeBytes: UInt64
  }

  private struct State {
    var entries: [[UInt8]: Entry] = [:]
    var sizeBytes: UInt64 = 0
    /// The number of entries with each time.
    var counts: [UInt64: Int] = [:]

    mutating func forget(_ name: [UInt8]) {
      guard let entry = entries.removeValue(forKey: name) else { return }
      assert(entry.sizeBytes <= sizeBytes, "\(entry.sizeBytes) bytes leave only \(sizeBytes)")
      assert(counts[entry.time] != nil, "no deletion is counted at time \(entry.time)")
      sizeBytes -= entry.sizeBytes
      let count = counts[entry.time] ?? 0
      counts[entry.time] = count > 1 ? count - 1 : nil
    }
  }

  /// The largest number of names in one change, because the store queues a limited number of
  /// writes.
  static let maximumNames = 1000

  let parts: ShadowParts
  private let store: SegmentStore
  private let state = Locked(State())
  /// Lets one change run at a time, so that an expiry cannot overtake a restoration.
  private let changes = AdmissionGate(name: "deletions", places: 1, bytes: 1, queueLimit: 64)

  init(in store: SegmentStore) {
    self.store = store
    parts = ShadowParts(in: store)
    for key in store.keys(after: StoredKey.markerPrefix, limit: store.statistics().keys) {
      if case .deletion(let name, let time) = StoredKey(key) { remember(name, time) }
    }
  }

  /// The times of the earliest and the latest deletion; nil if the trash is empty.
  var period: ClosedRange<UInt64>? {
    state.withLock { state in
      guard let first = state.counts.keys.min(), let last = state.counts.keys.max() else {
        return nil
      }
      return first...last
    }
  }

  var totals: (count: Int, sizeBytes: UInt64) {
    state.withLock { ($0.entries.count, $0.sizeBytes) }
  }

  func contains(_ name: [UInt8]) -> Bool { state.withLock { $0.entries[name] != nil } }

  /// Marks shadows or blocks as deleted. Returns how many of them were neither missing nor deleted
  /// before.
  func add(_ names: Set<[UInt8]>, at now: UInt64, date: [UInt8]) async throws -> Int {
    try await changes.run(for: nil) {
      let new = names.filter { !parts.keys(of: $0).isEmpty && !contains($0) }
      _ = try await store.append(new.map { (Self.marker($0, now), date) })
      for name in new { remember(name, now) }
      return new.count
    }
  }

  /// Undeletes shadows or blocks, and returns the names of those that are back.
  func restore(_ names: Set<[UInt8]>) async throws -> [[UInt8]] {
    try await changes.run(for: nil) {
      let deleted = names.filter(contains)
      try await remove(deleted, withShadows: false)
      return Array(deleted).filter {
        $0.count == SlaveService.nameBytes
          ? parts.sizeBytes(of: $0) != nil : store.contains(key: $0)
      }
    }
  }

  /// Destroys the shadows that were deleted up to this time.
  func expire(until time: UInt64) async throws {
    while try await changes.run(
      for: nil,
      {
        let old = state.withLock { $0.entries }.lazy.filter { $0.value.time <= time }
        let names = Set(old.prefix(Self.maximumNames).map(\.key))
        try await remove(names, withShadows: true)
        return !names.isEmpty
      })
    { try Task.checkCancellation() }
  }

  private static func marker(_ name: [UInt8], _ time: UInt64) -> [UInt8] {
    StoredKey.deletion(of: name, runningSeconds: time).bytes
  }

  /// Records a marker. The markers of one name must come oldest first, as the store sorts them.
  private func remember(_ name: [UInt8], _ time: UInt64) {
    var formerTimes: [UInt64] = []
    if let known = state.withLock({ $0.entries[name] }) {
      formerTimes = known.formerTimes + [known.time]
    }
    let markers = (formerTimes + [time]).map { Self.marker(name, $0) }
    let keys = parts.keys(of: name) + markers
    let size = keys.reduce(0) { $0 + store.sizeBytes(ofKey: $1) }
    state.withLock { state in
      state.forget(name)
      state.entries[name] = Entry(time: time, formerTimes: formerTimes, sizeBytes: size)
      state.sizeBytes += size
      state.counts[time, default: 0] += 1
    }
  }

  /// Removes the deletion markers of these names, and with `withShadows` their records too. It
  /// works concurrently, so that the tombstones share their flushes.
  private func remove(_ names: Set<[UInt8]>, withShadows: Bool) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for name in names {
        group.addTask { [self] in
          // The shadow goes first: without its marker, a crash would bring it back.
          if withShadows { try await parts.delete(name) }
          guard let entry = state.withLock({ $0.entries[name] }) else { return }
          // The newest marker goes last, so that a crash cannot make the shadow expire sooner.
          for time in entry.formerTimes + [entry.time] {
            try await store.delete(key: Self.marker(name, time))
          }
          state.withLock { $0.forget(name) }
        }
      }
      try await group.waitForAll()
    }
  }
}
