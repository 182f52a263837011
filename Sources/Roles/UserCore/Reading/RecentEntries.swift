import Base
import BoundedCache

/// The decrypted entries of the cache that were read last (docs/design/site.md#the-cache).
struct RecentEntries {
  private var entries: BoundedCache<CacheFolder.Name, (key: SecretBytes, bytes: [UInt8])>

  static let life = Duration.seconds(120)
  /// The estimated memory of an entry besides its bytes.
  private static let overheadBytes = 256

  init(capacityBytes: Int = 256 << 20) {
    entries = BoundedCache(capacityBytes: capacityBytes, lifetime: Self.life)
  }

  var sizeBytes: Int { entries.sizeBytes }

  /// Returns the bytes of an entry, if this is the key that has opened it.
  mutating func bytes(of name: CacheFolder.Name, key: SecretBytes, at now: Instant) -> [UInt8]? {
    entries[name]?.key == key ? entries.use(name, at: now)?.bytes : nil
  }

  /// Keeps an entry, unless it would take more than an eighth of the memory.
  mutating func keep(_ bytes: [UInt8], as name: CacheFolder.Name, key: SecretBytes, at now: Instant)
  {
    guard bytes.count <= entries.capacityBytes / 8 else { return remove(name) }
    entries.insert((key, bytes), for: name, sizeBytes: bytes.count + Self.overheadBytes, at: now)
  }

  mutating func remove(_ name: CacheFolder.Name) { entries.remove(name) }

  mutating func removeExpired(at now: Instant) { entries.removeExpired(at: now) }
}
