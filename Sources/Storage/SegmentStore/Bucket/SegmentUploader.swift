import Base

/// Moves rolled segments to the bucket. Its steps never overlap.
final class SegmentUploader: @unchecked Sendable {
  private struct Progress {
    var problem = ""
    /// Since when a rolled segment has waited.
    var backlogSince: Instant?
    var isInterrupted = false
    var isFenced = false
    var holds = 0
    /// The monotonic time before which all stored records are in the bucket.
    var completeAt: Instant?
    /// The number of hidden objects that no alarm has reported yet.
    var newlyHidden = 0
  }

  private static let checkInterval = Duration.seconds(60)
  private static let sweepInterval = Duration.seconds(86_400)
  /// How long a sweep may keep uploads waiting.
  private static let sweepSlice = Duration.seconds(1)

  let jobs = StoreJobs(width: 1, maximumWaiting: 4)
  let locks: LockExtension
  private let shared: Monitor<StoreState>
  private let writer: SegmentWriter
  private let reader: BucketReader
  private let progress = Locked(Progress())
  private let claim: BucketClaim
  private var sweep: BucketSweep
  /// The keys of the objects that were hidden at the last sweep.
  private var hidden: Set<String> = []
  /// The monotonic times of the last check and the last sweep. Nil makes that work due.
  private var lastCheck: Instant?
  private var lastSweep: Instant?
  /// When the active segment was last seen empty.
  private var lastEmpty: Instant?
  private let start: Instant

  private var options: BucketOptions { reader.options }
  private var files: SegmentFiles { writer.files }
  private var now: Instant { options.clock.now }
  private var segments: [Segment] { shared.withLock { $0.segments } }
  private var isStopped: Bool {
    progress.withLock { $0.isInterrupted } || writer.queue.withLock { $0.isClosing }
  }

  init(_ reader: BucketReader, _ writer: SegmentWriter) {
    self.reader = reader
    self.writer = writer
    shared = writer.shared
    claim = BucketClaim(reader.options, writer.files)
    sweep = BucketSweep(reader, writer.files)
    locks = LockExtension(reader, writer.files, writer.shared)
    start = reader.options.clock.now
  }

  var status: BucketStatus {
    let progress = progress.withLock { $0 }
    let backlog = progress.backlogSince?.duration(to: now) ?? Duration.zero
    var status = BucketStatus(
      name: options.bucket.name, backlogSeconds: backlog.wholeMilliseconds / 1000,
      requests: options.bucket.requests, problem: progress.problem, isFenced: progress.isFenced)
    if let time = progress.completeAt { status.lagMilliseconds = (now - time).wholeMilliseconds }
    for segment in segments where segment.sizeBytes > SegmentHeader.sizeBytes {
      if segment.file.state.upload == nil {
        status.backlogBytes += segment.sizeBytes
      } else {
        status.uploadedBytes += segment.sizeBytes
      }
    }
    status.lock = locks.status(uploadedBytes: status.uploadedBytes)
    return status
  }

  func takeNewlyHidden() -> Int { progress.withLock { exchange(&$0.newlyHidden, with: 0) } }

  /// Whether the bucket works, and has all rolled segments.
  var isCaughtUp: Bool { progress.withLock { $0.problem.isEmpty } && waiting().isEmpty }

  func hasUploaded(before identifier: UInt64) -> Bool {
    !waiting().contains { $0.identifier < identifier }
  }

  /// Runs `body`, and begins no further upload meanwhile.
  func holdingUploads(_ body: () async throws -> Void) async rethrows {
    progress.withLock { $0.holds += 1 }
    defer { progress.withLock { $0.holds -= 1 } }
    try await body()
  }

  /// Ends the running step soon.
  func interrupt() {
    progress.withLock { $0.isInterrupted = true }
    options.bucket.interrupt()
  }

  /// Does the work that is due.
  ///
  /// - Parameter sweeps: true sweeps now and false not at all; nil sweeps if that is due.
  func step(sweeps: Bool?) throws(SegmentStoreError) -> BucketSweep.Outcome {
    progress.withLock { $0.isInterrupted = false }
    do {
      let outcome = try failing { try work(sweeps: sweeps) }
      progress.withLock {
        $0.problem = ""
        $0.isFenced = false
      }
      return outcome
    } catch {
      // An upload may have left an object.
      lastCheck = nil
      lastSweep = nil
      progress.withLock { $0.problem = "\(error)" }
      if case .foreignBucket = error { progress.withLock { $0.isFenced = true } }
      throw error
    }
  }

  private func work(sweeps: Bool?) throws -> BucketSweep.Outcome {
    try uploadWhatIsDue()
    if reader.objects.takeHiddenNote() { lastSweep = nil }
    guard sweeps ?? isDue(lastSweep, Self.sweepInterval) else { return BucketSweep.Outcome() }
    lastSweep = now
    var lastUpload = now
    return try sweep.run(segments, isThorough: sweeps == true) { keys in
      let count = keys.subtracting(exchange(&hidden, with: keys)).count
      progress.withLock { $0.newlyHidden += count }
    } meanwhile: {
      if isStopped { throw SegmentStoreError.closed }
      guard isDue(lastUpload, Self.sweepSlice) else { return }
      try uploadWhatIsDue()
      lastUpload = now
    }
  }

  private func uploadWhatIsDue() throws {
    let began = now
    // A compaction drops records that later ones replace, so those must reach the bucket first.
    let compacted = waiting().filter { $0.generation > 0 }
    let isWritable = shared.withLock { $0.status } == .readWrite
    // In an outage, each attempt must not make another segment.
    let isHeld = !status.problem.isEmpty && waiting().count > compacted.count
    if isWritable { try rollIfDue(isForced: !compacted.isEmpty && !isHeld) }
    let all = waiting()
    var due = all.filter { $0.generation == 0 }
    if isWritable, !isHeld,
      all.filter({ $0.generation > 0 }).elementsEqual(compacted, by: { $0.file === $1.file })
    {
      due += compacted.reversed()
    }
    if !all.isEmpty { progress.withLock { $0.backlogSince = $0.backlogSince ?? began } }
    if reader.needsCheck || isDue(lastCheck, Self.checkInterval) { try check() }
    for segment in due {
      // Stop at a segment that was compacted meanwhile, because the following ones may rely on it.
      if progress.withLock({ $0.holds > 0 }) || segment.file.state.isRetired { break }
      try upload(segment)
      try evict()
    }
    progress.withLock { [rest = waiting()] in $0.backlogSince = rest.isEmpty ? nil : began }
    if waiting().isEmpty { progress.withLock { [lastEmpty] in $0.completeAt = lastEmpty } }
    try evict()
  }

  private func check() throws {
    reader.setVerified(false)
    let found = try claim.verify()
    if found?.isHidden == true { progress.withLock { $0.newlyHidden += 1 } }
    if found?.isHidden != false { _ = try claim.advance() }
    try claim.checkRanges()
    reader.setVerified(true)
    lastCheck = now
  }

  private func hasByte(at offset: UInt64, in key: String) throws -> Bool {
    var byte: UInt8 = 0
    do {
      return try withUnsafeMutableBytes(of: &byte) {
        try reader.objects.read(key, into: $0, at: offset) == 1
      }
    } catch let error as BucketError where error.kind == .missing { return false }
  }

  private func isDue(_ last: Instant?, _ interval: Duration) -> Bool {
    last.map { now - $0 >= interval } ?? true
  }

  /// Returns the rolled segments that wait for an upload. A segment with a damaged header stays on
  /// the disk.
  private func waiting() -> [Segment] {
    segments.dropLast().filter { segment in
      let state = segment.file.state
      return segment.header != nil && state.isLocal && (state.upload == nil || state.isSuspect)
    }
  }

  private func rollIfDue(isForced: Bool) throws {
    let now = now
    let hasRecords = segments.last?.sizeBytes ?? 0 > SegmentHeader.sizeBytes
    guard hasRecords else {
      lastEmpty = now
      return
    }
    guard isForced || isDue(lastEmpty, options.uploadAfter) else { return }
    let outcome = Monitor<SegmentStoreError??>(nil)
    let roll = PendingWrite(
      action: .roll, completion: .rolled { error in outcome.withLockSignalling { $0 = error } })
    let refusal = writer.submit([roll])
    if let error = refusal ?? outcome.wait(for: { $0 }) { throw error }
    lastEmpty = now
  }

  private func upload(_ segment: Segment) throws {
    if isStopped { throw SegmentStoreError.closed }
    guard let header = segment.header else { return }
    let name = ObjectName(
      segment: segment.identifier, revision: try claim.advance(),
      nonce: Runtime.entropy.uniform(below: .max))
    let record = UploadRecord(
      name: name, header: header, segmentSizeBytes: segment.sizeBytes,
      nextSequence: segment.nextSequence)
    let id = try options.bucket.putVerified(
      name.segmentKey, from: segment.file, 0..<segment.sizeBytes)
    reader.objects.remember(
      ObjectVersion(key: name.segmentKey, id: id, sizeBytes: segment.sizeBytes, isCurrent: true))
    try files.putMark(record, of: segment, into: options.bucket)
    if header.generation > 0 || segment.file.state.isSuspect { lastSweep = nil }
    try segment.file.commit(record, at: now)
  }

  /// Removes the local files whose time is over, or as many as the disk needs.
  private func evict() throws {
    for segment in segments {
      let state = segment.file.state
      guard state.isLocal, !state.isSuspect, let upload = state.upload,
        try isDue(state.uploadedAt ?? start, options.keepLocal)
          || files.disk.freeSpaceBytes(files.directory) < options.leastFreeBytes,
        // A segment without hints stays local, because each start would read it.
        files.hint(of: segment) != nil
      else { continue }
      if isStopped { throw SegmentStoreError.closed }
      let isThere = try hasByte(at: segment.sizeBytes - 1, in: upload.name.segmentKey)
      if isThere { try segment.file.evict() } else { segment.file.setSuspect(true) }
    }
  }
}

extension SegmentStore {
  /// The progress of the uploads to the store's bucket, or nil if the store has no bucket.
  public var bucketStatus: BucketStatus? { uploader?.status }

  /// Returns how many needed objects in the bucket have been found deleted or overwritten since the
  /// last call. The bucket still has the store's own versions of them.
  public func takeHiddenObjects() -> Int { uploader?.takeNewlyHidden() ?? 0 }

  /// Uploads the closed segment files to the bucket, removes local files of uploaded segments (see
  /// ``BucketOptions/keepLocal``), and deletes bucket objects that newer ones have replaced. Call
  /// it every few seconds. Does nothing without a bucket.
  ///
  /// - Returns: whether the bucket has lost a segment. A scrub then finds the lost keys.
  @discardableResult
  public func synchronizeBucket() async throws -> Bool {
    try await synchronizeBucket(sweeps: nil).lostSegments > 0
  }

  func synchronizeBucket(sweeps: Bool?) async throws -> BucketSweep.Outcome {
    guard let uploader else { return BucketSweep.Outcome() }
    try Task.checkCancellation()
    return try await withTaskCancellationHandler {
      try await uploader.jobs.run { () throws(SegmentStoreError) in
        try uploader.step(sweeps: sweeps)
      }
    } onCancel: {
      uploader.interrupt()
    }
  }
}
