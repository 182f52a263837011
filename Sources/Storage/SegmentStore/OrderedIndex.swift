import Glibc

/// A map with its keys in byte order. A lookup is a binary search; a change also moves at most one
/// block of entries. A page of keys needs no sorting.
///
/// Invariant: blocks are not empty and have at most `blockLimit` entries, and their keys are
/// strictly ascending. `lastPrefixes` holds the prefix of each block's last key.
struct OrderedIndex<Value> {
  struct Entry {
    let key: [UInt8]
    /// The first bytes of the key. Nearly all comparisons need only these, and no access to the
    /// key's own memory.
    let prefix: UInt64
    var value: Value

    init(key: [UInt8], value: Value) {
      self.key = key
      self.value = value
      prefix = OrderedIndex.prefix(of: key)
    }
  }

  static var blockLimit: Int { 256 }

  private var blocks: [[Entry]] = []
  private var lastPrefixes: [UInt64] = []
  private(set) var count = 0

  subscript(key: [UInt8]) -> Value? {
    let (block, position, found) = locate(key)
    return found ? blocks[block][position].value : nil
  }

  /// Sets the value of a key, and returns the previous value.
  @discardableResult
  mutating func set(_ key: [UInt8], to value: Value) -> Value? {
    let (block, position, found) = locate(key)
    if found {
      let previous = blocks[block][position].value
      blocks[block][position].value = value
      return previous
    }
    count += 1
    if blocks.isEmpty {
      blocks.append([Entry(key: key, value: value)])
      lastPrefixes.append(Self.prefix(of: key))
      return nil
    }
    defer { noteLast(of: block) }
    if blocks[block].count < Self.blockLimit {
      blocks[block].insert(Entry(key: key, value: value), at: position)
    } else if block == blocks.count - 1 && position == Self.blockLimit {
      // Ascending keys, as a log writes them, fill their blocks completely.
      blocks.append([Entry(key: key, value: value)])
      lastPrefixes.append(Self.prefix(of: key))
    } else {
      let upper = Array(blocks[block][(Self.blockLimit / 2)...])
      blocks[block].removeSubrange((Self.blockLimit / 2)...)
      blocks.insert(upper, at: block + 1)
      lastPrefixes.insert(upper[upper.count - 1].prefix, at: block + 1)
      let isUpper = position > Self.blockLimit / 2
      blocks[isUpper ? block + 1 : block].insert(
        Entry(key: key, value: value), at: isUpper ? position - Self.blockLimit / 2 : position)
      noteLast(of: block + 1)
    }
    return nil
  }

  /// Removes a key, and returns its value.
  @discardableResult
  mutating func remove(_ key: [UInt8]) -> Value? {
    let (block, position, found) = locate(key)
    guard found else { return nil }
    let value = blocks[block].remove(at: position).value
    if blocks[block].isEmpty {
      blocks.remove(at: block)
      lastPrefixes.remove(at: block)
    } else {
      noteLast(of: block)
    }
    count -= 1
    return value
  }

  private mutating func noteLast(of block: Int) {
    assert(
      blocks[block].count <= Self.blockLimit,
      "a block of \(blocks[block].count) entries, the limit is \(Self.blockLimit)")
    lastPrefixes[block] = blocks[block][blocks[block].count - 1].prefix
  }

  /// Visits the entries in the order of their keys.
  func visit(_ body: ([UInt8], Value) -> Void) {
    for block in blocks {
      for entry in block { body(entry.key, entry.value) }
    }
  }

  mutating func removeAll(where condition: (Value) -> Bool) {
    for block in blocks.indices { blocks[block].removeAll { condition($0.value) } }
    blocks.removeAll { $0.isEmpty }
    lastPrefixes = blocks.map { $0[$0.count - 1].prefix }
    count = blocks.reduce(0) { $0 + $1.count }
  }

  /// Returns the first `limit` keys greater than `key`, or from the start if it is nil, in
  /// ascending order.
  func keys(after key: [UInt8]?, limit: Int) -> [[UInt8]] {
    var block = 0
    var position = 0
    if let key {
      let place = locate(key)
      block = place.block
      position = place.found ? place.position + 1 : place.position
    }
    var result: [[UInt8]] = []
    while block < blocks.count && result.count < limit {
      let entries = blocks[block][position...].prefix(limit - result.count)
      result.append(contentsOf: entries.map(\.key))
      block += 1
      position = 0
    }
    return result
  }

  /// Returns the block and position of the key, or of its insertion point.
  private func locate(_ key: [UInt8]) -> (block: Int, position: Int, found: Bool) {
    assert(
      lastPrefixes.count == blocks.count,
      "\(lastPrefixes.count) prefixes for \(blocks.count) blocks")
    let prefix = Self.prefix(of: key)
    // The first block whose last key is not below the key.
    let block = firstPosition(of: blocks.count) { block in
      lastPrefixes[block] != prefix
        ? lastPrefixes[block] < prefix
        : Self.isBelow(blocks[block][blocks[block].count - 1].key, key)
    }
    if block == blocks.count { return (max(0, block - 1), blocks.last?.count ?? 0, false) }
    // With a stale prefix, the search below could read beyond the block.
    assert(
      blocks[block].last?.prefix == lastPrefixes[block],
      "block \(block) ends with \(blocks[block].last?.prefix ?? 0), not \(lastPrefixes[block])")
    return blocks[block].withUnsafeBufferPointer { entries in
      let position = firstPosition(of: entries.count) { position in
        entries[position].prefix != prefix
          ? entries[position].prefix < prefix : Self.isBelow(entries[position].key, key)
      }
      return (block, position, entries[position].prefix == prefix && entries[position].key == key)
    }
  }

  /// Returns the first eight bytes of the key, padded with zeros. If two keys differ in them, they
  /// determine the order.
  private static func prefix(of key: [UInt8]) -> UInt64 {
    if key.count >= 8 {
      return key.withUnsafeBytes { UInt64(bigEndian: $0.loadUnaligned(as: UInt64.self)) }
    }
    var prefix: UInt64 = 0
    for position in 0..<8 {
      prefix = prefix << 8 | UInt64(position < key.count ? key[position] : 0)
    }
    return prefix
  }

  private static func isBelow(_ left: [UInt8], _ right: [UInt8]) -> Bool {
    let shared = min(left.count, right.count)
    let order = left.withUnsafeBytes { first in
      right.withUnsafeBytes { second in
        shared == 0 ? 0 : memcmp(first.baseAddress!, second.baseAddress!, shared)
      }
    }
    return order != 0 ? order < 0 : left.count < right.count
  }
}

/// Returns the first of `count` positions for which `isBelow` is false, or `count`. It must be true
/// for all positions before.
@inline(__always)
func firstPosition(of count: Int, _ isBelow: (Int) -> Bool) -> Int {
  var low = 0
  var high = count
  while low < high {
    let middle = (low + high) / 2
    if isBelow(middle) { low = middle + 1 } else { high = middle }
  }
  return low
}
