import Base

/// The bytes of a segment: a local file, an object in the bucket, or both.
final class SegmentFile: ReadableFile {
  struct State {
    /// The open local file. If it is nil, each read opens the file.
    var handle: (any DiskFile)?
    var isLocal: Bool
    var upload: UploadRecord?
    /// The monotonic time of the upload; nil if it was before the start.
    var uploadedAt: Instant?
    /// Whether the object may be missing or damaged.
    var isSuspect = false
    /// Whether the file's name is gone or belongs to a compacted segment.
    var isRetired = false
  }

  private let identifier: UInt64
  private let files: SegmentFiles
  private let locked: Locked<State>
  /// A lock that is held while the file's name is used, so that the file is not replaced or removed
  /// in between.
  private let name = Monitor(())

  /// Creates the access to a segment's bytes.
  ///
  /// - Parameter handle: nil if only the bucket has the segment.
  init(
    _ identifier: UInt64, in files: SegmentFiles, handle: (any DiskFile)?,
    upload: UploadRecord? = nil
  ) {
    self.identifier = identifier
    self.files = files
    locked = Locked(State(handle: handle, isLocal: handle != nil, upload: upload))
  }

  var state: State { locked.withLock { $0 } }
  var isLocal: Bool { state.isLocal }
  private var path: String { files.path(FileName.segment(identifier)) }

  /// Reads from the local file, or else from the bucket. A lost object reads as an empty file.
  /// Other errors of the bucket are `isRemote`.
  func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
  {
    if let file = state.handle { return try file.read(into: buffer, at: offset) }
    if let file = try name.withLock({ _ throws(DiskError) in try localFile() }) {
      return try file.read(into: buffer, at: offset)
    }
    guard let upload = state.upload, let bucket = files.bucket else {
      throw .remote(path: path, "is in a bucket, but the configuration has none")
    }
    if let count = try bucket.read(upload.name.segmentKey, into: buffer, at: offset) {
      return count
    }
    if state.isRetired { throw .remote(path: path, "was compacted during the read") }
    return 0
  }

  private func localFile() throws(DiskError) -> (any DiskFile)? {
    let state = state
    guard state.handle == nil, state.isLocal else { return state.handle }
    return try files.disk.open(path, mode: .readOnly)
  }

  /// Frees the file descriptor of a rolled segment.
  func closeHandle() { locked.withLock { if !$0.isRetired { $0.handle = nil } } }

  /// Keeps the file open, so that reads that have begun can still end. Call it before the file's
  /// name is replaced or removed.
  func retire() throws(DiskError) {
    try name.withLock { _ throws(DiskError) in
      let handle = try localFile()
      locked.withLock {
        $0.handle = handle
        $0.isRetired = true
      }
    }
  }

  // MARK: The bucket

  /// Records durably that the bucket has the segment.
  func commit(_ upload: UploadRecord, at now: Instant) throws(DiskError) {
    try name.withLock { _ throws(DiskError) in
      guard !state.isRetired else { return }
      try files.write(upload)
      try files.disk.synchronizeDirectory(files.directory)
      locked.withLock {
        $0.upload = upload
        $0.uploadedAt = now
        $0.isSuspect = false
      }
    }
  }

  /// Removes the local file of an uploaded segment.
  func evict() throws(DiskError) {
    try name.withLock { _ throws(DiskError) in
      let state = state
      guard state.isLocal, state.upload != nil, !state.isRetired else { return }
      try files.disk.remove(path)
      locked.withLock {
        $0.handle = nil
        $0.isLocal = false
      }
    }
  }

  /// Sets whether the object may be missing or damaged. A suspect segment is uploaded again if it
  /// is local.
  func setSuspect(_ isSuspect: Bool) { locked.withLock { $0.isSuspect = isSuspect } }
}
