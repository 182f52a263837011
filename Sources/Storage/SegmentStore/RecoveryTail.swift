import Base

/// Repairs the end of the last segment. A crash can damage nothing else.
extension Recovery {
  private static let copyBytes = 1 << 20

  /// Decides for each damaged range of the last segment whether it may be a torn write. Cuts or
  /// seals these ranges and makes everything else durable.
  ///
  /// Damage before `provenEnd` is corruption and stays reported. After it, there is at most the
  /// last batch, which may or may not have been acknowledged. Its damaged end is cut off; holes
  /// with valid records after them are sealed.
  mutating func repairTail(
    _ candidate: Candidate, _ binding: RecordBinding, _ tail: SegmentTail
  ) -> (sizeBytes: UInt64, synchronizedSizeBytes: UInt64) {
    let provenEnd = tail.provenEnd
    let goodEnd = tail.goodEnd
    let unproven = tail.suspects.filter { $0.offset >= provenEnd }
    for stretch in unproven.reversed() { restoreEntry(stretch) }
    let holes = unproven.filter { $0.offset < goodEnd && isSealable($0) }
    for hole in holes { report.damages[hole.damageIndex].kind = .unprovenBatch }
    let cut = unproven.filter { $0.offset >= goodEnd }
    let keptEnd = cut.first?.offset ?? candidate.sizeBytes
    if let first = cut.first {
      expectedSequence = first.expectedBefore
      reportCut(cut, candidate)
    }

    let endsWithCommit = tail.endsWithCommit && goodEnd == keptEnd
    let isIntact =
      endsWithCommit && cut.isEmpty && holes.isEmpty
      && keptEnd <= provenEnd + UInt64(RecordHeader.sizeBytes)
    if isIntact { return (keptEnd, provenEnd) }
    repairFile(candidate, binding, provenEnd..<max(provenEnd, keptEnd), holes)
    return (writeCommit(candidate, binding, at: keptEnd), keptEnd)
  }

  /// Restores the previous entry of a key whose damaged record was never acknowledged.
  private mutating func restoreEntry(_ stretch: SuspectStretch) {
    guard let (key, previous) = stretch.marked, let entry = state.index[key],
      state.damages[entry.location.sequence] == report.damages[stretch.damageIndex]
    else { return }
    state.damages[entry.location.sequence] = nil
    if let previous { state.setEntry(key, previous) } else { state.removeEntry(key) }
  }

  private func isSealable(_ stretch: SuspectStretch) -> Bool {
    (UInt64(RecordHeader.sizeBytes)...UInt64(UInt32.max)).contains(stretch.sizeBytes)
  }

  private mutating func reportCut(_ cut: [SuspectStretch], _ candidate: Candidate) {
    let start = cut[0].offset
    report.tailCut = RecoveryReport.TailCut(
      offsetBytes: start, sizeBytes: candidate.sizeBytes - start,
      keys: cut.compactMap { report.damages[$0.damageIndex].key })
    report.damages.removeAll {
      $0.segmentIdentifier == candidate.identifier && $0.offsetBytes >= start
    }
  }

  /// Cuts the file, rewrites the unproven bytes, seals the holes and synchronizes.
  ///
  /// The bytes are rewritten because, after a failed synchronization, the kernel may treat pages as
  /// clean that never reached the disk.
  private mutating func repairFile(
    _ candidate: Candidate, _ binding: RecordBinding, _ unproven: Range<UInt64>,
    _ holes: [SuspectStretch]
  ) {
    guard let file = candidate.writable else { return }
    _ = repair { () throws(DiskError) in
      if unproven.upperBound < candidate.sizeBytes {
        try file.truncate(toSizeBytes: unproven.upperBound)
      }
      var position = unproven.lowerBound
      while position < unproven.upperBound {
        let count = Int(min(UInt64(Self.copyBytes), unproven.upperBound - position))
        try Self.rewrite(file, at: position, count: count)
        position += UInt64(count)
      }
      for hole in holes {
        try Self.seal(file, binding, hole, batchStart: unproven.lowerBound)
      }
      try file.synchronize()
    }
  }

  private static func rewrite(
    _ file: any DiskFile, at position: UInt64, count: Int
  ) throws(DiskError) {
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 16)
    defer { buffer.deallocate() }
    let found = try file.read(into: buffer, at: position)
    try file.write(UnsafeRawBufferPointer(rebasing: buffer[..<found]), at: position)
  }

  /// Writes a void record over the start of a hole. The other bytes of the hole become its payload,
  /// so that they can still be examined.
  private static func seal(
    _ file: any DiskFile, _ binding: RecordBinding, _ hole: SuspectStretch, batchStart: UInt64
  ) throws(DiskError) {
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: copyBytes, alignment: 16)
    defer { buffer.deallocate() }
    var checksum: UInt32 = 0
    var position = hole.offset + UInt64(RecordHeader.sizeBytes)
    let end = hole.offset + hole.sizeBytes
    while position < end {
      let wanted = Int(min(UInt64(copyBytes), end - position))
      let part = UnsafeMutableRawBufferPointer(rebasing: buffer[..<wanted])
      guard try file.read(into: part, at: position) == wanted else {
        preconditionFailure(
          "a hole of \(hole.sizeBytes) bytes at \(hole.offset) is longer than its file")
      }
      checksum = Checksum.crc32c(UnsafeRawBufferPointer(part), continuing: checksum)
      position += UInt64(wanted)
    }
    let header = RecordHeader(
      kind: .void, keySizeBytes: 0, sequence: hole.expectedBefore ?? 1,
      payloadSizeBytes: Int(hole.sizeBytes) - RecordHeader.sizeBytes, payloadChecksum: checksum,
      batchStart: UInt32(batchStart))
    header.encode(key: [], to: buffer.baseAddress!, binding: binding, offset: hole.offset)
    try file.write(
      UnsafeRawBufferPointer(rebasing: buffer[..<RecordHeader.sizeBytes]), at: hole.offset)
  }

  /// Appends a commit record without waiting until it is durable. Returns the new size.
  private mutating func writeCommit(
    _ candidate: Candidate, _ binding: RecordBinding, at offset: UInt64
  ) -> UInt64 {
    guard offset > UInt64(SegmentHeader.sizeBytes) else { return offset }
    let commit = RecordHeader.commit(sequence: expectedSequence ?? 1, offset: offset)
    let isWritten = repair { () throws(DiskError) in
      if let file = candidate.writable { try commit.write(to: file, binding: binding, at: offset) }
    }
    return isWritten ? offset + UInt64(RecordHeader.sizeBytes) : offset
  }
}
