import Base
import Enrollment
import Messages
import RPC
import SegmentStore

/// The blocks and roots of the journal on this slave (docs/formats/journal.md).
///
/// They have their own segments. So a checkpoint makes no garbage among the shadows, and a restore
/// of the masters reads none.
final class BlockStore: Sendable {
  let segments: ReopenableStore
  private let clock: any Clock
  /// A counter of all changes, except new keys at the end of the order.
  private let changes = Locked<UInt64>(0)
  /// Lets one write run at a time. Two masters send the same blocks, and the first time of arrival
  /// must stay.
  private let writes = AdmissionGate(name: "writes of blocks", places: 1, bytes: 1, queueLimit: 64)

  private static let maximumListed = 10_000

  init(_ segments: ReopenableStore, clock: any Clock) {
    self.segments = segments
    self.clock = clock
  }

  private var damaged: Set<[UInt8]> { segments.scrub.withLock { $0.badNames } }

  func noteChange() { changes.withLock { $0 &+= 1 << 20 } }

  /// Stores the blocks that are missing or damaged. A deleted one stays deleted.
  func put(_ blocks: [SealedBlock], for caller: Identity?) async throws {
    try await writes.run(for: caller) {
      let store = segments.store
      let damaged = damaged
      let new = blocks.filter {
        store.contains(key: $0.key) ? damaged.contains($0.key) : !precedesFirstRoot($0.name)
      }
      guard let first = new.map(\.key).min(by: { $0.lexicographicallyPrecedes($1) }) else { return }
      let isAtEnd = keys(after: first, limit: 1).isEmpty
      let date = clock.storedDate
      _ = try await store.append(new.map { ($0.key, date + $0.bytes) })
      segments.scrub.withLock { $0.badNames.subtract(new.map(\.key)) }
      if !isAtEnd { noteChange() }
    }
  }

  /// Whether the name is that of a root with a lower number than this slave's first root for the
  /// same keys. Masters keep the root with the lowest number for each set of keys, and a later
  /// arrival must not take that place. If the arrival is honest, this slave has a newer root.
  private func precedesFirstRoot(_ name: BlockName) -> Bool {
    guard name.isRoot else { return false }
    var after = BlockName(isRoot: true, generation: name.generation, sequence: 0, digest: []).bytes
    while let key = keys(after: after, limit: 1).first, let other = BlockName(key), other.isRoot,
      other.generation == name.generation
    {
      if other.digest == name.digest { return name.sequence < other.sequence }
      after = key
    }
    return false
  }

  /// Returns the sealed bytes, also those of a deleted block.
  func read(_ key: [UInt8]) async throws -> [UInt8]? {
    guard key.count == BlockName.keyBytes else { return nil }
    do {
      return try await segments.store.read(key: key).map {
        Array($0.dropFirst(StoredKey.dateBytes))
      }
    } catch {
      if case .damaged = error { segments.scrub.withLock { $0.addBad(key) } }
      throw error
    }
  }

  /// Returns the ranges of sealed blocks one after the other, with zeros for those that this slave
  /// lacks.
  func read(_ ranges: [BlockRange]) async throws(SegmentStoreError) -> [UInt8] {
    var bytes: [UInt8] = []
    var rest = ranges.map { range in
      let start = StoredKey.dateBytes + Int(range.offset)
      return (key: range.key, range: start..<start + Int(range.length))
    }[...]
    while let first = rest.first {
      var parts = await segments.store.readFirst(of: rest.map { ($0.key, $0.range) })
      if parts.isEmpty {
        // An outage of the disk or the bucket must not look like a loss.
        do {
          parts = [
            try await segments.store.readUnverified(key: first.key, range: first.range) ?? []
          ]
        } catch {
          guard case .damaged = error else { throw error }
          parts = [[]]
        }
      }
      for part in parts {
        let count = rest.removeFirst().range.count
        bytes += part.count == count ? part : Array(repeating: 0, count: count)
      }
    }
    return bytes
  }

  private var revision: UInt64 {
    segments.instance &+ changes.withLock { $0 } &+ UInt64(damaged.count)
  }

  /// A number that changes with each change of the blocks. Unlike `revision`, it also changes with
  /// new keys at the end.
  var stamp: UInt64 { revision &+ UInt64(segments.store.statistics().keys) << 40 }

  func list(after key: [UInt8]) -> ListBlocksReply {
    let revision = revision
    let keys = keys(after: key, limit: Self.maximumListed)
    return ListBlocksReply(keys: keys, more: keys.count == Self.maximumListed, revision: revision)
  }

  private func keys(after key: [UInt8], limit: Int) -> [[UInt8]] {
    let trash = segments.trash
    let damaged = damaged
    var found: [[UInt8]] = []
    var after = key.isEmpty ? nil : key
    while found.count < limit {
      let page = segments.store.keys(after: after, limit: limit - found.count).prefix {
        $0.count == BlockName.keyBytes
      }
      if page.isEmpty { break }
      found += page.filter { !trash.contains($0) && !damaged.contains($0) }
      after = page.last
    }
    return found
  }
}
