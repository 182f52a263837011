import Base

/// The decrypted entries of the cache that were read last (docs/design/cache.md#the-folder).
struct RecentEntries {
  private struct Entry {
    let key: SecretBytes
    let bytes: [UInt8]
    var lastUse: Instant
  }

  private let capacityBytes: Int
  private var entries: [CacheFolder.Name: Entry] = [:]
  private(set) var sizeBytes = 0

  static let life = Duration.seconds(120)
  /// The estimated memory of an entry besides its bytes.
  private static let overheadBytes = 256

  init(capacityBytes: Int = 256 << 20) { self.capacityBytes = capacityBytes }

  /// Returns the bytes of an entry, if this is the key that has opened it.
  mutating func bytes(of name: CacheFolder.Name, key: SecretBytes, at now: Instant) -> [UInt8]? {
    guard let entry = entries[name], entry.key == key else { return nil }
    entries[name]?.lastUse = now
    return entry.bytes
  }

  /// Keeps an entry, unless it would take more than an eighth of the memory.
  mutating func keep(_ bytes: [UInt8], as name: CacheFolder.Name, key: SecretBytes, at now: Instant)
  {
    remove(name)
    guard bytes.count <= capacityBytes / 8 else { return }
    entries[name] = Entry(key: key, bytes: bytes, lastUse: now)
    sizeBytes += bytes.count + Self.overheadBytes
    guard sizeBytes > capacityBytes else { return }
    // The margin saves sorting again for the next entries.
    for (name, _) in entries.mapValues(\.lastUse).sorted(by: { $0.value < $1.value })
    where sizeBytes > capacityBytes - capacityBytes / 32 {
      remove(name)
    }
  }

  mutating func remove(_ name: CacheFolder.Name) {
    guard let entry = entries.removeValue(forKey: name) else { return }
    sizeBytes -= entry.bytes.count + Self.overheadBytes
  }

  mutating func removeExpired(at now: Instant) {
    for (name, entry) in entries where entry.lastUse + Self.life <= now { remove(name) }
  }
}
