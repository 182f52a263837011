import Base
import Messages
import RPC
import SegmentStore

/// The shadows that a master has deleted, and that this slave still keeps. So a stolen master's key
/// destroys nothing (docs/design/trust.md).
///
/// A deleted shadow stays in the store, and gets a marker there: a key without a payload
/// (docs/formats/segment.md).
final class Trash: Sendable {
  private struct State {
    /// The time of each deletion by this slave's clock, in milliseconds since 1970, and the size of
    /// the shadow and its marker in the store.
    var entries: [[UInt8]: (time: UInt64, sizeBytes: UInt64)] = [:]
    var sizeBytes: UInt64 = 0
  }

  /// Markers sort after all names.
  private static let markerPrefix = [UInt8](repeating: 0xff, count: SlaveService.nameBytes)
  /// The store queues a limited number of writes.
  static let maximumNames = 1000

  let parts: ShadowParts
  private let store: SegmentStore
  private let state = Locked(State())
  /// One change runs at a time, so that an expiry cannot overtake a restoration.
  private let changes = AdmissionGate(name: "deletions", places: 1, bytes: 1, queueLimit: 64)

  init(in store: SegmentStore) {
    (self.store, parts) = (store, ShadowParts(in: store))
    for marker in store.keys(after: Self.markerPrefix, limit: store.statistics().keys) {
      guard ShadowParts.name(ofKey: marker) == nil,
        let time = UInt64(bigEndian: marker, at: Self.markerPrefix.count)
      else { continue }
      remember(Array(marker.suffix(SlaveService.nameBytes)), time)
    }
  }

  var totals: (count: Int, sizeBytes: UInt64) {
    state.withLock { ($0.entries.count, $0.sizeBytes) }
  }

  func contains(_ name: [UInt8]) -> Bool { state.withLock { $0.entries[name] != nil } }

  /// Returns how many of the shadows were neither missing nor deleted before.
  func add(_ names: Set<[UInt8]>, at now: UInt64) async throws -> Int {
    try await changes.run(for: nil) {
      let new = names.filter { !parts.keys(of: $0).isEmpty && !contains($0) }
      _ = try await store.append(new.map { (Self.marker($0, now), []) })
      for name in new { remember(name, now) }
      return new.count
    }
  }

  /// Returns the names that were deleted, and are not any more.
  func restore(_ names: Set<[UInt8]>) async throws -> [[UInt8]] {
    try await changes.run(for: nil) {
      let deleted = names.filter(contains)
      try await remove(deleted, withShadows: false)
      return deleted.filter { parts.sizeBytes(of: $0) != nil }.map { $0 }
    }
  }

  /// Destroys shadows, whether they were deleted or not. Returns how many there were.
  func destroy(_ names: Set<[UInt8]>) async throws -> Int {
    try await changes.run(for: nil) {
      let present = names.filter { !parts.keys(of: $0).isEmpty }
      try await remove(present, withShadows: true)
      return present.count
    }
  }

  /// Overwrites files in these shadows, and in all deleted ones.
  ///
  /// - Parameter isErased: gets the name of each file.
  func overwrite(
    in shadows: Set<[UInt8]>, by order: ErasureOrder,
    where isErased: @escaping @Sendable ([UInt8]) -> Bool
  )
    async throws
  {
    try await changes.run(for: nil) {
      for name in shadows.union(state.withLock { $0.entries.keys })
      where try await !parts.overwrite(in: name, by: order, where: isErased) {
        try await remove([name], withShadows: true)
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
    var key = markerPrefix
    key.append(bigEndian: time)
    return key + name
  }

  private func remember(_ name: [UInt8], _ time: UInt64) {
    let keys = parts.keys(of: name) + [Self.marker(name, time)]
    let size = keys.reduce(0) { $0 + store.sizeBytes(ofKey: $1) }
    state.withLock { ($0.entries[name], $0.sizeBytes) = ((time, size), $0.sizeBytes + size) }
  }

  /// Works concurrently, so that the tombstones share their flushes.
  private func remove(_ names: Set<[UInt8]>, withShadows: Bool) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for name in names {
        group.addTask { [self] in
          // The shadow goes first: without its marker, a crash would bring it back.
          if withShadows { try await parts.delete(name) }
          guard let (time, size) = state.withLock({ $0.entries[name] }) else { return }
          try await store.delete(key: Self.marker(name, time))
          state.withLock { ($0.entries[name], $0.sizeBytes) = (nil, $0.sizeBytes - size) }
        }
      }
      try await group.waitForAll()
    }
  }
}
