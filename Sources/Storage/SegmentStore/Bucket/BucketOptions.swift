import Base

/// The bucket to which a store moves its rolled segments (docs/formats/segment.md, "Buckets").
public struct BucketOptions: Sendable {
  public let bucket: any Bucket
  /// The cluster and the slave. A store does not touch the objects of another owner.
  public let owner: String
  /// A segment is rolled and uploaded when its first record has this age.
  public var uploadAfter = Duration.seconds(600)
  /// The local file stays for so long after its upload, unless the disk has less free space.
  public var keepLocal = Duration.seconds(3600)
  public var leastFreeBytes: UInt64 = 0
  /// Why an empty folder must not take the bucket over; nil lets it.
  public var objectionToRebuild: String?
  public var clock: any Clock = Runtime.clock

  public init(_ bucket: any Bucket, owner: String) { (self.bucket, self.owner) = (bucket, owner) }

  /// Throws unless a store in this folder can use the bucket. Changes nothing. Blocks.
  public func check(directory: String, disk: any Disk = Runtime.disk) throws(SegmentStoreError) {
    let files = SegmentFiles(disk: disk, directory: directory, bucket: nil)
    let claim = BucketClaim(self, files)
    _ = try failing { try bucket.versions() }
    if try files.hasStore() { try claim.verify() }
    if try claim.readOwner() != nil { try claim.checkRanges() }
  }
}

/// How much of a store is in its bucket.
public struct BucketStatus: Sendable, Equatable {
  public var name = ""
  public var uploadedBytes: UInt64 = 0
  /// The bytes that only the local disk has, and how long a rolled segment has waited.
  public var backlogBytes: UInt64 = 0
  public var backlogSeconds: UInt64 = 0
  /// The bucket has all that was stored so long ago.
  public var lagMilliseconds = UInt64.max
  public var requests: UInt64 = 0
  /// Why the last step failed; empty if it succeeded.
  public var problem = ""
  /// Whether the bucket is not this store's, so that nothing will be uploaded.
  public var isFenced = false
}

/// Gives the errors of a bucket and of a disk the type of the store's errors.
func failing<Value>(_ body: () throws -> Value) throws(SegmentStoreError) -> Value {
  do { return try body() } catch {
    throw error as? SegmentStoreError ?? (error as? DiskError).map(SegmentStoreError.init)
      ?? .bucket("\(error)")
  }
}
