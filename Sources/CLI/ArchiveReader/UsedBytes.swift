import Base
import Enrollment
import MasterState
import SegmentStore
import SlaveCloud

/// Decides whether the archive needs damaged bytes of a slave's files.
///
/// Repair writes new records, and the damaged ones stay until a compaction. They are no fault then.
final class UsedBytes {
  private let archive: Archive
  /// The state with all objects; nil if only a part of it was built.
  private let state: StateMachine?
  /// The latest record of each block in the journal stores that were read so far.
  private var journals: [ObjectIdentifier: [[UInt8]: UInt64]] = [:]

  /// The size of a record's header, and of a whole record without key, such as a commit.
  private static let headerBytes: UInt64 = 32
  private static let segmentHeaderBytes: UInt64 = 64

  init(_ archive: Archive, _ state: StateMachine?) {
    self.archive = archive
    self.state = state
  }

  /// Whether a shadow or a block that is in use has damaged bytes, or may have had.
  ///
  /// - Parameter records: the records of the damaged file that can still be listed.
  func isInUse(
    _ damage: StoreCopy.Damage, among records: [StoreCopy.Record], of file: StoreCopy.File,
    in store: StoreCopy
  ) throws -> Bool {
    // A reader can do without hints, commits and the header of a segment.
    guard damage.file == file.name, damage.bytes.upperBound > Self.segmentHeaderBytes,
      damage.bytes.count > Self.headerBytes
    else { return false }
    let hit = records.filter { record in
      record.payload.map {
        let start = $0.lowerBound - Self.headerBytes - UInt64(record.key.count)
        return damage.bytes.overlaps(start..<$0.upperBound)
      } ?? false
    }
    if hit.isEmpty { return mayLackRecords(store) }
    return try hit.contains { record in
      guard case .part(_, let name) = StoredKey(record.key) else { return false }
      guard BlockName(name) != nil else { return try isInUse(shadow: name) }
      return blocks(in: store)[name] == record.sequence && neededBlocks(store).contains(name)
    }
  }

  private func isInUse(shadow name: [UInt8]) throws -> Bool {
    if let state { return try state.hasShadow(named: name) }
    return try archive.index.shadows(startingWith: name).contains { $0.deletion == nil }
  }

  /// Whether a store may lack something that is in use, if some of its records cannot be listed.
  func mayLackRecords(_ store: StoreCopy) -> Bool {
    // With all slaves, the check of the files names each shadow that is missing.
    guard archive.hasAllSlaves else { return true }
    guard isJournal(store) else { return false }
    let own = blocks(in: store)
    return neededBlocks(store).contains { own[$0] == nil }
  }

  private func isJournal(_ store: StoreCopy) -> Bool {
    archive.index.journals[store.identity] != nil
  }

  /// The blocks that a journal store should have: those that all other slaves keep, and of their
  /// roots the latest one.
  private func neededBlocks(_ store: StoreCopy) -> Set<[UInt8]> {
    let others = archive.index.stores.filter { isJournal($0) && $0.identity != store.identity }
    let kept = Dictionary(grouping: others.isEmpty ? [store] : others, by: \.identity).values
      .map { copies in Set(copies.flatMap { blocks(in: $0).keys }) }
    let common = kept.dropFirst().reduce(kept[0]) { $0.intersection($1) }
    let roots = common.filter { BlockName($0)?.isRoot == true }
    let latest = roots.max { BlockName($0)?.sequence ?? 0 < BlockName($1)?.sequence ?? 0 }
    return common.subtracting(roots.filter { $0 != latest })
  }

  /// Returns the keys of the store's blocks that are not deleted, each with the sequence number of
  /// its latest record.
  private func blocks(in store: StoreCopy) -> [[UInt8]: UInt64] {
    if let known = journals[ObjectIdentifier(store)] { return known }
    var latest: [[UInt8]: StoreCopy.Record] = [:]
    for file in store.files {
      // The listing of the archive has reported a file that cannot be read.
      for record in (try? store.records(of: file)) ?? []
      where record.sequence >= latest[record.key]?.sequence ?? 0 {
        latest[record.key] = record
      }
    }
    let live = latest.filter { $1.payload != nil }.mapValues(\.sequence)
    var blocks = live.filter { $0.key.count == BlockName.keyBytes }
    for key in live.keys {
      if case .deletion(let name, _) = StoredKey(key) { blocks[name] = nil }
    }
    journals[ObjectIdentifier(store)] = blocks
    return blocks
  }
}
