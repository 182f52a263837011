import Base
import RPC
import SegmentStore

/// The records of shadows. A long shadow has several, so that none is large
/// (docs/formats/segment.md).
///
/// The first part has the shadow's name as its key. Each part but the last is full. The last one is
/// shorter and may be empty, which shows that the shadow is complete.
final class ShadowParts: Sendable {
  static let partBytes = StoredKey.partBytes
  private static let prefix = StoredKey.partPrefix

  private let store: SegmentStore
  private let further: Locked<Set<[UInt8]>>
  /// The shadows whose first part is being written.
  private let beginning = Locked<Set<[UInt8]>>([])

  init(in store: SegmentStore) {
    self.store = store
    let keys = store.keys(after: Self.prefix, limit: store.statistics().keys)
    further = Locked(Set(keys))
  }

  /// The number of records that are not the first of their shadow.
  var furtherCount: Int { further.withLock { $0.count } }

  /// The shadow that a record belongs to; nil for other records.
  static func name(ofKey key: [UInt8]) -> [UInt8]? {
    if case .part(_, let name) = StoredKey(key) { name } else { nil }
  }

  private static func key(_ name: [UInt8], _ part: Int) -> [UInt8] {
    StoredKey.part(part, of: name).bytes
  }

  /// All records of a shadow in order, also if some are missing.
  func keys(of name: [UInt8]) -> [[UInt8]] {
    var keys = store.contains(key: name) ? [name] : []
    var after = Self.prefix + name
    while let next = store.keys(after: after, limit: 1).first, Self.name(ofKey: next) == name {
      keys.append(next)
      after = next
    }
    return keys
  }

  /// Returns the size of a shadow, or nil if it is missing or incomplete.
  func sizeBytes(of name: [UInt8]) -> Int? {
    var part = 0
    while let size = store.payloadSizeBytes(ofKey: Self.key(name, part)) {
      if size < Self.partBytes { return part * Self.partBytes + size }
      part += 1
    }
    return nil
  }

  /// Whether a part is stored already.
  ///
  /// A name is used once: the same bytes are a repeated call, and other bytes are an error.
  private func has(_ bytes: [UInt8], under key: [UInt8]) async throws -> Bool {
    guard store.contains(key: key) else { return false }
    guard try await store.read(key: key) == bytes else { throw Self.nameTaken }
    return true
  }

  /// Stores a part after the first one durably. Returns false if it was there already.
  func write(_ bytes: [UInt8], as part: Int, of name: [UInt8]) async throws -> Bool {
    let key = Self.key(name, part)
    if try await has(bytes, under: key) { return false }
    _ = try await store.append(key: key, payload: bytes)
    further.withLock { _ = $0.insert(key) }
    guard store.contains(key: name) else {
      try await delete(name)
      throw RPCError(.aborted, "the shadow was destroyed while it was stored")
    }
    return true
  }

  /// Stores the first parts of shadows with different names. Returns false if all were there.
  @discardableResult
  func begin(_ parts: [(key: [UInt8], payload: [UInt8])]) async throws -> Bool {
    let names = parts.map(\.key)
    let areFree = beginning.withLock { beginning in
      guard beginning.isDisjoint(with: names) else { return false }
      beginning.formUnion(names)
      return true
    }
    guard areFree else {
      throw RPCError(.aborted, "another call is storing a shadow with this name")
    }
    defer { beginning.withLock { $0.subtract(names) } }
    var new: [(key: [UInt8], payload: [UInt8])] = []
    for part in parts where try await !has(part.payload, under: part.key) { new.append(part) }
    return try await !store.append(new).isEmpty
  }

  static let nameTaken = RPCError(.shadowNameTaken, "another shadow has this name")

  /// The record in which a range of a shadow begins. A range may end beyond it.
  static func record(_ name: [UInt8], _ range: Range<Int>?) -> SegmentStore.Wanted {
    guard let range else { return (name, nil) }
    let (part, start) = range.lowerBound.quotientAndRemainder(dividingBy: partBytes)
    return (key(name, part), start..<start + range.count)
  }

  /// Returns the first bytes of the range, at most one piece and without verifying them. Nil if
  /// they do not exist.
  ///
  /// A damaged shadow returns what is left of it, with zeros for a part that is lost. The masters
  /// can still use its other stripes.
  func read(_ name: [UInt8], _ range: Range<Int>, onDamage: () -> Void)
    async throws(SegmentStoreError) -> [UInt8]?
  {
    let (part, start) = range.lowerBound.quotientAndRemainder(dividingBy: Self.partBytes)
    let count = min(range.count, Self.partBytes - start)
    guard part <= UInt32.max else { return nil }
    let key = Self.key(name, part)
    guard store.contains(key: key) else {
      guard sizeBytes(of: name) == nil, let lastKey = keys(of: name).last,
        case .part(let last, _) = StoredKey(lastKey), part <= last + 1
      else { return nil }
      return Array(repeating: 0, count: min(count, SegmentStore.pieceSizeBytes))
    }
    do { return try await store.readUnverified(key: key, range: start..<start + count) } catch {
      guard case .damaged = error else { throw error }
      onDamage()
      return try await store.salvage(key: key, range: start..<start + count)
    }
  }

  /// Deletes all records of a shadow. The first part goes first, which stops a write that still
  /// runs.
  func delete(_ name: [UInt8]) async throws {
    try await store.delete(key: name)
    for key in keys(of: name) {
      try await store.delete(key: key)
      further.withLock { _ = $0.remove(key) }
    }
  }
}
