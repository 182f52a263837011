import Base
import Messages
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

  /// The record of an object's shadow that has its `ShadowContents`.
  private static let contentsPart = Int(UInt32.max)
  /// The record that has the orders by which it was overwritten, as a `ListShadowsReply`.
  private static let ordersPart = contentsPart - 1

  private let store: SegmentStore
  private let further: Locked<Set<[UInt8]>>
  /// The shadows whose first part is being written.
  private let beginning = Locked<Set<[UInt8]>>([])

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

  /// Stores the first part and the contents with one flush. Returns false if they were there.
  ///
  /// A thief must not attach contents to another shadow, because any order could then destroy it.
  func begin(_ name: [UInt8], with bytes: [UInt8], _ contents: ShadowContents?) async throws -> Bool
  {
    guard beginning.withLock({ $0.insert(name).inserted }) else {
      throw RPCError(.aborted, "another call is storing a shadow with this name")
    }
    defer { beginning.withLock { _ = $0.remove(name) } }
    let key = Self.key(name, Self.contentsPart)
    if let contents, !store.contains(key: key), !store.contains(key: name) {
      _ = try await store.append([(key, contents.encoded()), (name, bytes)])
      further.withLock { _ = $0.insert(key) }
      return true
    }
    let stored = store.contains(key: key) ? try await store.read(key: key) : nil
    guard stored == contents?.encoded() else { throw Self.nameTaken }
    return try await write(bytes, as: 0, of: name)
  }

  /// The names of the files that an object's shadow still has. Nil if they cannot be read.
  func files(in name: [UInt8]) async throws -> [[UInt8]]? {
    try await undamaged(Self.key(name, Self.contentsPart)).flatMap {
      try? ShadowContents(decoding: $0)
    }?.files.map(\.name)
  }

  /// Overwrites some files in the shadow of an object with zeros. It can be repeated after a crash.
  ///
  /// - Parameter isErased: gets the name of each file.
  /// - Returns: false if the whole shadow must go instead: nothing else is left, or it is broken.
  func overwrite(in name: [UInt8], by order: ErasureOrder, where isErased: ([UInt8]) -> Bool)
    async throws -> Bool
  {
    let key = Self.key(name, Self.contentsPart)
    // Without its contents, nothing proves that the order concerns this shadow.
    guard store.contains(key: key), let bytes = try await undamaged(key),
      var contents = try? ShadowContents(decoding: bytes)
    else { return true }
    let erased = contents.files.filter { isErased($0.name) }
    if erased.isEmpty { return true }
    contents.files.removeAll { isErased($0.name) }
    guard let size = sizeBytes(of: name), !contents.files.isEmpty else { return false }
    if case let earlier = try await orders(of: name), !earlier.contains(order) {
      let key = Self.key(name, Self.ordersPart)
      _ = try await store.append(
        key: key, payload: ListShadowsReply(orders: earlier + [order]).encoded())
      further.withLock { _ = $0.insert(key) }
    }
    let ranges = erased.flatMap(\.ranges).compactMap { $0.within(size) }
    for part in 0...size / Self.partBytes {
      let start = part * Self.partBytes
      let local = ranges.map { $0.clamped(to: start..<start + Self.partBytes) }.filter {
        !$0.isEmpty
      }
      if local.isEmpty { continue }
      guard var bytes = try await undamaged(Self.key(name, part)) else { return false }
      for range in local {
        bytes.replaceSubrange(
          range.lowerBound - start..<range.upperBound - start,
          with: repeatElement(0, count: range.count))
      }
      _ = try await store.append(key: Self.key(name, part), payload: bytes)
    }
    _ = try await store.append(key: key, payload: contents.encoded())
    return true
  }

  func orders(of name: [UInt8]) async throws -> [ErasureOrder] {
    let key = Self.key(name, Self.ordersPart)
    guard store.contains(key: key), let bytes = try await undamaged(key) else { return [] }
    return (try? ListShadowsReply(decoding: bytes))?.orders ?? []
  }

  private func undamaged(_ key: [UInt8]) async throws -> [UInt8]? {
    do { return try await store.read(key: key) } catch SegmentStoreError.damaged { return nil }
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
  func read(_ name: [UInt8], _ range: Range<Int>) async throws(SegmentStoreError) -> [UInt8]? {
    let (part, start) = range.lowerBound.quotientAndRemainder(dividingBy: Self.partBytes)
    let count = min(range.count, Self.partBytes - start)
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
