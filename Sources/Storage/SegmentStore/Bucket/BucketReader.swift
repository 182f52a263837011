import Base

/// Reads ranges of segments from the bucket.
final class BucketReader: Sendable {
  private struct State {
    /// Whether the bucket is known to be ours. Only then is a missing object a lost one.
    var isVerified = false
    var failure: (error: BucketError, until: Instant)?
    /// How often the bucket has answered a check.
    var checks = 0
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
    state.withLock { state in
      state.isVerified = isVerified
      guard isVerified else { return }
      state.failure = nil
      state.checks += 1
    }
  }

  /// Reads a range of an object, and returns the number of bytes, or nil if the object is lost.
  func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(DiskError) -> Int?
  {
    let (failure, checks) = state.withLock { ($0.failure, $0.checks) }
    if let failure, options.clock.now < failure.until { throw .remote(failure.error) }
    do { return try objects.read(key, into: buffer, at: offset) } catch {
      let until = options.clock.now + Self.pause
      let isLost = state.withLock { state in
        // A read that began in an outage may end after it, and must not fail the later ones.
        if error.kind != .missing, state.checks == checks { state.failure = (error, until) }
        return error.kind == .missing && state.isVerified
      }
      guard isLost else { throw .remote(error) }
      return nil
    }
  }
}
