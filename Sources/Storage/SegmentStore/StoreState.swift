import Base

/// A segment that records are read from.
struct Segment {
  let identifier: UInt64
  let file: SegmentFile
  let binding: RecordBinding
  /// The segment's header; nil if it is damaged.
  let header: SegmentHeader?
  /// The synchronized bytes, perhaps with a commit record after them.
  var sizeBytes: UInt64
  /// The sequence number after the last record of this segment.
  var nextSequence: UInt64
  /// Garbage that the last compaction had to keep.
  var residueBytes: UInt64 = 0

  var generation: UInt32 { header?.generation ?? 0 }
  var coversThrough: UInt64 { header?.coversThrough ?? identifier }
}

/// The location of a key's latest record.
struct IndexEntry: Equatable {
  let location: RecordLocation
  let recordSizeBytes: UInt64
  /// The generation of the segment file. Compaction replaces the file and keeps its identifier.
  var generation: UInt32 = 0
}

/// The state that the writer, the readers and the callers share. Its lock is never held during disk
/// I/O.
///
/// Invariant: the index names only synchronized records of `segments`, and `segments` are sorted by
/// identifier.
struct StoreState {
  var index = OrderedIndex<IndexEntry>()
  var segments: [Segment] = []
  /// Segments that a compaction is replacing. Keys that are not moved yet point into them.
  private var replaced: [UInt64: Segment] = [:]
  /// Records whose payload recovery found damaged, by sequence number. Not in the index, because
  /// its entries move.
  var damages: [UInt64: SegmentDamage] = [:]
  /// Damaged segments. They stay as evidence until a purge.
  var uncompactable: Set<UInt64> = []
  /// Segments with payload bytes that no key points to: deleted, replaced, torn or damaged ones.
  var unpurged: Set<UInt64> = []
  /// The hashes of the keys of deleted and replaced values, by the segment that still has them.
  private var outdatedKeys: [UInt64: Set<Int>] = [:]
  /// Whether the start has met damage, which may hide values that a later start can read.
  var startedWithDamage = false
  /// The value of ``SegmentStoreConfiguration/needsPurge``.
  var needsPurge: @Sendable ([UInt8]) -> Bool = { _ in true }
  /// Bytes of the records that keys point to, by segment. Invariant: a segment counts each record
  /// of it that the index names.
  private(set) var liveBytes: [UInt64: UInt64] = [:]
  var status = SegmentStoreStatus.readWrite
  var liveSizeBytes: UInt64 = 0
  var nextSequence: UInt64 = 1
  var batches: UInt64 = 0
  var recordsWritten: UInt64 = 0
  var damagedReads: UInt64 = 0
  /// Whether a read has failed, and none has been seen to work since.
  var doubtsDisk = false
  var hintFailures: UInt64 = 0

  func segment(_ identifier: UInt64) -> Segment? {
    let place = firstPosition(of: segments.count) { segments[$0].identifier < identifier }
    return place < segments.count && segments[place].identifier == identifier
      ? segments[place] : nil
  }

  /// Returns the segment file that an index entry points into.
  func segment(of entry: IndexEntry) -> Segment {
    let identifier = entry.location.segmentIdentifier
    guard let segment = segment(identifier) else {
      preconditionFailure("the index names segment \(identifier), gone")
    }
    if segment.generation == entry.generation { return segment }
    guard let old = replaced[identifier], old.generation == entry.generation else {
      preconditionFailure(
        "generation \(entry.generation) of segment \(identifier), which has \(segment.generation)")
    }
    return old
  }

  /// Returns the keys whose latest record begins in this range of a segment. Visits every key.
  func keys(in segment: Segment, from start: UInt64, to end: UInt64) -> [[UInt8]] {
    var keys: [[UInt8]] = []
    index.visit { key, entry in
      if entry.location.segmentIdentifier == segment.identifier,
        entry.generation == segment.generation, (start..<end).contains(entry.location.offsetBytes)
      {
        keys.append(key)
      }
    }
    return keys
  }

  /// Returns the hashes of the keys that have a deleted or replaced value before this segment.
  func outdatedKeys(before identifier: UInt64) -> [Set<Int>] {
    outdatedKeys.filter { $0.key < identifier }.map(\.value)
  }

  /// Points the key to `entry`. Returns the previous entry.
  @discardableResult
  mutating func setEntry(_ key: [UInt8], _ entry: IndexEntry) -> IndexEntry? {
    let previous = index.set(key, to: entry)
    if let previous { forget(previous, of: key) }
    countLive(entry, 1)
    return previous
  }

  mutating func removeEntry(_ key: [UInt8]) {
    if let previous = index.remove(key) { forget(previous, of: key) }
  }

  private mutating func forget(_ entry: IndexEntry, of key: [UInt8]) {
    countLive(entry, -1)
    outdatedKeys[entry.location.segmentIdentifier, default: []].insert(key.hashValue)
    if needsPurge(key) { unpurged.insert(entry.location.segmentIdentifier) }
  }

  private mutating func countLive(_ entry: IndexEntry, _ sign: Int) {
    let identifier = entry.location.segmentIdentifier
    if sign > 0 {
      liveSizeBytes += entry.recordSizeBytes
      liveBytes[identifier, default: 0] += entry.recordSizeBytes
    } else {
      assert(
        entry.recordSizeBytes <= liveBytes[identifier, default: 0],
        "a record of \(entry.recordSizeBytes) bytes in segment \(identifier), which has "
          + "\(liveBytes[identifier, default: 0]) live bytes")
      liveSizeBytes -= entry.recordSizeBytes
      liveBytes[identifier, default: 0] -= entry.recordSizeBytes
    }
  }

  /// Puts the compacted file in the first source's place. Keys still point into the sources.
  mutating func beginReplacement(_ segment: Segment) {
    guard let place = segments.firstIndex(where: { $0.identifier == segment.identifier }) else {
      preconditionFailure("segment \(segment.identifier) is not there to be replaced")
    }
    replaced[segment.identifier] = segments[place]
    segments[place] = segment
  }

  /// Points keys into the compacted file, unless they have a newer record.
  mutating func move(_ moves: ArraySlice<CompactedSegment.Move>, to segment: Segment) {
    for move in moves {
      guard let entry = index[move.key], entry.location.sequence == move.from.sequence else {
        continue
      }
      let location = RecordLocation(
        segmentIdentifier: segment.identifier, offsetBytes: move.toOffsetBytes,
        payloadSizeBytes: move.from.payloadSizeBytes, sequence: move.from.sequence)
      setEntry(
        move.key,
        IndexEntry(
          location: location, recordSizeBytes: entry.recordSizeBytes,
          generation: segment.generation))
    }
  }

  /// Removes the sources after all keys were moved.
  mutating func endReplacement(by compacted: CompactedSegment) {
    let identifier = compacted.header.segmentIdentifier
    let sources = compacted.sources
    uncompactable.subtract(sources)
    unpurged.subtract(sources)
    for source in sources { outdatedKeys[source] = nil }
    // A key may have been deleted or replaced after its record was copied.
    if liveBytes[identifier, default: 0] < compacted.valueBytes {
      unpurged.insert(identifier)
      let late = compacted.moves.filter { index[$0.key]?.location.sequence != $0.from.sequence }
      outdatedKeys[identifier] = Set(late.map(\.key.hashValue))
    }
    replaced[identifier] = nil
    segments.removeAll { sources.contains($0.identifier) && $0.identifier != identifier }
    for source in sources where source != identifier { liveBytes[source] = nil }
    guard let place = segments.firstIndex(where: { $0.identifier == identifier }) else { return }
    let used =
      liveBytes[identifier, default: 0] + UInt64(SegmentHeader.sizeBytes + RecordHeader.sizeBytes)
    segments[place].residueBytes = segments[place].sizeBytes - min(segments[place].sizeBytes, used)
  }

  /// Removes the segments up to `identifier`, and every key whose record they hold.
  mutating func dropSegments(through identifier: UInt64) {
    segments.removeAll { $0.identifier <= identifier }
    liveBytes = liveBytes.filter { $0.key > identifier }
    unpurged = unpurged.filter { $0 > identifier }
    outdatedKeys = outdatedKeys.filter { $0.key > identifier }
    var droppedSizeBytes: UInt64 = 0
    index.removeAll { entry in
      guard entry.location.segmentIdentifier <= identifier else { return false }
      droppedSizeBytes += entry.recordSizeBytes
      return true
    }
    liveSizeBytes -= droppedSizeBytes
  }
}
