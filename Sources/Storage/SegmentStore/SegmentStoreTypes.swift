import Base

/// The limits and options of a store. Every default works.
public struct SegmentStoreConfiguration: Sendable {
  /// The size at which a segment is rolled: its next record would exceed it (4 KiB to 2 GiB). A
  /// single larger record gets a segment of its own.
  public var maximumSegmentSizeBytes = 256 << 20
  /// The largest accepted payload (0 to 1 GiB).
  public var maximumPayloadSizeBytes = 256 << 20
  /// The size of a batch, which is synchronized once. A batch has at least one record, even if that
  /// is larger.
  public var maximumBatchSizeBytes = 16 << 20
  /// The number and payload bytes of writes that are accepted and not answered yet. Beyond either
  /// limit, a write fails at once with `.overloaded`. A single write is always accepted if none is
  /// waiting.
  public var maximumWaitingWrites = 4096
  public var maximumWaitingWriteBytes = 512 << 20
  /// Reads and verifies every record at the start, and ignores the hint files. Otherwise a read or
  /// a scrub finds damage in rolled segments.
  public var verifiesAtOpen = false
  /// The number of threads for blocking reads, and of reads that may wait for them. Further reads
  /// fail with `.overloaded`.
  public var readerThreads = 2
  public var maximumWaitingReads = 4096
  /// The newest segments keep their files open. The others are opened for each read.
  public var maximumOpenSegments = 1024
  /// Nil keeps all segments on the disk.
  public var bucket: BucketOptions?
  /// Runs without threads, for simulations on a single thread. Writes wait for
  /// ``SegmentStore/performWaitingWrites()``, and only blocking calls can read.
  public var isStepped = false
  /// Makes the 16 random bytes that identify a new store. Called once, at creation.
  public var makeStoreIdentifier: @Sendable () -> [UInt8] = {
    Runtime.entropy.bytes(StoreIdentifier.sizeBytes)
  }

  public init() {}

  func validate() throws(SegmentStoreError) {
    func check(_ condition: Bool, _ text: String) throws(SegmentStoreError) {
      if !condition { throw .invalidConfiguration(text) }
    }
    try check(
      (4096...(2 << 30)).contains(maximumSegmentSizeBytes),
      "maximumSegmentSizeBytes is \(maximumSegmentSizeBytes), allowed are 4 KiB to 2 GiB")
    try check(
      (0...RecordHeader.payloadLimitBytes).contains(maximumPayloadSizeBytes),
      "maximumPayloadSizeBytes is \(maximumPayloadSizeBytes), allowed are 0 to 1 GiB")
    try check(maximumBatchSizeBytes >= 1, "maximumBatchSizeBytes is \(maximumBatchSizeBytes)")
    try check(maximumWaitingWrites >= 1, "maximumWaitingWrites is \(maximumWaitingWrites)")
    try check(
      maximumWaitingWriteBytes >= 1, "maximumWaitingWriteBytes is \(maximumWaitingWriteBytes)")
    try check(
      (1...64).contains(readerThreads), "readerThreads is \(readerThreads), allowed are 1 to 64")
    try check(maximumWaitingReads >= 1, "maximumWaitingReads is \(maximumWaitingReads)")
  }
}

/// The location of a record. It changes only when its segment is compacted or removed.
public struct RecordLocation: Sendable, Equatable {
  public let segmentIdentifier: UInt64
  /// The offset of the record's first header byte from the start of the segment file.
  public let offsetBytes: UInt64
  public let payloadSizeBytes: Int
  public let sequence: UInt64
}

/// A record as `forEachRecordBlocking` returns it. A tombstone has no payload.
public struct SegmentRecord: Sendable, Equatable {
  public let key: [UInt8]
  public let payload: [UInt8]?
  public let location: RecordLocation
}

/// Everything that opening a store found and changed.
public struct RecoveryReport: Sendable, Equatable {
  /// The end of the last segment that was cut off: the last batch before a crash, incomplete and
  /// with no valid record after it.
  public struct TailCut: Sendable, Equatable {
    public let offsetBytes: UInt64
    public let sizeBytes: UInt64
    /// The keys of records in it whose headers were readable.
    public let keys: [[UInt8]]
  }

  /// The folder held no store, and a new one was created.
  public var createdStore = false
  /// The folder was empty, and now knows this many segments of its bucket.
  public var rebuiltSegments = 0
  public var segments = 0
  /// The number of value records, including replaced ones.
  public var valueRecords = 0
  public var tombstones = 0
  public var tailCut: TailCut?
  public var damages: [SegmentDamage] = []
  /// Bytes of holes that earlier recoveries reported and sealed, in the segments that were read.
  public var sealedSizeBytes: UInt64 = 0
  /// Files that an interrupted creation, compaction or removal left behind. They were removed.
  public var removedFiles: [String] = []
  /// Segments that were not read, because their hint files list their records.
  public var hintedSegments = 0
  /// Segments whose hint files were damaged. The segments were read instead.
  public var damagedHints: [UInt64] = []
  /// Segments that got a new hint file.
  public var rebuiltHints: [UInt64] = []
  /// The last error while hint files were written. The next start reads these segments again.
  public var hintError: DiskError?
  /// Files that do not belong to the store. They are left alone.
  public var unknownFiles: [String] = []
  /// The sequence number of the next record.
  public var nextSequence: UInt64 = 1
}

/// Counters of an open store.
public struct SegmentStoreStatistics: Sendable, Equatable {
  public var segments = 0
  public var keys = 0
  /// The size of all segment files.
  public var totalSizeBytes: UInt64 = 0
  /// The size of the records that a key points to (headers, keys and payloads). Compaction can
  /// reclaim the rest.
  public var liveSizeBytes: UInt64 = 0
  public var nextSequence: UInt64 = 1
  /// Writes that are accepted and not answered yet.
  public var waitingWrites = 0
  /// Batches since the store was opened, each with one synchronization, and the records written by
  /// them.
  public var batches: UInt64 = 0
  public var recordsWritten: UInt64 = 0
  /// Reads since the store was opened that found a damaged record.
  public var damagedReads: UInt64 = 0
  /// Hint files since the store was opened that could not be written.
  public var hintFailures: UInt64 = 0
}
