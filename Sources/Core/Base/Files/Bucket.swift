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
  func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>) throws(BucketError)
  /// Fills `buffer` with the object's bytes from `offset` on, in one request. Returns the number of
  /// bytes read, which is smaller than the buffer only at the end of the object.
  func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(BucketError) -> Int
  /// Passes a whole object to `receive` in pieces, with their offsets, and returns its size.
  ///
  /// A repeated request begins at offset 0 again. If `receive` returns false, the call throws.
  func stream(
    _ key: String, maximumBytes: UInt64, _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64
  /// Lists all objects, with their older versions and delete markers.
  func versions() throws(BucketError) -> [ObjectVersion]
  /// Deletes one version of an object permanently. Succeeds if the version does not exist.
  func remove(_ version: ObjectVersion) throws(BucketError)
  /// Extends the Object Lock retention of a version at least to the given time.
  /// Returns false, and changes nothing, if the version has never had a retention.
  func extendLock(of version: ObjectVersion, until: Timestamp) throws(BucketError) -> Bool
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

  public init(key: String, id: String?, sizeBytes: UInt64, isCurrent: Bool) {
    self.key = key
    self.id = id
    self.sizeBytes = sizeBytes
    self.isCurrent = isCurrent
  }
}

/// Why a call to a bucket failed.
public struct BucketError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The cause of a failed call to a bucket.
  public enum Kind: Equatable, Sendable {
    /// The bucket exists and has no such object.
    case missing
    /// Object Lock forbids the deletion of the version. `until` is a time in ISO 8601, or nil for a
    /// legal hold.
    case locked(until: String?)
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

  /// Returns all bytes of the S3 object named `key`, or nil if it does not exist. Throws if it has
  /// more than `maximumBytes`.
  public func contents(of key: String, maximumBytes: Int) throws(BucketError) -> [UInt8]? {
    var bytes: [UInt8] = []
    do {
      let size = try stream(key, maximumBytes: UInt64(maximumBytes)) { piece, offset in
        if offset == 0 { bytes = [] }
        bytes += piece
        return true
      }
      return size == 0 ? [] : bytes
    } catch  where error.kind == .missing { return nil }
  }

  /// Stores a range of a file's bytes as the S3 object named `key`, reads it back, and throws
  /// unless the bytes are equal.
  public func putVerified(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError)
  {
    try put(key, from: file, range)
    var isEqual = true
    let size = try stream(key, maximumBytes: UInt64(range.count)) { piece, offset in
      let own = try? file.read(at: range.lowerBound + offset, count: piece.count)
      isEqual = (isEqual || offset == 0) && own == [UInt8](piece)
      return true
    }
    guard isEqual, size == range.count else {
      throw BucketError(.unavailable, name, "it returns other bytes than were stored")
    }
  }
}
