import Base

/// The only code that changes the files of a store.
///
/// It takes the queued writes as a batch, writes them and synchronizes once. Only then does it make
/// the records visible to readers and answer the callers. Everything below `shared` is confined to
/// ``runWaiting()``, whose calls never overlap.
final class SegmentWriter: @unchecked Sendable {
  let queue = Locked(WriteQueue())
  private let steps = BlockingQueue()
  let shared: Monitor<StoreState>
  let files: SegmentFiles
  let configuration: SegmentStoreConfiguration
  let store: StoreIdentifier
  private let lock: any DiskLock

  private var backlog: ArraySlice<PendingWrite> = []
  /// The segment that is written to. Invariant: it is the last one of the shared state.
  var active: ActiveSegment?
  private var nextSequence: UInt64
  private let staging: StagingBuffer

  init(
    recovered: RecoveredStore, shared: Monitor<StoreState>, files: SegmentFiles,
    configuration: SegmentStoreConfiguration, lock: any DiskLock
  ) {
    self.shared = shared
    self.files = files
    self.configuration = configuration
    self.lock = lock
    store = recovered.store
    active = recovered.active
    nextSequence = recovered.state.nextSequence
    staging = StagingBuffer()
  }

  /// Queues all of the writes or none. Returns the reason for a refusal.
  func submit(_ writes: [PendingWrite]) -> SegmentStoreError? {
    changeQueue { $0.accept(writes, configuration) }
  }

  /// Refuses further writes. The queued ones are still performed.
  func close() { changeQueue { $0.close() } }

  private func changeQueue<Value>(_ change: (inout WriteQueue) -> Value) -> Value {
    let (value, wasAwake) = queue.withLock { (change(&$0), exchange(&$0.isAwake, with: true)) }
    if !wasAwake, !configuration.isStepped { steps.submit { self.runWaiting() } }
    return value
  }

  /// Performs the queued writes on the calling thread, and then closes a store that is closing.
  func runWaiting() {
    while true {
      let hasBacklog = !backlog.isEmpty
      switch queue.withLock({ $0.next(hasBacklog: hasBacklog) }) {
      case .write(let incoming):
        backlog = hasBacklog ? backlog + incoming : incoming[...]
        performOrFail()
      case .rest: return
      case .finish: return finish()
      }
    }
  }

  private func performOrFail() {
    if let failure = shared.withLock({ Self.failure(of: $0.status) }) {
      for write in takeFirst(backlog.count) { write.completion.fail(failure) }
    } else {
      do throws(BatchFailure) { try performNext() } catch {
        shared.withLock { $0.status = .readOnly(error.reason) }
      }
    }
  }

  private static func failure(of status: SegmentStoreStatus) -> SegmentStoreError? {
    if case .readOnly(let reason) = status { .readOnly(reason) } else { nil }
  }

  /// A failure after which the store is read-only. The writes of the batch stay in the backlog; the
  /// next pass fails them.
  struct BatchFailure: Error {
    let reason: ReadOnlyReason
  }

  private func performNext() throws(BatchFailure) {
    if case .rolled(let answer) = backlog.first!.completion {
      if active!.sizeBytes > UInt64(SegmentHeader.sizeBytes) { try roll() }
      _ = takeFirst(1)
      answer(nil)
      return
    }
    if case .dropSegments(let sequence) = backlog.first!.action {
      let count = try dropSegments(throughSequence: sequence)
      guard case .dropped(let answer) = takeFirst(1).first!.completion else {
        preconditionFailure("a drop with the completion of another action")
      }
      answer(.success(count))
      return
    }
    if case .replaceSegments(let compacted) = backlog.first!.action {
      let isDone = try replaceSegments(compacted)
      guard case .replaced(let outcome) = takeFirst(1).first!.completion else {
        preconditionFailure("a replacement with the completion of another action")
      }
      outcome.set(.success(isDone))
      return
    }
    let needed = backlog.first!.recordSizeBytes
    if active!.sizeBytes + needed > UInt64(configuration.maximumSegmentSizeBytes)
      && active!.sizeBytes > UInt64(SegmentHeader.sizeBytes)
    {
      try roll()
    }
    try performBatch(backlog.prefix(batchLength()))
  }

  /// The number of writes at the front of the backlog that fit into the segment and the batch
  /// limit.
  private func batchLength() -> Int {
    var batchBytes: UInt64 = 0
    var length = 0
    for write in backlog {
      if write.changesSegments { break }
      batchBytes += write.recordSizeBytes
      let fits =
        batchBytes <= UInt64(configuration.maximumBatchSizeBytes)
        && active!.sizeBytes + batchBytes <= UInt64(configuration.maximumSegmentSizeBytes)
      if length > 0 && !fits { break }
      length += 1
    }
    return length
  }

  private func performBatch(_ writes: ArraySlice<PendingWrite>) throws(BatchFailure) {
    var batch = Batch(
      offset: active!.sizeBytes, synchronizedEnd: active!.synchronizedSizeBytes,
      firstSequence: nextSequence)
    let writesAnything = try plan(writes, &batch)
    if writesAnything {
      do throws(DiskError) { try staging.flush(to: active!.file) } catch {
        throw BatchFailure(reason: .writeFailed(error))
      }
      let begin = Instant.now
      do throws(DiskError) { try active!.file.synchronizeData() } catch {
        throw BatchFailure(reason: .synchronizationFailed(error))
      }
      let duration = Instant.now - begin
      DurationHistogram.ofFlushes.withLock { $0.record(nanoseconds: duration.wholeNanoseconds) }
      active!.sizeBytes = batch.end
      active!.synchronizedSizeBytes = batch.end
      nextSequence = batch.nextSequence
      for outcome in batch.outcomes {
        guard case .written(let key, let location, let size) = outcome else { continue }
        active!.hints.add(
          size == nil ? .tombstone : .value, key, sequence: location.sequence,
          offsetBytes: location.offsetBytes, payloadSizeBytes: location.payloadSizeBytes)
      }
    }
    publish(batch, writesAnything)
    let isIdle = backlog.count == writes.count && queue.withLock { $0.isEmpty }
    if isIdle && active!.needsCommit { writeCommit() }
    answerBatch(takeFirst(writes.count), batch)
  }

  /// Writes the records of the batch through the staging buffer. Returns false if there was nothing
  /// to write.
  private func plan(
    _ writes: ArraySlice<PendingWrite>, _ batch: inout Batch
  ) throws(BatchFailure) -> Bool {
    let active = active!
    staging.begin(at: batch.end)
    for write in writes {
      do throws(DiskError) {
        switch write.action {
        case .append(let key, let payload, let checksum):
          let header = batch.add(.value, key, payload.count, checksum, in: active)
          try staging.append(header, key, payload, active)
        case .delete(let key):
          let exists = batch.existence[key] ?? shared.withLock { $0.index[key] != nil }
          guard exists else {
            batch.outcomes.append(.nothingToDelete)
            continue
          }
          let header = batch.add(.tombstone, key, 0, 0, in: active)
          try staging.append(header, key, [], active)
        case .roll, .dropSegments, .replaceSegments:
          preconditionFailure("\(write.action) inside a batch of \(writes.count) writes")
        }
      } catch {
        throw BatchFailure(reason: .writeFailed(error))
      }
    }
    assert(
      staging.end == batch.end,
      "the records end at \(staging.end), their locations at \(batch.end)")
    return batch.end > active.sizeBytes
  }

  /// Makes the synchronized records visible to readers.
  private func publish(_ batch: Batch, _ writesAnything: Bool) {
    shared.withLock { state in
      for outcome in batch.outcomes {
        switch outcome {
        case .nothingToDelete: break
        case .written(let key, _, nil): state.removeEntry(key)
        case .written(let key, let location, let size?):
          state.setEntry(key, IndexEntry(location: location, recordSizeBytes: size))
        }
      }
      guard writesAnything else { return }
      assert(
        state.segments.last?.identifier == active!.identifier,
        "segment \(active!.identifier) is active, \(state.segments.last?.identifier ?? 0) is last")
      state.segments[state.segments.count - 1].sizeBytes = batch.end
      state.segments[state.segments.count - 1].nextSequence = batch.nextSequence
      state.nextSequence = batch.nextSequence
      state.batches += 1
      state.recordsWritten += batch.nextSequence - batch.firstSequence
    }
  }

  private func answerBatch(_ writes: ArraySlice<PendingWrite>, _ batch: Batch) {
    assert(
      writes.count == batch.outcomes.count,
      "\(batch.outcomes.count) outcomes for \(writes.count) writes")
    for (write, outcome) in zip(writes, batch.outcomes) {
      switch (write.completion, outcome) {
      case (.location(let answer), .written(_, let location, _)): answer(.success(location))
      case (.part(let group), .written(_, let location, _)):
        group.finishPart(.success(location))
      case (.existed(let continuation), .written): continuation.resume(returning: .success(true))
      case (.existed(let continuation), .nothingToDelete):
        continuation.resume(returning: .success(false))
      default: preconditionFailure("completion \(write.completion) for outcome \(outcome)")
      }
    }
  }

  /// Removes writes from the backlog and from the count of waiting writes. The caller answers them.
  private func takeFirst(_ count: Int) -> ArraySlice<PendingWrite> {
    let taken = backlog.prefix(count)
    // Copies, because a slice would keep the payloads before it in memory.
    backlog = Array(backlog.dropFirst(count))[...]
    queue.withLock { $0.answered(taken) }
    return taken
  }

  /// Appends a commit record, which says that everything before it was synchronized.
  ///
  /// Recovery needs it to distinguish corruption from a torn write. Nobody waits until it is on the
  /// disk, so that an error makes the store read-only but fails no batch.
  private func writeCommit() {
    let offset = active!.sizeBytes
    let commit = RecordHeader.commit(sequence: nextSequence, offset: offset)
    do throws(DiskError) {
      try commit.write(to: active!.file, binding: active!.binding, at: offset)
      active!.sizeBytes += commit.recordSizeBytes
      let size = active!.sizeBytes
      shared.withLock { $0.segments[$0.segments.count - 1].sizeBytes = size }
    } catch {
      shared.withLock { $0.status = .readOnly(.writeFailed(error)) }
    }
  }

  /// Completes the active segment and starts the next one. The old segment is on stable storage
  /// before the new one exists.
  private func roll() throws(BatchFailure) {
    if active!.needsCommit { writeCommit() }
    if case .readOnly(let reason) = shared.withLock({ $0.status }) {
      throw BatchFailure(reason: reason)
    }
    do throws(DiskError) { try active!.file.synchronizeData() } catch {
      throw BatchFailure(reason: .synchronizationFailed(error))
    }
    let identifier = active!.identifier + 1
    let header = SegmentHeader(
      segmentIdentifier: identifier, store: store, firstSequence: nextSequence)
    let file: any DiskFile
    do throws(DiskError) { file = try files.createSegment(header) } catch {
      throw BatchFailure(reason: .writeFailed(error))
    }
    let rolled = active!
    let binding = RecordBinding(store: store, segmentIdentifier: identifier)
    let size = UInt64(SegmentHeader.sizeBytes)
    active = ActiveSegment(
      identifier: identifier, file: file, binding: binding, hints: HintBuilder(), sizeBytes: size,
      synchronizedSizeBytes: size)
    let segment = Segment(
      identifier: identifier, file: SegmentFile(identifier, in: files, handle: file),
      binding: binding, header: header, sizeBytes: size, nextSequence: nextSequence)
    // The hints are written first, because an upload includes them.
    writeHints(of: rolled)
    shared.withLock { state in
      assert(
        (state.segments.last?.identifier ?? 0) < identifier,
        "segment \(identifier) after segment \(state.segments.last?.identifier ?? 0)")
      state.segments.append(segment)
      state.segments.dropLast(configuration.maximumOpenSegments).last?.file.closeHandle()
    }
  }

  /// Writes the hint file of a rolled segment. An error is only counted: the next start reads the
  /// segment instead.
  private func writeHints(of rolled: ActiveSegment) {
    writeHints(
      HintFile(
        segmentIdentifier: rolled.identifier, store: store, segmentSizeBytes: rolled.sizeBytes,
        segmentGeneration: 0, nextSequence: nextSequence, entries: rolled.hints.bytes),
      isUsable: rolled.hints.isUsable)
  }

  private func writeHints(_ hint: HintFile, isUsable: Bool) {
    guard isUsable else { return }
    do throws(DiskError) { try files.writeHint(hint) } catch {
      shared.withLock { $0.hintFailures += 1 }
    }
  }

  /// Removes the oldest rolled segments whose records all have sequence numbers up to the given
  /// one.
  ///
  /// The manifest names the new first segment before a file is removed, so that the next start
  /// completes an interrupted removal.
  private func dropSegments(throughSequence sequence: UInt64) throws(BatchFailure) -> Int {
    let segments = shared.withLock { $0.segments }
    let dropped = segments.dropLast().prefix {
      $0.nextSequence <= sequence &+ 1 || sequence == .max
    }
    guard let last = dropped.last else { return 0 }
    let first = segments[dropped.count].identifier
    do throws(DiskError) {
      for segment in dropped { try segment.file.retire() }
      try files.writeManifest(Manifest(store: store, firstSegment: first))
      shared.withLock { $0.dropSegments(through: last.identifier) }
      try files.removeSegments(dropped.map(\.identifier))
    } catch {
      throw BatchFailure(reason: .writeFailed(error))
    }
    return dropped.count
  }

  /// Replaces the sources of a compaction by the compacted file. Returns false if a source was
  /// removed in the meantime.
  ///
  /// After a crash before the rename, the sources still exist. After a later crash, the header of
  /// the new file says which segments it covers, and the next start removes the remaining ones.
  private func replaceSegments(_ compacted: CompactedSegment) throws(BatchFailure) -> Bool {
    let identifier = compacted.header.segmentIdentifier
    let sources = shared.withLock { $0.segments }.dropLast().filter {
      compacted.sources.contains($0.identifier)
    }
    do throws(DiskError) {
      guard sources.count == compacted.sources.count else {
        try files.removeTemporarySegment(identifier)
        return false
      }
      for source in sources { try source.file.retire() }
      // The old hints have another generation, so they would be ignored. Removing them avoids
      // relying on that.
      try files.removeHint(identifier)
      let file = SegmentFile(identifier, in: files, handle: try files.replaceSegment(identifier))
      writeHints(
        HintFile(
          segmentIdentifier: identifier, store: store, segmentSizeBytes: compacted.sizeBytes,
          segmentGeneration: compacted.header.generation, nextSequence: compacted.nextSequence,
          entries: compacted.hints.bytes), isUsable: compacted.hints.isUsable)
      publish(
        compacted,
        Segment(
          identifier: identifier, file: file,
          binding: RecordBinding(store: store, segmentIdentifier: identifier),
          header: compacted.header, sizeBytes: compacted.sizeBytes,
          nextSequence: compacted.nextSequence))
      try files.removeSegments(compacted.sources.filter { $0 != identifier })
    } catch {
      throw BatchFailure(reason: .writeFailed(error))
    }
    if shared.withLock({ $0.segments.count }) > configuration.maximumOpenSegments {
      shared.withLock { $0.segment(identifier) }?.file.closeHandle()
    }
    return true
  }

  /// Moves the keys to the new file in small steps, so that readers can take the lock in between.
  /// Each key points into the old file or the new one.
  private func publish(_ compacted: CompactedSegment, _ segment: Segment) {
    let step = 1024
    shared.withLock { $0.beginReplacement(segment) }
    for start in stride(from: 0, to: compacted.moves.count, by: step) {
      let moves = compacted.moves[start..<min(start + step, compacted.moves.count)]
      shared.withLock { $0.move(moves, to: segment) }
    }
    shared.withLock { $0.endReplacement(by: compacted) }
  }

  /// Makes everything durable, unless an earlier error made the store read-only.
  private func finish() {
    let status = shared.withLock { $0.status }
    if let active, status == .readWrite {
      if active.needsCommit { writeCommit() }
      do throws(DiskError) {
        try active.file.synchronizeData()
      } catch {
        shared.withLock { $0.status = .readOnly(.synchronizationFailed(error)) }
      }
    }
    lock.release()
    for waiter in queue.withLock({ $0.end() }) { waiter.resume() }
  }
}
