/// A dictionary in many small parts.
///
/// If a writer changes an entry while a reader has a snapshot, only one part is copied.
struct ShardedDictionary<Key: Hashable & Sendable, Value: Sendable>: Sendable {
  private static var shardCount: Int { 1024 }

  private var shards: [[Key: Value]] = Array(repeating: [:], count: shardCount)
  private(set) var count = 0

  private static func shard(of key: Key) -> Int {
    Int(truncatingIfNeeded: UInt(bitPattern: key.hashValue) % UInt(shardCount))
  }

  subscript(key: Key) -> Value? { shards[Self.shard(of: key)][key] }

  /// Sets a value and returns the previous one.
  @discardableResult
  mutating func set(_ value: Value, for key: Key) -> Value? {
    let old = shards[Self.shard(of: key)].updateValue(value, forKey: key)
    if old == nil { count += 1 }
    return old
  }

  @discardableResult
  mutating func remove(_ key: Key) -> Value? {
    let old = shards[Self.shard(of: key)].removeValue(forKey: key)
    if old != nil { count -= 1 }
    return old
  }

  /// Changes an existing value in place. Returns false if it does not exist.
  mutating func modify(_ key: Key, _ body: (inout Value) -> Void) -> Bool {
    let shard = Self.shard(of: key)
    guard let index = shards[shard].index(forKey: key) else { return false }
    body(&shards[shard].values[index])
    return true
  }
}
