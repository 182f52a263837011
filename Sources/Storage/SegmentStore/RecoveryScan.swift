import Base

/// Reads one segment at the start.
extension Recovery {
  /// A damaged range of the scanned segment, with the state to restore if it turns out to be a torn
  /// write.
  struct SuspectStretch {
    let damageIndex: Int
    let offset: UInt64
    let sizeBytes: UInt64
    let expectedBefore: UInt64?
    /// The key whose record is damaged, and the entry that it had before.
    let marked: (key: [UInt8], previous: IndexEntry?)?
  }

  /// What the scan of a segment found at its end.
  struct SegmentTail {
    /// The offset before which everything was synchronized before something after it was written.
    var provenEnd = UInt64(SegmentHeader.sizeBytes)
    /// The end of the last valid record.
    var goodEnd = UInt64(SegmentHeader.sizeBytes)
    var endsWithCommit = true
    var suspects: [SuspectStretch] = []
    var hints = HintBuilder()
    /// Whether sequence numbers may be missing, because compaction left records out.
    let mayJump: Bool
  }

  /// Scans a segment into the index. Repairs the last segment and returns it for appending if
  /// possible.
  mutating func scan(
    _ candidate: Candidate, store: StoreIdentifier, isLast: Bool
  ) throws(SegmentStoreError) -> ActiveSegment? {
    let identifier = candidate.identifier
    generation = candidate.header?.generation ?? 0
    if let header = candidate.header {
      guard header.store == store && header.segmentIdentifier == identifier else {
        addDamage(.foreignSegment, identifier, offset: 0, size: candidate.sizeBytes)
        explanation = .damage(index: report.damages.count - 1)
        return nil
      }
      let isInOrder = checkSequence(header.firstSequence, identifier, offset: 0, size: 0)
      if !isLast, isInOrder, takeHints(candidate, header) { return nil }
    } else {
      addDamage(.segmentHeader, identifier, offset: 0, size: UInt64(SegmentHeader.sizeBytes))
    }
    if !candidate.file.isLocal, let bucket = files.bucket, bucket.needsCheck {
      bucket.setVerified(try BucketClaim(bucket.options, files).verify() != nil)
    }
    let damagesBefore = report.damages.count
    let binding = RecordBinding(store: store, segmentIdentifier: identifier)
    let window = SegmentWindow(file: candidate.file, sizeBytes: candidate.sizeBytes)
    var scanner = SegmentScanner(
      window: window, binding: binding, path: files.path(FileName.segment(identifier)))
    var tail = SegmentTail(mayJump: (candidate.header?.generation ?? 0) > 0)
    while let item = try scanner.next() { add(item, identifier, candidate.sizeBytes, &tail) }
    if let error = window.readError {
      addDamage(.unreadable(error), identifier, offset: 0, size: candidate.sizeBytes)
      if isLast && state.status == .readWrite {
        state.status = .readOnly(.unreadableTail(segmentIdentifier: identifier))
      }
    }
    var sizeBytes = candidate.sizeBytes
    var active: ActiveSegment?
    if let file = candidate.writable, candidate.header != nil, window.readError == nil,
      sizeBytes < UInt64(UInt32.max) - UInt64(RecordHeader.sizeBytes)
    {
      let repaired = repairTail(candidate, binding, tail)
      sizeBytes = repaired.sizeBytes
      active = ActiveSegment(
        identifier: identifier, file: file, binding: binding, hints: tail.hints,
        sizeBytes: sizeBytes, synchronizedSizeBytes: repaired.synchronizedSizeBytes)
    }
    state.segments.append(
      Segment(
        identifier: identifier, file: candidate.file, binding: binding,
        header: candidate.header, sizeBytes: sizeBytes, nextSequence: expectedSequence ?? 1))
    if !isLast, let header = candidate.header, report.damages.count == damagesBefore {
      renewHints(header, tail.hints, sizeBytes)
    }
    return state.status == .readWrite ? active : nil
  }

  private mutating func add(
    _ item: ScannedItem, _ segment: UInt64, _ fileSize: UInt64, _ tail: inout SegmentTail
  ) {
    let expectedBefore = expectedSequence
    var marked: (key: [UInt8], previous: IndexEntry?)?
    switch item {
    case .record(let header, let key, _, let offset):
      takeGood(header, key, segment, offset, &tail)
      tail.provenEnd = max(tail.provenEnd, UInt64(header.batchStart))
      tail.goodEnd = offset + header.recordSizeBytes
      tail.endsWithCommit = header.kind == .commit
      return
    case .badPayload(let header, let key, let offset, let isTruncated):
      tail.provenEnd = max(tail.provenEnd, UInt64(header.batchStart))
      let size = isTruncated ? fileSize - offset : header.recordSizeBytes
      if tail.mayJump { skip(to: header.sequence) }
      let isExpected =
        header.isData && checkSequence(header.sequence, segment, offset: offset, size: size)
      addDamage(
        isTruncated ? .truncated : .payload, segment, offset: offset, size: size,
        key: header.isData ? key : nil,
        missing: isExpected ? header.sequence...header.sequence : nil)
      if isExpected {
        expectedSequence = header.sequence + 1
        let entry = IndexEntry(
          location: RecordLocation(of: header, in: segment, at: offset),
          recordSizeBytes: header.recordSizeBytes, generation: generation)
        state.damages[header.sequence] = report.damages.last
        marked = (key, state.setEntry(key, entry))
      }
    case .unparseable(let offset, let size):
      addDamage(.unparseable, segment, offset: offset, size: size)
      explanation = .damage(index: report.damages.count - 1)
    }
    state.unpurged.insert(segment)
    tail.hints.giveUp()
    let index = report.damages.count - 1
    tail.suspects.append(
      SuspectStretch(
        damageIndex: index, offset: item.offset, sizeBytes: report.damages[index].sizeBytes,
        expectedBefore: expectedBefore, marked: marked))
  }

  private mutating func takeGood(
    _ header: RecordHeader, _ key: [UInt8], _ segment: UInt64, _ offset: UInt64,
    _ tail: inout SegmentTail
  ) {
    if header.kind == .void {
      report.sealedSizeBytes += header.recordSizeBytes
      explanation = .sealedHole
      // A hint file would hide the bytes of the hole from a purge after the next start.
      state.unpurged.insert(segment)
      tail.hints.giveUp()
      return
    }
    if tail.mayJump { skip(to: header.sequence) }
    guard checkSequence(header.sequence, segment, offset: offset, size: header.recordSizeBytes)
    else {
      tail.hints.giveUp()
      state.unpurged.insert(segment)
      addDamage(
        .sequenceRepeated, segment, offset: offset, size: header.recordSizeBytes,
        key: header.isData ? key : nil)
      return
    }
    switch header.kind {
    case .commit, .void: return
    case .value, .tombstone:
      apply(
        HintEntry(
          kind: header.kind, key: key, sequence: header.sequence, offsetBytes: offset,
          payloadSizeBytes: header.payloadSizeBytes), segment)
      tail.hints.add(
        header.kind, key, sequence: header.sequence, offsetBytes: offset,
        payloadSizeBytes: header.payloadSizeBytes)
    }
    expectedSequence = header.sequence + 1
  }

  mutating func apply(_ entry: HintEntry, _ segment: UInt64) {
    if entry.kind == .tombstone {
      report.tombstones += 1
      state.removeEntry(entry.key)
    } else {
      report.valueRecords += 1
      state.setEntry(
        entry.key,
        IndexEntry(
          location: RecordLocation(
            segmentIdentifier: segment, offsetBytes: entry.offsetBytes,
            payloadSizeBytes: entry.payloadSizeBytes, sequence: entry.sequence),
          recordSizeBytes: entry.recordSizeBytes, generation: generation))
    }
  }

  /// Accepts a gap in the sequence numbers that compaction left.
  private mutating func skip(to sequence: UInt64) {
    if sequence > expectedSequence ?? sequence { expectedSequence = sequence }
  }

  /// Compares a sequence number with the expected one.
  ///
  /// If numbers are missing, attributes them to the damage before them or reports a gap. Returns
  /// false for a number that an earlier record has.
  @discardableResult
  private mutating func checkSequence(
    _ sequence: UInt64, _ segment: UInt64, offset: UInt64, size: UInt64
  ) -> Bool {
    let expected = expectedSequence ?? sequence
    guard sequence >= expected else { return false }
    if sequence > expected {
      let missing = expected...(sequence - 1)
      switch explanation {
      case .damage(let index): report.damages[index].missingSequences = missing
      case .sealedHole: break
      case .none: addDamage(.sequenceGap, segment, offset: offset, size: size, missing: missing)
      }
    }
    explanation = .none
    expectedSequence = sequence
    return true
  }
}
