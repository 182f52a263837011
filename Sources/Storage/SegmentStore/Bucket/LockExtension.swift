import Base

/// Extends Object Lock for the objects that a store still needs.
struct LockExtension {
  let options: BucketOptions
  let files: SegmentFiles
  let shared: Monitor<StoreState>

  /// Extends the locks to `days` from now. A wrong date cannot lock an object for longer, because
  /// S3 refuses a request with such a date.
  func run(days: Int, isStopped: () -> Bool) throws {
    let until = options.clock.wallTime() + Duration.days(days)
    let listing = try options.bucket.versions()
    // The owner is the newest object. If it has no retention, the bucket locks nothing.
    guard try BucketClaim(options, files).verify() != nil,
      let owner = listing.first(where: { $0.key == BucketClaim.key && $0.isCurrent }),
      try options.bucket.extendLock(of: owner, until: until)
    else { return }
    // Older versions count too, because a thief may have overwritten or hidden an object.
    for version in listing where version.sizeBytes > 0 {
      if isStopped() { throw SegmentStoreError.closed }
      guard let name = ObjectName(key: version.key),
        shared.withLock({ $0.segment(name.segment) })?.file.state.upload?.name == name
      else { continue }
      _ = try options.bucket.extendLock(of: version, until: until)
    }
  }
}

extension SegmentStore {
  /// Extends S3's protection against deletion (Object Lock) to `days` from now, for all uploaded
  /// files that the store still uses. Call it once a day. Does nothing without a bucket, or if the
  /// bucket locks nothing.
  public func extendLocks(days: Int) async throws {
    guard let options = files.bucket?.options, days > 0 else { return }
    let job = LockExtension(options: options, files: files, shared: shared)
    let isCancelled = Locked(false)
    try await withTaskCancellationHandler {
      try await remoteReaders.run { [remoteReaders] () throws(SegmentStoreError) in
        try failing {
          try job.run(days: days) { isCancelled.withLock { $0 } || remoteReaders.isClosed }
        }
      }
    } onCancel: {
      isCancelled.withLock { $0 = true }
      options.bucket.interrupt()
    }
  }
}
