import Base

/// The settings of the bucket to which a segment store moves its full (rolled) segments
/// (docs/formats/segment.md, "Buckets").
public struct BucketOptions: Sendable {
  public let bucket: any Bucket
  /// The name of the slave that owns the data in the bucket, as `cluster/slave`. A store does not
  /// touch a bucket that names another owner.
  public let owner: String
  /// The age of the oldest write in a segment file at which the store closes (rolls) that file and
  /// uploads it.
  public var uploadAfter = Duration.seconds(600)
  /// How long a segment's local file is kept after its upload, unless the disk has less free space
  /// than `leastFreeBytes`.
  public var keepLocal = Duration.seconds(3600)
  public var leastFreeBytes: UInt64 = 0
  /// A message that forbids a segment store with an empty folder to restore itself from the bucket.
  /// Opening such a store then fails with this message. Nil allows the restore.
  public var objectionToRebuild: String?
  public var clock: any Clock = Runtime.clock

  public init(_ bucket: any Bucket, owner: String) {
    self.bucket = bucket
    self.owner = owner
  }

  /// Throws unless the segment store in `directory` can use the bucket: the bucket must be
  /// reachable, must allow reads of byte ranges, and must not belong to another slave or disk.
  /// Changes nothing. Blocks.
  public func check(directory: String, disk: any Disk = Runtime.disk) throws(SegmentStoreError) {
    let files = SegmentFiles(disk: disk, directory: directory, bucket: nil)
    let claim = BucketClaim(self, files)
    _ = try failing { try bucket.versions() }
    if try files.hasStore() { try claim.verify() }
    if try claim.readOwner()?.isHidden == false { try claim.checkRanges() }
  }
}

/// The progress and the problems of a segment store's uploads to its bucket.
public struct BucketStatus: Sendable, Equatable {
  public var name = ""
  public var uploadedBytes: UInt64 = 0
  /// The total size of the segment files that are on the local disk and not yet in the bucket.
  public var backlogBytes: UInt64 = 0
  public var backlogSeconds: UInt64 = 0
  /// The time by which the bucket lags behind the local disk: every write that is at least this old
  /// is in the bucket. The value is `UInt64.max` if the lag is unknown.
  public var lagMilliseconds = UInt64.max
  public var requests: UInt64 = 0
  /// Why the last synchronization with the bucket failed; empty if it succeeded.
  public var problem = ""
  /// Whether the bucket belongs to another store or disk, so that nothing will be uploaded.
  public var isFenced = false
  /// The state of Object Lock, or nil until ``SegmentStore/extendLocks(days:)`` has learned it.
  public var lock: LockStatus?
}

/// Gives the errors of a bucket and of a disk the type of the store's errors.
func failing<Value>(_ body: () throws -> Value) throws(SegmentStoreError) -> Value {
  do { return try body() } catch {
    throw error as? SegmentStoreError ?? (error as? DiskError).map(SegmentStoreError.init)
      ?? .bucket("\(error)")
  }
}
