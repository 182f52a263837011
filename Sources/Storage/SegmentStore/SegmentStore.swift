import Base

/// Stores records under keys in append-only, checksummed segment files (`docs/formats/segment.md`).
/// Slaves keep their shadows in a segment store, masters their log.
///
/// - One writer takes the queued writes as a batch and synchronizes once for all of them. A
///   write returns when its batch is on stable storage, or throws. After an error other than
///   `.overloaded`, `.closed` or an invalid argument, the record may or may not exist at the next
///   start.
/// - Separate threads do the reads. Asynchronous methods never block their caller.
/// - If a write or a synchronization fails, the store is read-only until it is opened again
///   (``status``).
/// - A later record of the same key replaces the earlier one.
public final class SegmentStore: Sendable {
  let shared: Monitor<StoreState>
  private let writer: SegmentWriter
  let readers: StoreJobs
  /// The queue of reads that wait for the bucket, so that local reads never do.
  let remoteReaders: StoreJobs
  let uploader: SegmentUploader?
  /// The queue of compactions. It is apart from the reads, which must never wait for a compaction.
  let compactions: StoreJobs
  let files: SegmentFiles
  private let configuration: SegmentStoreConfiguration

  /// Opens the store in a folder, and creates both if they do not exist.
  ///
  /// Blocks while it reads and verifies each segment file that has no usable saved list of its
  /// contents (hint file). If the folder is empty and the store has a bucket, it is rebuilt from
  /// that.
  /// - Returns: the store, and everything that was wrong with the folder. A damaged store opens
  ///   too.
  public static func open(
    directory: String, disk: any Disk, configuration: SegmentStoreConfiguration = .init()
  ) throws(SegmentStoreError) -> (SegmentStore, RecoveryReport) {
    try configuration.validate()
    let files = SegmentFiles(
      disk: disk, directory: directory, bucket: configuration.bucket.map(BucketReader.init))
    let lock: (any DiskLock)?
    do throws(DiskError) {
      if try disk.createDirectory(directory) {
        try disk.synchronizeDirectory(directory.parentFolder)
      }
      lock = try disk.lock(files.path(FileName.lock))
    } catch { throw .disk(error) }
    guard let lock else { throw .alreadyOpen(directory: directory) }
    do throws(SegmentStoreError) {
      var recovery = Recovery(files: files, configuration: configuration)
      if configuration.refusesDamage, try files.hasStore() { try recovery.requireNoDamage() }
      if let reader = files.bucket, try !files.hasStore() {
        recovery.report.rebuiltSegments = try failing {
          try BucketRebuild(reader: reader, files: files).run()
        }
      }
      let recovered = try recovery.run()
      let store = SegmentStore(recovered, files, configuration, lock)
      return (store, recovered.report)
    } catch {
      lock.release()
      throw error
    }
  }

  private init(
    _ recovered: RecoveredStore, _ files: SegmentFiles, _ configuration: SegmentStoreConfiguration,
    _ lock: any DiskLock
  ) {
    self.files = files
    self.configuration = configuration
    shared = Monitor(recovered.state)
    readers = StoreJobs(
      width: configuration.readerThreads, maximumWaiting: configuration.maximumWaitingReads)
    remoteReaders = StoreJobs(width: 32, maximumWaiting: configuration.maximumWaitingReads)
    compactions = StoreJobs(width: 1, maximumWaiting: 2)
    writer = SegmentWriter(
      recovered: recovered, shared: shared, files: files, configuration: configuration, lock: lock)
    let writer = writer
    uploader = files.bucket.map { SegmentUploader($0, writer) }
  }

  // Jobs own what they need and end by themselves; only `close` waits for them.
  deinit { writer.close() }

  /// Whether the store accepts writes, and if not, why.
  public var status: SegmentStoreStatus { shared.withLock { $0.status } }

  /// Stores a payload under a key of 1 to 64 bytes. Returns when it is on stable storage.
  public func append(
    key: [UInt8], payload: [UInt8]
  ) async throws(SegmentStoreError) -> RecordLocation {
    let result: Result<RecordLocation, SegmentStoreError> = await withCheckedContinuation {
      continuation in
      append(key: key, payload: payload) { continuation.resume(returning: $0) }
    }
    return try result.get()
  }

  /// Stores a payload under a key of 1 to 64 bytes, and calls `completion` when it is on stable
  /// storage. It is for callers outside of tasks.
  ///
  /// Calls `completion` in the writer, which it must not block, or at once if the write is refused.
  /// Writes become durable in the order of the calls.
  public func append(
    key: [UInt8], payload: [UInt8],
    completion: @escaping @Sendable (Result<RecordLocation, SegmentStoreError>) -> Void
  ) {
    do throws(SegmentStoreError) {
      let action = try appendAction(key, payload)
      submit([PendingWrite(action: action, completion: .location(completion))])
    } catch { completion(.failure(error)) }
  }

  /// Stores a payload under a key of 1 to 64 bytes, and blocks the calling thread until it is on
  /// stable storage.
  public func appendBlocking(
    key: [UInt8], payload: [UInt8]
  ) throws(SegmentStoreError) -> RecordLocation {
    let outcome = Monitor<Result<RecordLocation, SegmentStoreError>?>(nil)
    append(key: key, payload: payload) { result in outcome.withLockSignalling { $0 = result } }
    if configuration.isStepped { writer.runWaiting() }
    return try outcome.wait { $0 }.get()
  }

  /// Performs the store's queued writes on the calling thread.
  ///
  /// For simulations, whose stores have no threads (``SegmentStoreConfiguration/isStepped``).
  public func performWaitingWrites() {
    precondition(configuration.isStepped, "this store's writer does that")
    writer.runWaiting()
  }

  /// Stores several payloads under their keys, in order, and returns their locations. They share
  /// flushes to the disk, as far as ``SegmentStoreConfiguration/maximumBatchSizeBytes`` allows.
  ///
  /// Returns when all of them are on stable storage. This is not a transaction: after a crash or an
  /// error, any of them may exist.
  public func append(
    _ records: [(key: [UInt8], payload: [UInt8])]
  ) async throws(SegmentStoreError) -> [RecordLocation] {
    var actions: [PendingWrite.Action] = []
    for record in records { actions.append(try appendAction(record.key, record.payload)) }
    if actions.isEmpty { return [] }
    let planned = actions
    let result: Result<[RecordLocation], SegmentStoreError> = await withCheckedContinuation {
      let group = GroupCompletion(count: planned.count, continuation: $0)
      submit(planned.map { PendingWrite(action: $0, completion: .part(group)) })
    }
    return try result.get()
  }

  /// Removes a key by writing a tombstone to stable storage. Returns false if the key did not
  /// exist.
  @discardableResult
  public func delete(key: [UInt8]) async throws(SegmentStoreError) -> Bool {
    try check(key)
    let result: Result<Bool, SegmentStoreError> = await withCheckedContinuation {
      submit([PendingWrite(action: .delete(key: key), completion: .existed($0))])
    }
    return try result.get()
  }

  /// Closes the present segment file after the queued writes, and starts a new one. Does nothing if
  /// the present file is empty.
  ///
  /// Calls `completion` on the store's writer thread, with nil on success.
  public func roll(completion: @escaping @Sendable (SegmentStoreError?) -> Void) {
    submit([PendingWrite(action: .roll, completion: .rolled(completion))])
  }

  /// Deletes the oldest segment files, as long as all writes in them have sequence numbers up to
  /// `sequence`. The store numbers all writes and deletions in their order.
  ///
  /// The keys in these files disappear, unless they were written again later. The file that is
  /// being written always stays. Calls `completion` on the store's writer thread, with the number
  /// of deleted files.
  public func dropSegments(
    throughSequence sequence: UInt64,
    completion: @escaping @Sendable (Result<Int, SegmentStoreError>) -> Void
  ) {
    submit([
      PendingWrite(
        action: .dropSegments(throughSequence: sequence), completion: .dropped(completion))
    ])
  }

  /// Returns the payload of a key, or nil if the key does not exist.
  ///
  /// Verifies the checksums of header and payload on every read. Throws `.damaged`, with segment
  /// and offset, if they are wrong.
  public func read(key: [UInt8]) async throws(SegmentStoreError) -> [UInt8]? {
    guard let (location, segment) = try find(key) else { return nil }
    return try await read(RecordReader(key: key, location: location, segment: segment))
  }

  /// Finds the record of a key. Throws `.damaged` if recovery found the record damaged.
  func find(_ key: [UInt8]) throws(SegmentStoreError) -> (RecordLocation, Segment)? {
    try check(key)
    let found = shared.withLock { state -> (RecordLocation, Segment, SegmentDamage?)? in
      guard let entry = state.index[key] else { return nil }
      let damage = state.damages[entry.location.sequence]
      if damage != nil { state.damagedReads += 1 }
      return (entry.location, state.segment(of: entry), damage)
    }
    guard let (location, segment, damage) = found else { return nil }
    if let damage { throw .damaged(damage) }
    return (location, segment)
  }

  /// Passes every stored value and every deletion (tombstone) with a sequence number from `first`
  /// on to `body`, in the order of writing, until `body` returns false.
  ///
  /// Includes replaced records, and everything that was acknowledged before the call. Holds one
  /// record in memory at a time. Blocks the calling thread.
  ///
  /// Throws `.damaged` at the first damage that may concern these numbers, after `body` has
  /// received all records before it. To continue after the damage, call again with a later `first`.
  /// Missing segments, and torn writes that an earlier start has marked as void, appear as gaps in
  /// the sequence numbers; the ``RecoveryReport`` lists the missing segments, and has the size of
  /// the void writes.
  public func forEachRecordBlocking(
    fromSequence first: UInt64 = 0, _ body: (SegmentRecord) -> Bool
  ) throws(SegmentStoreError) {
    let segments = shared.withLock { $0.segments }
    try RecordReader.forEach(in: segments, from: first, files: files, body)
  }

  /// Reclaims the space of deleted and replaced records.
  ///
  /// Copies the live records of the segments with the most garbage into one new file, which then
  /// replaces these segments. Reads and writes continue in the meantime.
  ///
  /// Throws `.damaged` if a segment has damage; only a purge tries that segment again. Throws
  /// `.overloaded` if other compactions are waiting, and `.disk` for example if there is no space.
  /// Nothing has changed then.
  /// - Returns: what was done. It is nil if no segment has enough garbage, or while the uploads to
  ///   the store's bucket are behind.
  public func compact(
    _ settings: CompactionSettings = CompactionSettings()
  ) async throws(SegmentStoreError) -> CompactionResult? {
    guard (0.05...1).contains(settings.garbageFraction), settings.maximumBytesPerSecond >= 0 else {
      throw .invalidConfiguration("compaction: \(settings)")
    }
    if case .readOnly(let reason) = status { throw .readOnly(reason) }
    return try await compactions.run { [self] () throws(SegmentStoreError) in
      // While uploads are behind, a compacted file would only lengthen their backlog.
      if uploader?.isCaughtUp == false { return nil }
      let limit = configuration.maximumSegmentSizeBytes
      // In a bucket, each merge costs a download and an upload.
      let worthMerging = uploader == nil ? 4 : 64
      let sources = shared.withLock {
        $0.segmentsToCompact(settings, maximumSegmentSizeBytes: limit, worthMerging: worthMerging)
      }
      guard !sources.isEmpty else { return nil }
      return try replace(sources, bytesPerSecond: settings.maximumBytesPerSecond)
    }
  }

  /// Replaces segments by a file with their live records. Runs on the compaction thread.
  func replace(
    _ sources: [Segment], bytesPerSecond: Int, dropsDamagedGarbage: Bool = false,
    isCancelled: @escaping () -> Bool = { false }
  ) throws(SegmentStoreError) -> CompactionResult? {
    let compactor = Compactor(
      shared: shared, files: files, store: writer.store,
      throttle: Throttle(bytesPerSecond: bytesPerSecond), dropsDamagedGarbage: dropsDamagedGarbage,
      shouldStop: { [writer] in isCancelled() || writer.queue.withLock { $0.isClosing } })
    let outcome = ReplacementOutcome()
    do throws(SegmentStoreError) {
      let (compacted, result) = try compactor.copy(sources)
      let write = PendingWrite(action: .replaceSegments(compacted), completion: .replaced(outcome))
      if let refusal = writer.submit([write]) {
        try? files.removeTemporarySegment(compacted.header.segmentIdentifier)
        throw refusal
      }
      return try outcome.wait() ? result : nil
    } catch {
      if case .damaged(let damage) = error {
        shared.withLock { _ = $0.uncompactable.insert(damage.segmentIdentifier) }
      }
      throw error
    }
  }

  /// Performs one step of a scrub, the verification of all stored bytes. Reads about `maximumBytes`
  /// from `position` on (at most one record more), and checks the checksums, including those of
  /// replaced and deleted records. Returns the damage found, and where the next step begins.
  ///
  /// A whole scrub covers every write that was completed before it. It repairs nothing.
  public func scrub(
    from position: ScrubPosition = .start, maximumBytes: Int = 4 << 20
  ) async throws(SegmentStoreError) -> ScrubStep {
    let scrubber = Scrubber(shared: shared, files: files)
    return try await (uploader == nil ? readers : remoteReaders).run {
      () throws(SegmentStoreError) in
      try scrubber.step(from: position, maximumBytes: max(1, maximumBytes))
    }
  }

  /// Returns the saved progress of the scrub, or that of a scrub that has not begun if none was
  /// saved.
  public func scrubProgress() async throws(SegmentStoreError) -> ScrubProgress {
    let files = files
    return try await readers.run { () throws(SegmentStoreError) in
      files.readScrubProgress() ?? ScrubProgress()
    }
  }

  /// Saves the progress of the scrub, so that a restart continues there. Call it from one task at a
  /// time.
  ///
  /// The file is not synchronized with its directory: after a crash, some segments may be read
  /// again.
  public func save(_ progress: ScrubProgress) async throws(SegmentStoreError) {
    let files = files
    try await readers.run { () throws(SegmentStoreError) in
      do throws(DiskError) { try files.writeScrubProgress(progress) } catch { throw .disk(error) }
    }
  }

  /// Returns the bytes that a caller has saved beside the segments with ``save(note:)``, or nil if
  /// there are none or they are damaged. Blocks.
  public func note() -> [UInt8]? { files.readNote() }

  /// Saves up to 64 KiB of the caller's own bytes beside the segments, in place of the previous
  /// note. Returns when they are durable. Call it from one task at a time.
  public func save(note: [UInt8]) async throws(SegmentStoreError) {
    precondition(note.count <= SegmentFiles.maximumNoteBytes, "a note of \(note.count) bytes")
    let files = files
    try await readers.run { () throws(SegmentStoreError) in
      do throws(DiskError) { try files.writeNote(note) } catch { throw .disk(error) }
    }
  }

  /// Whether the store has a payload under this key. The payload may be damaged.
  public func contains(key: [UInt8]) -> Bool { shared.withLock { $0.index[key] != nil } }

  /// Returns the bytes that a key takes in its segment file (header, key and payload), or 0 if the
  /// key does not exist.
  public func sizeBytes(ofKey key: [UInt8]) -> UInt64 {
    shared.withLock { $0.index[key]?.recordSizeBytes ?? 0 }
  }

  /// Returns the first `limit` keys after `key`, or from the start if it is nil, in byte order.
  public func keys(after key: [UInt8]? = nil, limit: Int) -> [[UInt8]] {
    shared.withLock { $0.index.keys(after: key, limit: limit) }
  }

  public func statistics() -> SegmentStoreStatistics {
    var result = SegmentStoreStatistics()
    shared.withLock { state in
      result.segments = state.segments.count
      result.keys = state.index.count
      result.totalSizeBytes = state.segments.reduce(0) { $0 + $1.sizeBytes }
      result.liveSizeBytes = state.liveSizeBytes
      result.nextSequence = state.nextSequence
      result.batches = state.batches
      result.recordsWritten = state.recordsWritten
      result.damagedReads = state.damagedReads
      result.hintFailures = state.hintFailures
    }
    result.waitingWrites = writer.queue.withLock { $0.waitingWrites }
    return result
  }

  /// Refuses new calls, finishes the accepted ones, makes everything durable and unlocks the
  /// folder.
  ///
  /// May be called several times and by several tasks.
  public func close() async {
    writer.close()
    let others = [compactions, remoteReaders] + (uploader.map { [$0.jobs] } ?? [])
    for jobs in others + [readers] { jobs.close() }
    uploader?.interrupt()
    // These jobs must end before the writer does, because the writer unlocks the folder.
    for jobs in others { await jobs.waitForEnd() }
    await withCheckedContinuation { continuation in
      let isWaiting = writer.queue.withLock { $0.waitForEnd(continuation) }
      if !isWaiting { continuation.resume() }
    }
    await readers.waitForEnd()
  }

  private func check(_ key: [UInt8]) throws(SegmentStoreError) {
    guard (1...RecordHeader.keyLimitBytes).contains(key.count) else {
      throw .invalidKeySize(key.count)
    }
  }

  /// Checks the arguments and computes the payload's checksum, which takes that work off the writer
  /// thread.
  private func appendAction(
    _ key: [UInt8], _ payload: [UInt8]
  ) throws(SegmentStoreError) -> PendingWrite.Action {
    try check(key)
    guard payload.count <= configuration.maximumPayloadSizeBytes else {
      throw .payloadTooLarge(
        sizeBytes: payload.count, limitBytes: configuration.maximumPayloadSizeBytes)
    }
    if case .readOnly(let reason) = status { throw .readOnly(reason) }
    return .append(key: key, payload: payload, payloadChecksum: Checksum.crc32c(payload))
  }

  /// Queues the writes, or fails all of them at once.
  private func submit(_ writes: [PendingWrite]) {
    let refusal = writer.submit(writes)
    if let refusal { for write in writes { write.completion.fail(refusal) } }
  }

}
