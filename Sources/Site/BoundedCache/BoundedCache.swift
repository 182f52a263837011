import Base

/// Values by their keys, within limits for their bytes, their number and their idle time. The least
/// recently used value is evicted first.
///
/// An operation on one key takes constant time. All lists have the least recently used value first,
/// so they do not depend on the seed of hashes.
package struct BoundedCache<Key: Hashable, Value> {
  package typealias Entry = (key: Key, value: Value)

  fileprivate struct Slot {
    let key: Key
    var value: Value
    let sizeBytes: Int
    /// The time from which the value is expired, or nil if the cache has no lifetime.
    var end: Instant?
    var older: Int?
    var newer: Int?
  }

  package let capacityBytes: Int
  private let maximumCount: Int
  private let lifetime: Duration?
  /// The sum of the sizes of all values.
  package private(set) var sizeBytes = 0

  /// A list in the order of use. Invariant: `places` names the filled slots, and `free` the others.
  private var slots: [Slot?] = []
  private var places: [Key: Int] = [:]
  private var free: [Int] = []
  private var oldest: Int?
  private var newest: Int?

  /// Creates an empty cache.
  ///
  /// - Parameter lifetime: the time after its last use at which ``removeExpired(at:)`` removes a
  ///   value, or nil if values do not expire.
  package init(capacityBytes: Int = .max, maximumCount: Int = .max, lifetime: Duration? = nil) {
    self.capacityBytes = capacityBytes
    self.maximumCount = maximumCount
    self.lifetime = lifetime
  }

  package var count: Int { places.count }
  package var keys: [Key] { order.compactMap { slots[$0]?.key } }
  package var values: [Value] { order.compactMap { slots[$0]?.value } }

  private var order: some Sequence<Int> {
    sequence(state: oldest) { next in
      defer { next = next.flatMap { slots[$0]?.newer } }
      return next
    }
  }

  /// Returns a value without counting that as a use.
  package subscript(key: Key) -> Value? { places[key].flatMap { slots[$0]?.value } }

  /// Returns whether a further value of this size would evict nothing.
  package func hasRoom(forBytes bytes: Int) -> Bool {
    count < maximumCount && bytes <= capacityBytes - sizeBytes
  }

  /// Returns a value, which becomes the last one to be evicted and begins its lifetime again.
  @discardableResult
  package mutating func use(_ key: Key, at now: @autoclosure () -> Instant = .now) -> Value? {
    guard let place = places[key] else { return nil }
    detach(place)
    append(place, at: now)
    return slots[place]?.value
  }

  /// Adds or replaces a value, and evicts others until the cache is within its limits. The new
  /// value stays even if it exceeds the capacity by itself.
  ///
  /// - Returns: the evicted entries, without the replaced one.
  @discardableResult
  package mutating func insert(
    _ value: Value, for key: Key, sizeBytes bytes: Int = 0,
    at now: @autoclosure () -> Instant = .now
  ) -> [Entry] {
    remove(key)
    var evicted: [Entry] = []
    while !hasRoom(forBytes: bytes), let entry = oldest.flatMap({ vacate($0) }) {
      evicted.append(entry)
    }
    let place = free.popLast() ?? slots.count
    if place == slots.count { slots.append(nil) }
    slots[place] = Slot(key: key, value: value, sizeBytes: bytes)
    places[key] = place
    sizeBytes += bytes
    append(place, at: now)
    return evicted
  }

  /// Changes a value in place, if the cache has it. Its size and its last use stay.
  package mutating func update(_ key: Key, _ change: (inout Value) -> Void) {
    guard let place = places[key], var slot = slots[place].take() else { return }
    change(&slot.value)
    slots[place] = slot
  }

  @discardableResult
  package mutating func remove(_ key: Key) -> Value? { places[key].flatMap { vacate($0)?.value } }

  package mutating func removeAll() {
    self = BoundedCache(
      capacityBytes: capacityBytes, maximumCount: maximumCount, lifetime: lifetime)
  }

  /// Removes the values whose lifetime has ended.
  package mutating func removeExpired(at now: Instant = .now) {
    while let place = oldest, let end = slots[place]?.end, end <= now { vacate(place) }
  }

  /// Evicts values until the others have at most this size, and returns the evicted entries.
  ///
  /// - Parameter mayEvict: is asked about one value after the other, just before its eviction.
  package mutating func shrink(toBytes limit: Int, where mayEvict: (Key, Value) -> Bool) -> [Entry]
  {
    var evicted: [Entry] = []
    var next = oldest
    while sizeBytes > limit, let place = next, let slot = slots[place] {
      next = slot.newer
      if mayEvict(slot.key, slot.value), let entry = vacate(place) { evicted.append(entry) }
    }
    return evicted
  }

  @discardableResult
  private mutating func vacate(_ place: Int) -> Entry? {
    detach(place)
    guard let slot = slots[place].take() else { return nil }
    places[slot.key] = nil
    free.append(place)
    sizeBytes -= slot.sizeBytes
    return (slot.key, slot.value)
  }

  private mutating func detach(_ place: Int) {
    let older = slots[place]?.older
    let newer = slots[place]?.newer
    if let older { slots[older]?.newer = newer } else { oldest = newer }
    if let newer { slots[newer]?.older = older } else { newest = older }
  }

  private mutating func append(_ place: Int, at now: () -> Instant) {
    let end = lifetime.map { now() + $0 }
    slots[place]?.end = end
    slots[place]?.older = newest
    slots[place]?.newer = nil
    if let newest { slots[newest]?.newer = place } else { oldest = place }
    newest = place
  }
}

extension BoundedCache: Sendable where Key: Sendable, Value: Sendable {}
extension BoundedCache.Slot: Sendable where Key: Sendable, Value: Sendable {}
