import Base

/// The limits and options of a segment store. The defaults are usable as they are.
public struct SegmentStoreConfiguration: Sendable {
  /// The size limit of a segment file (4 KiB to 2 GiB). The store starts a new segment if the next
  /// record would exceed it. A single larger record gets a segment of its own.
  public var maximumSegmentSizeBytes = 256 << 20
  /// The largest accepted payload (0 to 1 GiB).
  public var maximumPayloadSizeBytes = 256 << 20
  /// The size limit of a batch of writes, which is flushed to the disk once. A batch has at least
  /// one record, even if that is larger.
  public var maximumBatchSizeBytes = 16 << 20
  /// The most writes that may be accepted and not answered yet; `maximumWaitingWriteBytes` limits
  /// their payloads. Beyond either limit, a write fails at once with `.overloaded`. A single write
  /// is always accepted if none is waiting.
  public var maximumWaitingWrites = 4096
  public var maximumWaitingWriteBytes = 512 << 20
  /// Whether opening the store reads and verifies every record. Otherwise it reads only the saved
  /// lists of records (hint files) of older segments, and a later read or scrub finds their damage.
  public var verifiesAtOpen = false
  /// Whether opening throws `.damaged`, and changes no file, if the store has other damage than a
  /// crash leaves. Otherwise the store repairs what it can, and opens. This reads the store twice.
  public var refusesDamage = false
  /// The number of threads for blocking reads. If `maximumWaitingReads` reads wait for them,
  /// further reads fail with `.overloaded`.
  public var readerThreads = 2
  public var maximumWaitingReads = 4096
  /// The number of newest segments whose files stay open. The others are opened for each read.
  public var maximumOpenSegments = 1024
  /// The bucket to which the store moves its full segments, or nil to keep all segments on the
  /// disk.
  public var bucket: BucketOptions?
  /// Says whether a purge must remove a key's deleted or replaced payloads. If not, they wait for
  /// the next compaction of their segment.
  public var needsPurge: @Sendable (_ key: [UInt8]) -> Bool = { _ in true }
  /// Whether the store runs without threads, for simulations on a single thread. Writes then wait
  /// for ``SegmentStore/performWaitingWrites()``, and only blocking calls can read.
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

/// The location of a stored key and its payload in a segment file. It changes only when that
/// segment is compacted or removed.
public struct RecordLocation: Sendable, Equatable {
  public let segmentIdentifier: UInt64
  /// The offset of the record's first header byte from the start of the segment file.
  public let offsetBytes: UInt64
  public let payloadSizeBytes: Int
  public let sequence: UInt64
}

/// A record of a segment store, as `forEachRecordBlocking` returns it. The record of a deletion (a
/// tombstone) has no payload.
public struct SegmentRecord: Sendable, Equatable {
  public let key: [UInt8]
  public let payload: [UInt8]?
  public let location: RecordLocation
}

/// Everything that opening a store found and changed.
public struct RecoveryReport: Sendable, Equatable {
  /// The bytes that opening the store cut off the end of its last segment file, because a crash had
  /// left the last writes incomplete. No valid record followed them.
  public struct TailCut: Sendable, Equatable {
    public let offsetBytes: UInt64
    public let sizeBytes: UInt64
    /// The keys of the writes in the incomplete end of the last segment, which the store cut off
    /// when it was opened. Keys whose headers were unreadable are missing.
    public let keys: [[UInt8]]
  }

  /// Whether the folder held no store, so that a new one was created.
  public var createdStore = false
  /// The number of segments that were found in the bucket when an empty folder was rebuilt from it.
  public var rebuiltSegments = 0
  public var segments = 0
  /// The number of writes of a payload that opening the store found in its segments, including
  /// replaced ones. Deletions do not count.
  public var valueRecords = 0
  public var tombstones = 0
  public var tailCut: TailCut?
  public var damages: [SegmentDamage] = []
  /// The size of the incomplete (torn) writes that earlier starts of the store reported and marked
  /// as void, so that readers skip them. Only the segments that were read at this start count.
  public var sealedSizeBytes: UInt64 = 0
  /// The names of the files that the recovery removed, because an interrupted creation, compaction
  /// or removal had left them behind.
  public var removedFiles: [String] = []
  /// The number of segments that opening the store did not read, because each has a hint file that
  /// lists its contents.
  public var hintedSegments = 0
  /// The identifiers of the segments whose hint files, which list their records, were damaged. The
  /// segments were read instead.
  public var damagedHints: [UInt64] = []
  /// The identifiers of the segments for which the recovery wrote a new hint file, which lists
  /// their records.
  public var rebuiltHints: [UInt64] = []
  /// The last error that kept the recovery from writing a segment's hint file. The next start reads
  /// such a segment again.
  public var hintError: DiskError?
  /// The names of the files in the folder that do not belong to the store. They are left alone.
  public var unknownFiles: [String] = []
  /// The sequence number that the store's next write or deletion gets. The store numbers all of
  /// them in the order of writing.
  public var nextSequence: UInt64 = 1
}

/// The counters and sizes of an open segment store.
public struct SegmentStoreStatistics: Sendable, Equatable {
  public var segments = 0
  public var keys = 0
  /// The size of all segment files.
  public var totalSizeBytes: UInt64 = 0
  /// The size of the records that a key points to (headers, keys and payloads). Compaction can
  /// reclaim the rest.
  public var liveSizeBytes: UInt64 = 0
  public var nextSequence: UInt64 = 1
  /// The number of writes that are accepted and not answered yet.
  public var waitingWrites = 0
  /// The number of write batches since the store was opened, each with one flush. `recordsWritten`
  /// counts their records.
  public var batches: UInt64 = 0
  public var recordsWritten: UInt64 = 0
  /// The number of reads since the store was opened that found a damaged record.
  public var damagedReads: UInt64 = 0
  /// The number of hint files, which list a segment's records, that could not be written since the
  /// store was opened.
  public var hintFailures: UInt64 = 0
}
