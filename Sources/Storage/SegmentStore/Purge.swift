import Base

/// The files and bucket objects in which a purge may have left deleted bytes.
public struct PurgeResult: Sendable, Equatable {
  /// The names of the segment files that could not be purged: they have a read error, a damaged
  /// header, or a damaged record that a key points to.
  public internal(set) var damagedFiles: [String] = []
  /// The names of the files in the store's folder that the store does not use.
  public internal(set) var unknownFiles: [String] = []
  /// Messages for the operator about objects that stay in the bucket although they may contain
  /// deleted bytes.
  public internal(set) var bucketRemarks: [String] = []
}

extension SegmentStore {
  /// Removes the bytes of all payloads that were deleted or replaced so far, from the store's files
  /// and from all versions of those files in its bucket. Returns the places that may still have
  /// such bytes.
  ///
  /// Rewrites one segment file at a time, and never while ``compact(_:)`` does. Reads and writes
  /// continue. After an error or a cancellation, the next purge continues with the remaining files.
  ///
  /// - Parameter maximumBytesPerSecond: the limit for the bytes read and written; 0 for no limit.
  public func purge(maximumBytesPerSecond: Int = 0) async throws -> PurgeResult {
    if case .readOnly(let reason) = status { throw SegmentStoreError.readOnly(reason) }
    try await uploadDeletions()
    let last = shared.withLock { $0.segments.last?.identifier ?? 0 }
    if shared.withLock({ $0.unpurged.contains(last) }) { try await roll() }
    var result = PurgeResult()
    // Visit each segment once, so that later deletions cannot keep the purge from ending.
    var done: UInt64 = 0
    while true {
      try Task.checkCancellation()
      // The disk need not hold more than one compacted segment.
      if done > 0 { _ = try await synchronizeBucket(sweeps: false) }
      do {
        guard let next = try await purgeFirst(in: done + 1..<last + 1, maximumBytesPerSecond)
        else { break }
        done = next
      } catch SegmentStoreError.damaged(let damage) {
        done = damage.segmentIdentifier
        result.damagedFiles.append(FileName.segment(done))
      } catch SegmentStoreError.closed where Task.isCancelled {
        throw CancellationError()
      }
    }
    result.unknownFiles = try await compactions.run { [self] () throws(SegmentStoreError) in
      // Another compaction may have failed to remove its sources.
      if case .readOnly(let reason) = status { throw .readOnly(reason) }
      do throws(DiskError) { return try sweepFolder() } catch { throw .disk(error) }
    }
    result.bucketRemarks = try await synchronizeBucket(sweeps: true).remarks
    return result
  }

  /// Returns when a rebuild from the bucket can no longer undo the deletions before the call. Does
  /// nothing without a bucket.
  ///
  /// Deleted bytes that only the disk has are not uploaded, because a lock could keep them.
  private func uploadDeletions() async throws {
    guard let uploader else { return }
    // In an outage, repeated calls must not make a segment each.
    if !uploader.status.problem.isEmpty { _ = try await synchronizeBucket(sweeps: false) }
    try await uploader.holdingUploads {
      try await roll()
      let segments = shared.withLock { $0.segments }.dropLast()
      for segment in segments where segment.file.state.upload == nil {
        do {
          _ = try await purgeFirst(in: segment.identifier..<segment.identifier + 1, 0)
        } catch SegmentStoreError.damaged {}
      }
    }
    let rolled = shared.withLock { $0.segments.last?.identifier ?? 0 }
    _ = try await synchronizeBucket(sweeps: false)
    guard uploader.hasUploaded(before: rolled) else { throw SegmentStoreError.overloaded }
  }

  private func roll() async throws {
    let failure: SegmentStoreError? = await withCheckedContinuation { continuation in
      roll { continuation.resume(returning: $0) }
    }
    if let failure { throw failure }
  }

  /// Compacts the first segment in the range that needs it, and returns its identifier.
  private func purgeFirst(in range: Range<UInt64>, _ bytesPerSecond: Int) async throws -> UInt64? {
    let isCancelled = Locked(false)
    // Choose on the compaction thread: a running compaction may move deleted bytes to another file.
    let job: @Sendable () throws(SegmentStoreError) -> UInt64? = {
      [self] () throws(SegmentStoreError) in
      let segment = shared.withLock { state in
        state.segments.dropLast().first {
          range.contains($0.identifier) && state.unpurged.contains($0.identifier)
        }
      }
      guard let segment else { return nil }
      guard segment.header != nil else {
        throw .damaged(SegmentDamage(kind: .segmentHeader, segmentIdentifier: segment.identifier))
      }
      _ = try replace(
        [segment], bytesPerSecond: bytesPerSecond, dropsDamagedGarbage: true,
        isCancelled: { isCancelled.withLock { $0 } })
      return segment.identifier
    }
    return try await withTaskCancellationHandler {
      try await compactions.run(job)
    } onCancel: {
      isCancelled.withLock { $0 = true }
    }
  }

  /// Removes the files of failed compactions and returns the names of unknown files. Runs on the
  /// compaction thread.
  private func sweepFolder() throws(DiskError) -> [String] {
    let known = Set(shared.withLock { $0.segments.map(\.identifier) })
    // The writer may be creating later segments.
    let active = known.max() ?? 0
    var unknown: [String] = []
    for name in try files.disk.listDirectory(files.directory).sorted() {
      if Recovery.isTemporary(name) {
        let base = String(name.dropLast(FileName.temporarySuffix.count))
        if let identifier = FileName.segmentIdentifier(of: base), identifier < active {
          try files.removeTemporarySegment(identifier)
        }
      } else if let identifier = FileName.segmentIdentifier(of: name) {
        if identifier < active && !known.contains(identifier) { unknown.append(name) }
      } else if FileName.hintIdentifier(of: name) ?? FileName.uploadIdentifier(of: name) == nil,
        !FileName.fixed.contains(name)
      {
        unknown.append(name)
      }
    }
    try files.disk.synchronizeDirectory(files.directory)
    return unknown
  }
}
