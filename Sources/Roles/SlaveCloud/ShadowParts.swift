import Base
import RPC
import SegmentStore

/// The records of shadows. A long shadow has several, so that none is large
/// (docs/formats/segment.md).
///
/// The first part has the shadow's name as its key. Each part but the last is full. The last one is
/// shorter and may be empty, which shows that the shadow is complete.
final class ShadowParts: Sendable {
  static let partBytes = 4 << 20
  /// The keys of further parts sort after all names and markers.
  private static let prefix = [UInt8](repeating: 0xff, count: SlaveService.nameBytes + 1)
  private static let keyBytes = prefix.count + SlaveService.nameBytes + 4

  private let store: SegmentStore
  private let further: Locked<Set<[UInt8]>>

  init(in store: SegmentStore) {
    self.store = store
    let keys = store.keys(after: Self.prefix, limit: store.statistics().keys)
    further = Locked(Set(keys.filter { $0.count == Self.keyBytes }))
  }

  /// The number of records that are not the first of their shadow.
  var furtherCount: Int { further.withLock { $0.count } }

  /// The shadow that a record belongs to; nil for other records.
  static func name(ofKey key: [UInt8]) -> [UInt8]? {
    if key.count == SlaveService.nameBytes { return key }
    return key.count == keyBytes ? Array(key[prefix.count...].dropLast(4)) : nil
  }

  private static func key(_ name: [UInt8], _ part: Int) -> [UInt8] {
    if part == 0 { return name }
    var key = prefix + name
    key.append(bigEndian: UInt32(part))
    return key
  }

  /// All records of a shadow in order, also if some are missing.
  func keys(of name: [UInt8]) -> [[UInt8]] {
    var (keys, after) = (store.contains(key: name) ? [name] : [], Self.prefix + name)
    while let next = store.keys(after: after, limit: 1).first, Self.name(ofKey: next) == name {
      keys.append(next)
      after = next
    }
    return keys
  }

  /// Nil if the shadow is missing or incomplete.
  func sizeBytes(of name: [UInt8]) -> Int? {
    var part = 0
    while let size = store.payloadSizeBytes(ofKey: Self.key(name, part)) {
      if size < Self.partBytes { return part * Self.partBytes + size }
      part += 1
    }
    return nil
  }

  /// Stores a part durably. Returns false if it was there already.
  ///
  /// A name is used once: the same bytes are a repeated call, and other bytes are an error.
  func write(_ bytes: [UInt8], as part: Int, of name: [UInt8]) async throws -> Bool {
    let key = Self.key(name, part)
    if store.contains(key: key) {
      guard try await store.read(key: key) == bytes else { throw Self.nameTaken }
      return false
    }
    _ = try await store.append(key: key, payload: bytes)
    guard part > 0 else { return true }
    further.withLock { _ = $0.insert(key) }
    guard store.contains(key: name) else {
      try await delete(name)
      throw RPCError(.aborted, "the shadow was destroyed while it was stored")
    }
    return true
  }

  static let nameTaken = RPCError(.shadowNameTaken, "another shadow has this name")

  /// Returns the first bytes of the range, at most one piece and without verifying them. Nil if
  /// they do not exist.
  func read(_ name: [UInt8], _ range: Range<Int>) async throws(SegmentStoreError) -> [UInt8]? {
    let (part, start) = range.lowerBound.quotientAndRemainder(dividingBy: Self.partBytes)
    let count = min(range.count, Self.partBytes - start, SegmentStore.pieceSizeBytes)
    guard part <= UInt32.max else { return nil }
    return try await store.readUnverified(key: Self.key(name, part), range: start..<start + count)
  }

  /// The first part goes first, which stops a write that still runs.
  func delete(_ name: [UInt8]) async throws {
    try await store.delete(key: name)
    for key in keys(of: name) {
      try await store.delete(key: key)
      further.withLock { _ = $0.remove(key) }
    }
  }
}
