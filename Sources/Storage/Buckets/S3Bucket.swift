import Base

/// A client for a bucket of an S3-compatible storage service. It reads and writes only the S3
/// objects whose keys begin with one prefix (docs/operate/buckets.md).
public final class S3Bucket: Bucket {
  private let prefix: String
  private let connection: S3Connection
  /// The parameter that selects a version. It is nil until a listing has shown the store's dialect.
  private let versionParameter = Locked<String?>(nil)

  /// The limit for all pages of a listing, which is enough for 200 TiB in segments.
  private static let maximumListingBytes = 600 << 20

  /// Creates a client, and sends nothing yet.
  ///
  /// - Parameter patience: how long one request is repeated while the bucket is busy or slow.
  public init(_ settings: BucketSettings, patience: Duration = .seconds(60)) {
    prefix = settings.prefix + "/"
    connection = S3Connection(settings, patience: patience)
  }

  public var name: String { connection.name }
  public var requests: UInt64 { connection.requests.withLock { $0 } }

  public func interrupt() { connection.interrupt() }

  private func request(_ method: String, _ key: String, version: String?) -> UnsignedRequest {
    let parameter = versionParameter.withLock { $0 } ?? ListingPage.amazonParameter
    return connection.request(method, key, version.map { [(parameter, $0)] } ?? [])
  }

  private static func rightToRead(_ version: String?) -> String {
    version == nil ? "s3:GetObject" : "s3:GetObjectVersion"
  }

  // MARK: Objects

  @discardableResult
  public func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError) -> String?
  {
    let reply = try connection.send(connection.request("PUT", key), body: (file, range))
    try connection.check(reply, expecting: 200, right: "s3:PutObject")
    return versionParameter.withLock { $0 } == nil ? nil : reply.version
  }

  public func read(
    _ key: String, version: String?, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(BucketError) -> Int {
    if buffer.isEmpty { return 0 }
    var request = request("GET", key, version: version)
    request.fields["range"] = "bytes=\(offset)-\(offset + UInt64(buffer.count) - 1)"
    var isWhole = false
    let reply: S3Connection.Reply
    do {
      reply = try connection.send(request, sizeBytes: UInt64(buffer.count)) { status, piece, done in
        isWhole = status == 200
        guard !isWhole, Int(done) + piece.count <= buffer.count else { return false }
        UnsafeMutableRawBufferPointer(rebasing: buffer[Int(done)...]).copyMemory(from: piece)
        return true
      }
    } catch { throw isWhole ? connection.failure("it ignores the range of a request") : error }
    // The object ends before the offset.
    if reply.status == 416 || reply.status == 200 { return 0 }
    try connection.check(reply, expecting: 206, right: Self.rightToRead(version))
    let end = offset + reply.bodyBytes
    let expected = "bytes \(offset)-\(end &- 1)/"
    guard reply.range.hasPrefix(expected),
      reply.bodyBytes == buffer.count || reply.range == "\(expected)\(end)"
    else { throw connection.failure("it returns another range than the requested one") }
    return Int(reply.bodyBytes)
  }

  public func stream(
    _ key: String, version: String?, maximumBytes: UInt64,
    _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64 {
    var isOversized = false
    let reply: S3Connection.Reply
    do {
      reply = try connection.send(request("GET", key, version: version), sizeBytes: maximumBytes) {
        _, piece, done in
        isOversized = done + UInt64(piece.count) > maximumBytes
        return !isOversized && receive(piece, done)
      }
    } catch {
      guard isOversized else { throw error }
      throw BucketError(.oversized, name, "\(key) has more than \(maximumBytes) bytes")
    }
    try connection.check(reply, expecting: 200, right: Self.rightToRead(version))
    return reply.bodyBytes
  }

  public func remove(_ version: ObjectVersion) throws(BucketError) {
    // Without an id, the request would delete the current version.
    guard version.isCurrent || version.id != nil else {
      throw connection.failure("it lists old versions without ids, so they cannot be deleted")
    }
    let reply = try connection.send(request("DELETE", version.key, version: version.id))
    if [200, 204].contains(reply.status) || ["NoSuchKey", "NoSuchVersion"].contains(reply.code) {
      return
    }
    var right = version.id == nil ? "s3:DeleteObject" : "s3:DeleteObjectVersion"
    if reply.status < 500, !version.isDeleteMarker {
      let state = try connection.send(request("HEAD", version.key, version: version.id))
      // A retention stays visible after its end.
      let end = state.retention?.end ?? .earliest
      if state.hasLegalHold || end > Runtime.clock.wallTime() {
        throw BucketError(
          .locked(until: state.hasLegalHold ? nil : end), name, "\(version.key) is locked")
      }
      if state.retention == nil { right += ", and s3:GetObjectRetention to recognize a lock" }
    }
    try connection.check(reply, expecting: 204, right: right)
  }

  // MARK: Object Lock

  public func lockRule() throws(BucketError) -> LockRule? {
    let (reply, body) = try connection.fetch(connection.request("GET", nil, [("object-lock", "")]))
    // Stores without Object Lock differ in how they say so.
    let lacksLocks =
      [404, 405, 501].contains(reply.status) && reply.code != "NoSuchBucket"
      || reply.status == 400 && ["InvalidRequest", "InvalidArgument"].contains(reply.code)
    if lacksLocks { return nil }
    try connection.check(reply, expecting: 200, right: "s3:GetBucketObjectLockConfiguration")
    return LockRule(configuration: body)
  }

  public func retention(of version: ObjectVersion) throws(BucketError) -> Retention? {
    let reply = try connection.send(request("HEAD", version.key, version: version.id))
    // The answer to HEAD has no body that names the error.
    if reply.status == 404 { throw BucketError(.missing, name, "\(version.key) does not exist") }
    try connection.check(reply, expecting: 200, right: Self.rightToRead(version.id))
    return reply.retention
  }

  public func setRetention(of version: ObjectVersion, to retention: Retention) throws(BucketError) {
    let body = Array(
      ("<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>\(retention.mode)</Mode>"
        + "<RetainUntilDate>\(timeText(retention.end))</RetainUntilDate></Retention>").utf8)
    var request = request("PUT", version.key, version: version.id)
    request.query.append(("retention", ""))
    let reply = try connection.send(request, body: (BytesFile(body), 0..<UInt64(body.count)))
    try connection.check(reply, expecting: 200, right: "s3:PutObjectRetention")
  }

  // MARK: Listings

  public func versions(startingWith start: String) throws(BucketError) -> [ObjectVersion] {
    // Some stores do not keep versions, and have only the plain listing.
    if let all = try list(("versions", ""), start, right: "s3:ListBucketVersions") { return all }
    guard let all = try list(("list-type", "2"), start, right: "s3:ListBucket") else {
      throw connection.failure("it cannot list objects")
    }
    return all
  }

  /// Returns nil if the store does not implement this kind of listing.
  private func list(_ kind: (String, String), _ start: String, right: String) throws(BucketError)
    -> [ObjectVersion]?
  {
    var all: [ObjectVersion] = []
    var position: [(String, String)] = []
    var listedBytes = 0
    var hasGenerations = false
    let deadline = Instant.now + .seconds(1800)
    while listedBytes < Self.maximumListingBytes, .now < deadline {
      let (reply, body) = try connection.fetch(
        connection.request("GET", nil, [kind, ("prefix", prefix + start)] + position))
      if reply.status == 501 { return nil }
      try connection.check(reply, expecting: 200, right: right)
      guard let page = ListingPage(body, prefix: prefix) else {
        throw connection.failure("its listing is not that of S3; the url must name the bucket")
      }
      if let parameter = page.versionParameter {
        versionParameter.withLock { $0 = parameter }
        hasGenerations = parameter != ListingPage.amazonParameter
      }
      all += page.versions
      guard let next = page.next else {
        return ListingPage.oldestFirst(all, hasGenerations: hasGenerations)
      }
      position = next
      listedBytes += body.count
    }
    throw connection.failure("its listing does not end")
  }
}
