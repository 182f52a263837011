import Base

/// Reads ranges of segments from the bucket.
final class BucketReader: Sendable {
  private struct State {
    /// Whether the bucket is known to be ours. Only then is a missing object a lost one.
    var isVerified = false
    var failure: (error: BucketError, until: Instant)?
  }

  /// How long reads fail at once after a failure. Otherwise a silent bucket would hold all threads,
  /// and calls would pile up.
  private static let pause = Duration.seconds(2)

  let options: BucketOptions
  let objects: OwnObjects
  private let state = Locked(State())

  init(_ options: BucketOptions) {
    self.options = options
    objects = OwnObjects(options.bucket, namesVersions: true)
  }

  var needsCheck: Bool { state.withLock { !$0.isVerified || $0.failure != nil } }

  func setVerified(_ isVerified: Bool) {
    state.withLock { $0 = State(isVerified: isVerified, failure: isVerified ? nil : $0.failure) }
  }

  /// Reads a range of an object, and returns the number of bytes, or nil if the object is lost.
  func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(DiskError) -> Int?
  {
    if let (error, until) = state.withLock({ $0.failure }),
      options.clock.now < until
    {
      throw .remote(error)
    }
    do { return try objects.read(key, into: buffer, at: offset) } catch {
      let until = options.clock.now + Self.pause
      let isLost = state.withLock { state in
        if error.kind != .missing { state.failure = (error, until) }
        return error.kind == .missing && state.isVerified
      }
      guard isLost else { throw .remote(error) }
      return nil
    }
  }
}
