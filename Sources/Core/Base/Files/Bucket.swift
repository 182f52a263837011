/// The contents of an S3-compatible object store below one prefix of its keys. Daemons use
/// `S3Bucket`, tests a simulated one.
///
/// Keys do not include the prefix. All calls block, and end within a time limit.
public protocol Bucket: Sendable {
  /// The address and the prefix of the bucket, as messages show them.
  var name: String { get }
  /// The number of requests that have been sent to the object store so far.
  var requests: UInt64 { get }

  /// Stores a range of a file, up to 5 GiB, as the object `key`. After an error the whole object
  /// may exist, but never a part of it.
  ///
  /// - Returns: the id of the new version, or nil if the object store names none.
  @discardableResult
  func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>) throws(BucketError)
    -> String?
  /// Fills `buffer` with the object's bytes from `offset` on, in one request. Returns the number of
  /// bytes read, which is smaller than the buffer only at the end of the object.
  ///
  /// - Parameter version: the id of a version, or nil for the current one.
  func read(
    _ key: String, version: String?, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(BucketError) -> Int
  /// Passes a whole object to `receive` in pieces, with their offsets, and returns its size.
  ///
  /// A repeated request begins at offset 0 again. If `receive` returns false, the call throws.
  func stream(
    _ key: String, version: String?, maximumBytes: UInt64,
    _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64
  /// Lists the objects whose keys begin with `start`, with their older versions and delete markers.
  /// The versions of one key come oldest first.
  func versions(startingWith start: String) throws(BucketError) -> [ObjectVersion]
  /// Deletes one version of an object permanently. Succeeds if the version does not exist.
  func remove(_ version: ObjectVersion) throws(BucketError)
  /// Asks how the bucket locks new objects. Returns nil if it has no Object Lock.
  func lockRule() throws(BucketError) -> LockRule?
  /// Returns the retention of a version, also one that has ended. Returns nil if it has none, or if
  /// the credentials may not read retentions.
  func retention(of version: ObjectVersion) throws(BucketError) -> Retention?
  /// Locks a version, or extends its lock. The object store refuses to shorten a lock.
  func setRetention(of version: ObjectVersion, to retention: Retention) throws(BucketError)
  /// Makes all running calls to the bucket fail.
  func interrupt()
}

/// One entry of an S3 bucket's listing: a version of an S3 object, or the marker that S3 leaves
/// when such an object is deleted.
public struct ObjectVersion: Hashable, Sendable {
  public var key: String
  /// The id of the version, or nil if the object store does not keep versions.
  public var id: String?
  public var sizeBytes: UInt64
  /// Whether this is the current version of the S3 object, which a read of its ``key`` returns.
  public var isCurrent: Bool
  public var isDeleteMarker: Bool
  /// When the object store received the version, or nil if the listing does not say.
  public var storedAt: Timestamp?
  /// The object store's digest of the bytes (ETag), or nil if the listing has none.
  public var digest: String?

  public init(
    key: String, id: String?, sizeBytes: UInt64, isCurrent: Bool, isDeleteMarker: Bool = false,
    storedAt: Timestamp? = nil, digest: String? = nil
  ) {
    self.key = key
    self.id = id
    self.sizeBytes = sizeBytes
    self.isCurrent = isCurrent
    self.isDeleteMarker = isDeleteMarker
    self.storedAt = storedAt
    self.digest = digest
  }

  /// Whether the version has bytes that a request can reach. An old version needs an id for that.
  public var isReadable: Bool { !isDeleteMarker && (isCurrent || id != nil) }
}

/// The Object Lock of one version. The bucket refuses to delete that version before `end`.
public struct Retention: Equatable, Sendable {
  /// COMPLIANCE or GOVERNANCE.
  public var mode: String
  public var end: Timestamp

  public init(mode: String, end: Timestamp) {
    self.mode = mode
    self.end = end
  }
}

/// The default retention of a bucket with Object Lock, which each new object gets.
public struct LockRule: Equatable, Sendable {
  /// COMPLIANCE or GOVERNANCE; nil if the bucket has no default retention.
  public var mode: String?
  /// The length of the default retention; 0 if there is none.
  public var days: Int

  public init(mode: String?, days: Int) {
    self.mode = mode
    self.days = days
  }
}

/// Why a call to a bucket failed.
public struct BucketError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The cause of a failed call to a bucket.
  public enum Kind: Equatable, Sendable {
    /// The bucket exists and has no such object.
    case missing
    /// The object has more bytes than the caller accepts.
    case oversized
    /// Object Lock forbids the deletion of the version. `until` is nil for a legal hold.
    case locked(until: Timestamp?)
    /// The credentials are wrong or lack a right. This does not show whether an object exists.
    case refused
    /// The call failed for another reason, which does not show whether an object exists.
    case unavailable
  }

  public let kind: Kind
  /// The message for people. It names the bucket, and never contains a secret.
  public let description: String

  public init(_ kind: Kind = .unavailable, _ bucket: String, _ problem: String) {
    self.kind = kind
    description = "bucket \(bucket): \(problem)"
  }
}

extension BucketError: ExitStatusConvertible {
  public var exitStatus: ExitStatus { .unavailable }
}

/// The address, region and credentials of an S3 bucket, from the table `[bucket]` of a
/// configuration file.
public struct BucketSettings: Sendable {
  /// The URL of the bucket, without a trailing slash.
  public var url: String
  /// The prefix of the names (S3 keys) of everything that is stored in the bucket, without a
  /// leading or trailing slash.
  public var prefix: String
  public var region: String
  /// The path of the file with the credentials, or nil to use the role of the EC2 instance.
  public var credentialsFile: String?
  public var authorityFile: String?

  public init(url: String, prefix: String, region: String) {
    self.url = url
    self.prefix = prefix
    self.region = region
  }
}

extension Bucket {
  public func put(_ key: String, _ bytes: [UInt8]) throws(BucketError) {
    try put(key, from: BytesFile(bytes), 0..<UInt64(bytes.count))
  }

  /// Lists all objects, with their older versions and delete markers.
  public func versions() throws(BucketError) -> [ObjectVersion] { try versions(startingWith: "") }

  /// Returns all bytes of the S3 object named `key`, or nil if it does not exist. Throws if it has
  /// more than `maximumBytes`.
  public func contents(of key: String, version: String? = nil, maximumBytes: Int)
    throws(BucketError) -> [UInt8]?
  {
    var bytes: [UInt8] = []
    do {
      let size = try stream(key, version: version, maximumBytes: UInt64(maximumBytes)) {
        piece, offset in
        if offset == 0 { bytes = [] }
        bytes += piece
        return true
      }
      return size == 0 ? [] : bytes
    } catch  where error.kind == .missing { return nil }
  }

  /// Returns the newest version of an object that `isValid` accepts, also if delete markers or
  /// other bytes lie on top of it. If there is none, returns the bytes of the current version, or
  /// nil if that does not exist. A version above `maximumBytes` counts as empty.
  public func newestContents(of key: String, maximumBytes: Int, isValid: ([UInt8]) -> Bool)
    throws(BucketError) -> (bytes: [UInt8], isHidden: Bool)?
  {
    var current: [UInt8]? = []
    do { current = try contents(of: key, maximumBytes: maximumBytes) } catch {
      guard error.kind == .oversized else { throw error }
    }
    if let current, isValid(current) { return (current, false) }
    for version in try versions(startingWith: key).reversed()
    where version.key == key && version.isReadable && version.sizeBytes <= maximumBytes {
      let id = version.isCurrent ? nil : version.id
      if let bytes = try contents(of: key, version: id, maximumBytes: maximumBytes), isValid(bytes)
      {
        return (bytes, !version.isCurrent)
      }
    }
    return current.map { ($0, false) }
  }

  /// Stores a range of a file's bytes as the S3 object named `key`, reads it back, and throws
  /// unless the bytes are equal. Returns the id of the new version, if it has one.
  @discardableResult
  public func putVerified(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError) -> String?
  {
    let id = try put(key, from: file, range)
    var isEqual = true
    let size = try stream(key, version: nil, maximumBytes: UInt64(range.count)) { piece, offset in
      let own = try? file.read(at: range.lowerBound + offset, count: piece.count)
      isEqual = (isEqual || offset == 0) && own == [UInt8](piece)
      return true
    }
    guard isEqual, size == range.count else {
      throw BucketError(.unavailable, name, "it returns other bytes than were stored")
    }
    return id
  }
}
