import Base

/// The settings of a segment store's compaction: how much garbage makes it worthwhile, and how fast
/// it may be.
public struct CompactionSettings: Sendable {
  /// The fraction of a segment that must be deleted or replaced records before it is compacted
  /// (0.05 to 1).
  public var garbageFraction: Double
  /// The approximate limit for bytes read and written each second; 0 for no limit.
  public var maximumBytesPerSecond: Int
  /// The size up to which a segment is compacted as soon as it has anything that a purge must
  /// remove. A later purge then need not rewrite it.
  public var promptSegmentBytes: UInt64 = 0

  public init(garbageFraction: Double = 0.5, maximumBytesPerSecond: Int = 0) {
    self.garbageFraction = garbageFraction
    self.maximumBytesPerSecond = maximumBytesPerSecond
  }
}

/// What one compaction of a segment store did.
public struct CompactionResult: Sendable, Equatable {
  /// The identifiers of the segments that the compaction has merged into one.
  public internal(set) var segments: [UInt64] = []
  public internal(set) var sizeBytesBefore: UInt64 = 0
  public internal(set) var sizeBytesAfter: UInt64 = 0
  public internal(set) var recordsKept = 0
}

/// A new segment file with the live records of some rolled segments, synchronized under its
/// temporary name.
struct CompactedSegment: Sendable {
  struct Move: Sendable {
    let key: [UInt8]
    let from: RecordLocation
    let toOffsetBytes: UInt64
  }

  let header: SegmentHeader
  let sources: [UInt64]
  let sizeBytes: UInt64
  let nextSequence: UInt64
  let moves: [Move]
  /// The size of the records in `moves`.
  let valueBytes: UInt64
  let hints: HintBuilder
}

/// Copies the live records of adjacent rolled segments into one file and keeps their sequence
/// numbers.
///
/// Readers and callers notice nothing until the writer replaces the sources with this file.
struct Compactor {
  let shared: Monitor<StoreState>
  let files: SegmentFiles
  let store: StoreIdentifier
  let throttle: Throttle
  /// Whether damaged bytes that no key points to are left out like other garbage.
  let dropsDamagedGarbage: Bool
  let shouldStop: () -> Bool

  /// Copies the live records of the sources into a temporary file.
  ///
  /// Throws `.damaged` if a segment has damage that is not dropped. Such a segment stays as
  /// evidence, and its valid records are still served.
  func copy(_ sources: [Segment]) throws(SegmentStoreError) -> (CompactedSegment, CompactionResult)
  {
    let header = SegmentHeader(
      segmentIdentifier: sources[0].identifier, store: store,
      firstSequence: sources[0].header?.firstSequence ?? 1,
      generation: (sources.map(\.generation).max() ?? 0) + 1,
      coversThrough: sources[sources.count - 1].coversThrough)
    var target: CompactionTarget
    do throws(DiskError) { target = try CompactionTarget(files, header) } catch {
      throw .disk(error)
    }
    do throws(SegmentStoreError) {
      let mayHaveEarlierValue = earlierValues(than: sources[0].identifier)
      for source in sources { try copy(source, to: &target, mayHaveEarlierValue) }
      if !sources.allSatisfy(\.file.isLocal) { try requireAllKeys(of: sources, in: target.moves) }
      let nextSequence = sources[sources.count - 1].nextSequence
      do throws(DiskError) { try target.finish(nextSequence) } catch { throw .disk(error) }
      target.result.segments = sources.map(\.identifier)
      target.result.sizeBytesBefore = sources.reduce(0) { $0 + $1.sizeBytes }
      target.result.sizeBytesAfter = target.sizeBytes
      let compacted = CompactedSegment(
        header: header, sources: sources.map(\.identifier), sizeBytes: target.sizeBytes,
        nextSequence: nextSequence, moves: target.moves, valueBytes: target.valueBytes,
        hints: target.hints)
      return (compacted, target.result)
    } catch {
      try? files.removeTemporarySegment(header.segmentIdentifier)
      throw error
    }
  }

  private func copy(
    _ source: Segment, to target: inout CompactionTarget,
    _ mayHaveEarlierValue: ([UInt8]) -> Bool
  ) throws(SegmentStoreError) {
    let window = SegmentWindow(
      file: source.file, sizeBytes: source.sizeBytes,
      capacityBytes: source.file.isLocal ? SegmentWindow.usualBytes : 16 << 20)
    var scanner = SegmentScanner(
      window: window, binding: source.binding,
      path: files.path(FileName.segment(source.identifier)))
    while let item = try scanner.next(collectingPayload: true) {
      if shouldStop() { throw .closed }
      guard case .record(let header, let key, let payload, let offset) = item else {
        // A read error may be temporary, and the bytes may be valid afterwards.
        if dropsDamagedGarbage, window.readError == nil,
          shared.withLock({ $0.keys(in: source, from: item.offset, to: scanner.offset).isEmpty })
        {
          continue
        }
        throw .damaged(item.damage(in: source.identifier, window.readError))
      }
      throttle.spend(bytes: Int(clamping: header.recordSizeBytes))
      guard header.isData else { continue }
      // Keep a value that its key points to, and a tombstone that hides an earlier value.
      let current = shared.withLock { $0.index[key]?.location.sequence }
      guard
        header.kind == .tombstone
          ? current == nil && mayHaveEarlierValue(key) : current == header.sequence
      else { continue }
      throttle.spend(bytes: Int(clamping: header.recordSizeBytes))
      let location = RecordLocation(of: header, in: source.identifier, at: offset)
      do throws(DiskError) {
        try target.append(header, key, payload ?? [], from: location)
      } catch { throw .disk(error) }
    }
  }

  /// Throws unless all live records of the sources were copied. A hostile bucket can forge
  /// checksums, and so leave records out.
  private func requireAllKeys(of sources: [Segment], in moves: [CompactedSegment.Move])
    throws(SegmentStoreError)
  {
    let isComplete = shared.withLock { state in
      let moved = Dictionary(moves.map { ($0.key, $0.from) }) { $1 }.reduce(UInt64(0)) {
        sum, move in
        let entry = state.index[move.key]
        return sum + (entry?.location == move.value ? entry?.recordSizeBytes ?? 0 : 0)
      }
      return moved == sources.reduce(0) { $0 + state.liveBytes[$1.identifier, default: 0] }
    }
    guard isComplete else {
      throw .damaged(
        SegmentDamage(kind: .unexpectedRecord, segmentIdentifier: sources[0].identifier))
    }
  }

  /// Returns a test whether a segment before `first` may have a value of a deleted key.
  private func earlierValues(than first: UInt64) -> ([UInt8]) -> Bool {
    let (isOldest, isUnsure, outdated) = shared.withLock {
      ($0.segments.first?.identifier == first, $0.startedWithDamage, $0.outdatedKeys(before: first))
    }
    if isOldest { return { _ in false } }
    // A bucket may still have an earlier segment as it was before its compaction.
    if isUnsure || files.bucket != nil { return { _ in true } }
    var hashes: Set<Int>?
    return { key in
      if hashes == nil { hashes = Set(outdated.joined()) }
      return hashes?.contains(key.hashValue) == true
    }
  }
}

/// The new file while it is written.
private struct CompactionTarget {
  let active: ActiveSegment
  private let staging = StagingBuffer()
  private(set) var sizeBytes = UInt64(SegmentHeader.sizeBytes)
  private(set) var moves: [CompactedSegment.Move] = []
  private(set) var valueBytes: UInt64 = 0
  private(set) var hints = HintBuilder()
  var result = CompactionResult()

  init(_ files: SegmentFiles, _ header: SegmentHeader) throws(DiskError) {
    let file = try files.beginSegment(header)
    active = ActiveSegment(
      identifier: header.segmentIdentifier, file: file,
      binding: RecordBinding(store: header.store, segmentIdentifier: header.segmentIdentifier),
      hints: HintBuilder(), sizeBytes: sizeBytes, synchronizedSizeBytes: sizeBytes)
    staging.begin(at: sizeBytes)
  }

  mutating func append(
    _ header: RecordHeader, _ key: [UInt8], _ payload: [UInt8], from location: RecordLocation
  ) throws(DiskError) {
    // Until all of the file is synchronized, none of it counts. So its records are one batch.
    let moved = RecordHeader(
      kind: header.kind, keySizeBytes: header.keySizeBytes, sequence: header.sequence,
      payloadSizeBytes: header.payloadSizeBytes, payloadChecksum: header.payloadChecksum,
      batchStart: UInt32(SegmentHeader.sizeBytes))
    try staging.append(moved, key, payload, active)
    hints.add(
      header.kind, key, sequence: header.sequence, offsetBytes: sizeBytes,
      payloadSizeBytes: header.payloadSizeBytes)
    if header.kind == .value {
      valueBytes += header.recordSizeBytes
      moves.append(CompactedSegment.Move(key: key, from: location, toOffsetBytes: sizeBytes))
    }
    sizeBytes += header.recordSizeBytes
    result.recordsKept += 1
  }

  mutating func finish(_ nextSequence: UInt64) throws(DiskError) {
    try staging.flush(to: active.file)
    let commit = RecordHeader.commit(sequence: nextSequence, offset: sizeBytes)
    try commit.write(to: active.file, binding: active.binding, at: sizeBytes)
    sizeBytes += commit.recordSizeBytes
    try active.file.synchronize()
  }
}

extension ScannedItem {
  /// Describes an item that is not a valid record.
  func damage(in segment: UInt64, _ readError: DiskError?) -> SegmentDamage {
    switch self {
    case .record(let header, let key, _, let offset):
      SegmentDamage(
        kind: .unexpectedRecord, segmentIdentifier: segment, offsetBytes: offset,
        sizeBytes: header.recordSizeBytes, key: header.isData ? key : nil)
    case .badPayload(let header, let key, let offset, let isTruncated):
      SegmentDamage(
        kind: readError.map { .unreadable($0) } ?? (isTruncated ? .truncated : .payload),
        segmentIdentifier: segment, offsetBytes: offset, sizeBytes: header.recordSizeBytes,
        key: header.isData ? key : nil,
        missingSequences: header.isData ? header.sequence...header.sequence : nil)
    case .unparseable(let offset, let size):
      SegmentDamage(
        kind: readError.map { .unreadable($0) } ?? .unparseable, segmentIdentifier: segment,
        offsetBytes: offset, sizeBytes: size)
    }
  }
}
