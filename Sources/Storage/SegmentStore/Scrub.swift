import Base

/// The position (a segment file and an offset) at which a scrub continues. A scrub verifies all
/// checksums of a store. If that file was compacted in the meantime, the scrub reads it from its
/// start.
public struct ScrubPosition: Sendable, Equatable {
  public internal(set) var segmentIdentifier: UInt64
  public internal(set) var generation: UInt32 = 0
  public internal(set) var offsetBytes: UInt64 = 0

  /// The position at the start of the store's first segment, whatever its identifier.
  public static let start = ScrubPosition(segmentIdentifier: 0)
}

/// Damage that a scrub (a verification of a store's checksums) found, with the keys whose payloads
/// the damage destroyed.
public struct ScrubFinding: Sendable, Equatable {
  public let damage: SegmentDamage
  /// The keys whose latest record is in the damaged range. The list is empty if only deleted or
  /// replaced records are damaged.
  public let keys: [[UInt8]]
}

/// The result of one step of a scrub, which verifies the checksums of a store.
public struct ScrubStep: Sendable, Equatable {
  /// The position at which the next step of the scrub continues, or nil if the scrub has reached
  /// the end.
  public internal(set) var next: ScrubPosition?
  public internal(set) var sizeBytes: UInt64 = 0
  public internal(set) var records = 0
  public internal(set) var findings: [ScrubFinding] = []
}

/// Reads and verifies records that may not have been read for years. Runs on a reader thread.
struct Scrubber {
  let shared: Monitor<StoreState>
  let files: SegmentFiles

  func step(from position: ScrubPosition, maximumBytes: Int) throws(SegmentStoreError) -> ScrubStep
  {
    let segments = shared.withLock { $0.segments }
    var step = ScrubStep()
    guard let segment = segments.first(where: { $0.identifier >= position.segmentIdentifier })
    else {
      return step
    }
    let goesOn =
      segment.identifier == position.segmentIdentifier
      && segment.generation == position.generation && position.offsetBytes > 0
    let isRolled = segment.identifier != segments.last?.identifier
    if !goesOn {
      try checkFiles(of: segment, isRolled: isRolled, &step)
      try checkMark(of: segment)
    }
    let start = goesOn ? position.offsetBytes : UInt64(SegmentHeader.sizeBytes)
    let end = try checkRecords(of: segment, from: start, maximumBytes, &step)
    if step.findings.isEmpty { try compareCopy(of: segment, (goesOn ? start : 0)..<end) }
    if end < segment.sizeBytes {
      step.next = ScrubPosition(
        segmentIdentifier: segment.identifier, generation: segment.generation, offsetBytes: end)
    } else if isRolled {
      step.next = ScrubPosition(segmentIdentifier: segment.identifier + 1)
    }
    return step
  }

  /// Compares a verified range of a local segment with the bucket's copy. If they differ, the
  /// segment is uploaded again.
  private func compareCopy(of segment: Segment, _ range: Range<UInt64>) throws(SegmentStoreError) {
    let state = segment.file.state
    guard state.isLocal, !state.isSuspect, let upload = state.upload, let bucket = files.bucket
    else { return }
    for offset in stride(from: range.lowerBound, to: range.upperBound, by: 4 << 20) {
      let isEqual = try failing {
        let own = try segment.file.read(
          at: offset, count: Int(min(4 << 20, range.upperBound - offset)))
        var copy = [UInt8](repeating: 0, count: own.count)
        let count = try copy.withUnsafeMutableBytes {
          try bucket.read(upload.name.segmentKey, into: $0, at: offset)
        }
        return count == own.count && copy == own
      }
      guard isEqual else { return segment.file.setSuspect(true) }
    }
  }

  /// Stores the segment's mark again if the bucket has damaged it. Only a rebuild needs the mark.
  private func checkMark(of segment: Segment) throws(SegmentStoreError) {
    guard let upload = segment.file.state.upload, let reader = files.bucket else { return }
    let options = reader.options
    try failing {
      guard let mark = try reader.objects.mark(of: upload.name) else { return }
      if mark.isIntact, UploadRecord.decode(mark.bytes) == upload { return }
      try BucketClaim(options, files).verify()
      try files.putMark(upload, of: segment, into: options.bucket)
    }
  }

  /// Verifies the segment's header and its hint file.
  private func checkFiles(of segment: Segment, isRolled: Bool, _ step: inout ScrubStep)
    throws(SegmentStoreError)
  {
    let found: FileBlockResult<SegmentHeader>
    do throws(DiskError) {
      let bytes = try segment.file.read(at: 0, count: SegmentHeader.sizeBytes)
      found = SegmentHeader.decode(bytes)
    } catch  where error.isRemote { throw SegmentStoreError(error) } catch { found = .damaged }
    step.sizeBytes += UInt64(SegmentHeader.sizeBytes)
    if case .valid(let header) = found, header == segment.header {
    } else {
      let damage = SegmentDamage(
        kind: .segmentHeader, segmentIdentifier: segment.identifier,
        sizeBytes: UInt64(SegmentHeader.sizeBytes))
      step.findings.append(ScrubFinding(damage: damage, keys: []))
    }
    guard isRolled, let header = segment.header else { return }
    switch files.readHint(segment.identifier, segmentSizeBytes: segment.sizeBytes) {
    case nil, .unsupportedVersion: break
    case .valid(let hint) where hint.store == header.store: break
    case .valid, .damaged:
      let damage = SegmentDamage(kind: .hints, segmentIdentifier: segment.identifier)
      step.findings.append(ScrubFinding(damage: damage, keys: []))
    }
  }

  private func checkRecords(
    of segment: Segment, from start: UInt64, _ maximumBytes: Int, _ step: inout ScrubStep
  ) throws(SegmentStoreError) -> UInt64 {
    let window = SegmentWindow(file: segment.file, sizeBytes: segment.sizeBytes)
    var scanner = SegmentScanner(
      window: window, binding: segment.binding,
      path: files.path(FileName.segment(segment.identifier)), offset: start)
    var end = start
    while end - start < UInt64(maximumBytes), let item = try scanner.next() {
      end = scanner.offset
      if case .record = item {
        step.records += 1
        continue
      }
      let damage = item.damage(in: segment.identifier, window.readError)
      let keys = shared.withLock {
        $0.keys(in: segment, from: item.offset, to: end)
      }
      step.findings.append(ScrubFinding(damage: damage, keys: keys))
    }
    step.sizeBytes += end - start
    return end
  }
}
