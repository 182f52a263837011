import Base
import COpenSSL
import FoundationEssentials
import Glibc
import HTTPClient

/// A client for a bucket of an S3-compatible storage service. It reads and writes only the S3
/// objects whose keys begin with one prefix (docs/operate/buckets.md).
public final class S3Bucket: Bucket {
  private let settings: BucketSettings
  private let credentials: CredentialSource
  private let client = HTTPClient()
  private let count = Locked<UInt64>(0)

  /// The lowest expected transfer rate. A request may take 20 seconds, and one more for each so
  /// many bytes.
  private static let leastBytesPerSecond: UInt64 = 100_000
  private static let maximumPageBytes = 4 << 20
  /// The limit for all pages of a listing, which is enough for 200 TiB in segments.
  private static let maximumListingBytes = 600 << 20

  public init(_ settings: BucketSettings) {
    self.settings = settings
    credentials = CredentialSource(file: settings.credentialsFile)
  }

  public var name: String { "\(settings.url)/\(settings.prefix)" }
  public var requests: UInt64 { count.withLock { $0 } }

  public func interrupt() { client.interrupt() }

  public func put(_ key: String, from file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError)
  {
    try put(request("PUT", key, sizeBytes: UInt64(range.count)), file, range)
  }

  private func put(_ request: HTTPClient.Request, _ file: any ReadableFile, _ range: Range<UInt64>)
    throws(BucketError)
  {
    var request = request
    request.body = (file, range)
    request.silenceSeconds = 60
    do { request.fields.append("Content-MD5: \(try Self.md5(file, range))") } catch {
      throw failure("\(error)")
    }
    try check(send(request), expecting: 200)
  }

  public func read(_ key: String, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64)
    throws(BucketError) -> Int
  {
    if buffer.isEmpty { return 0 }
    var request = request("GET", key, sizeBytes: UInt64(buffer.count))
    request.fields.append("Range: bytes=\(offset)-\(offset + UInt64(buffer.count) - 1)")
    var isWhole = false
    let reply: Reply
    do {
      reply = try send(request) { status, piece, done in
        isWhole = status == 200
        guard !isWhole, Int(done) + piece.count <= buffer.count else { return false }
        UnsafeMutableRawBufferPointer(rebasing: buffer[Int(done)...]).copyMemory(from: piece)
        return true
      }
    } catch { throw isWhole ? failure("it ignores the range of a request") : error }
    // The object ends before the offset.
    if reply.status == 416 || reply.status == 200 { return 0 }
    try check(reply, expecting: 206)
    let end = offset + reply.bodyBytes
    let expected = "bytes \(offset)-\(end &- 1)/"
    guard reply.range.hasPrefix(expected),
      reply.bodyBytes == buffer.count || reply.range == "\(expected)\(end)"
    else { throw failure("it returns another range than the requested one") }
    return Int(reply.bodyBytes)
  }

  public func stream(
    _ key: String, maximumBytes: UInt64, _ receive: (UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(BucketError) -> UInt64 {
    let reply = try send(request("GET", key, sizeBytes: maximumBytes)) { _, piece, done in
      done + UInt64(piece.count) <= maximumBytes && receive(piece, done)
    }
    try check(reply, expecting: 200)
    return reply.bodyBytes
  }

  public func versions() throws(BucketError) -> [ObjectVersion] {
    // Some stores do not keep versions, and have only the plain listing.
    if let all = try list([("versions", "")]) { return all }
    guard let all = try list([("list-type", "2")]) else {
      throw failure("it cannot list objects")
    }
    return all
  }

  public func remove(_ version: ObjectVersion) throws(BucketError) {
    let query = version.id.map { [("versionId", $0)] } ?? []
    let reply = try send(request("DELETE", version.key, query))
    if [200, 204].contains(reply.status) || ["NoSuchKey", "NoSuchVersion"].contains(reply.code) {
      return
    }
    if reply.status < 500, let lock = try send(request("HEAD", version.key, query)).lock {
      throw BucketError(lock, name, "\(version.key) is locked")
    }
    try check(reply, expecting: 204)
  }

  public func extendLock(of version: ObjectVersion, until: Timestamp) throws(BucketError)
    -> Bool
  {
    guard let id = version.id else { return false }
    let query = [("versionId", id)]
    let present = try send(request("HEAD", version.key, query))
    if present.status == 404 { return false }
    try check(present, expecting: 200)
    guard let (mode, end) = present.retention else { return false }
    let date = Date(timeIntervalSince1970: Double(until.milliseconds / 1000)).ISO8601Format()
    // Both dates are in UTC. Compare them without fractions of seconds.
    guard end.prefix(19) < date.prefix(19) else { return true }
    let body = Array(
      ("<Retention xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Mode>\(mode)</Mode>"
        + "<RetainUntilDate>\(date)</RetainUntilDate></Retention>").utf8)
    try put(
      request("PUT", version.key, query + [("retention", "")]), BytesFile(body),
      0..<UInt64(body.count))
    return true
  }

  /// Returns nil if the store does not implement this kind of listing.
  private func list(_ kind: [(String, String)]) throws(BucketError) -> [ObjectVersion]? {
    let prefix = settings.prefix + "/"
    var all: [ObjectVersion] = []
    var position: [(String, String)] = []
    var listedBytes = 0
    let deadline = Instant.now + .seconds(1800)
    while listedBytes < Self.maximumListingBytes, .now < deadline {
      var body: [UInt8] = []
      let reply = try send(request("GET", nil, kind + position + [("prefix", prefix)])) {
        _, piece, done in
        if done == 0 { body = [] }
        body += piece
        return body.count <= Self.maximumPageBytes
      }
      if reply.status == 501 { return nil }
      try check(reply, expecting: 200)
      guard let page = ListingPage(body, prefix: prefix) else {
        throw failure("its listing is not that of S3; the url must name the bucket")
      }
      all += page.versions
      guard let next = page.next else { return all }
      position = next
      listedBytes = listedBytes + body.count
    }
    throw failure("its listing does not end")
  }

  // MARK: Requests

  private struct Reply {
    var status = 0
    var retryAfter: String?
    var bodyBytes: UInt64 = 0
    /// The header Content-Range.
    var range = ""
    var lock: BucketError.Kind?
    var retention: (mode: String, end: String)?
    /// The name of an error, such as NoSuchBucket.
    var code = ""
  }

  /// Returns an unsigned request.
  ///
  /// - Parameter key: nil for the bucket itself.
  private func request(
    _ method: String, _ key: String?, _ query: [(String, String)] = [], sizeBytes: UInt64 = 0
  ) -> HTTPClient.Request {
    let path = (key.map { "\(settings.prefix)/\($0)" } ?? "").split(separator: "/")
    // libcurl 7.88 signs the query as it is, so it must be sorted and encoded here.
    let pairs = query.sorted { $0.0 < $1.0 }.map { "\($0)=\($1.percentEncoded)" }
    var request = HTTPClient.Request(
      method,
      settings.url + path.map { "/" + String($0).percentEncoded }.joined()
        + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&")))
    request.fields = ["x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    request.authorityFile = settings.authorityFile
    request.timeoutSeconds = 20 + Int(sizeBytes / Self.leastBytesPerSecond)
    return request
  }

  /// Repeats a request as ``Attempts`` says, and after expired credentials.
  ///
  /// - Parameter receive: gets the status of a success, a piece of its body, and the offset.
  private func send(
    _ request: HTTPClient.Request,
    receive: (Int, UnsafeRawBufferPointer, UInt64) -> Bool = { _, _, _ in true }
  ) throws(BucketError) -> Reply {
    var attempts = client.attempts(backoffBudget: .seconds(20))
    var renewals = 0
    while true {
      var signed = request
      let keys: Credentials
      do { keys = try credentials.current() } catch { throw failure("\(error)") }
      signed.signature = (settings.region, keys.keyID, keys.secret)
      if let token = keys.token { signed.fields.append("x-amz-security-token: \(token)") }
      do throws(HTTPClient.Failure) {
        let reply = try sendOnce(signed, receive)
        let isRefused = reply.status == 403 || reply.code.hasSuffix("Token")
        if isRefused, renewals < 2, credentials.replace(keys) {
          renewals += 1
        } else if !attempts.goOn(after: reply.status, retryAfter: reply.retryAfter) {
          return reply
        }
      } catch {
        guard attempts.goOn(after: error) else { throw failure("\(error)") }
      }
    }
  }

  private func sendOnce(
    _ request: HTTPClient.Request, _ receive: (Int, UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(HTTPClient.Failure) -> Reply {
    count.withLock { $0 += 1 }
    var done: UInt64 = 0
    var problem: [UInt8] = []
    var reply = try client.send(request) { response, piece in
      guard (200..<300).contains(response.status) else {
        problem += piece
        return problem.count <= 64 << 10
      }
      defer { done += UInt64(piece.count) }
      return receive(response.status, piece, done)
    } finish: { response in
      var reply = Reply(status: response.status, range: response["Content-Range"] ?? "")
      reply.retryAfter = response["Retry-After"]
      if let mode = response["x-amz-object-lock-mode"],
        let end = response["x-amz-object-lock-retain-until-date"]
      {
        reply.retention = (Self.word(mode), end)
      }
      if response["x-amz-object-lock-legal-hold"] == "ON" {
        reply.lock = .locked(until: nil)
      } else if let date = response["x-amz-object-lock-retain-until-date"] {
        reply.lock = .locked(until: Self.word(date, allowing: "-:.+"))
      }
      return reply
    }
    reply.bodyBytes = done
    // The message of an error may repeat the credentials, so only its name is used.
    reply.code = Self.word(XMLRecords(problem)?.fields["Code"] ?? "")
    return reply
  }

  private func check(_ reply: Reply, expecting status: Int) throws(BucketError) {
    if reply.status == status { return }
    let advice =
      switch reply.code {
      case "NoSuchBucket": "; create the bucket, or correct the url"
      case "RequestTimeTooSkewed": "; set this machine's clock"
      case "PermanentRedirect", "AuthorizationHeaderMalformed": "; correct the url or the region"
      case "ExpiredToken": "; renew the credentials"
      default: reply.status == 403 ? "; check the credentials and their permissions" : ""
      }
    throw BucketError(
      reply.status == 404 && reply.code == "NoSuchKey" ? .missing : .unavailable, name,
      "it answers \(reply.status)\(reply.code.isEmpty ? "" : " \(reply.code)")\(advice)")
  }

  private func failure(_ problem: String) -> BucketError {
    BucketError(.unavailable, name, problem)
  }

  /// Makes a text of the server fit for a log.
  private static func word(_ text: String, allowing others: String = "") -> String {
    String(
      text.prefix(40).filter { $0.isASCII && ($0.isLetter || $0.isNumber) || others.contains($0) })
  }

  /// Returns the MD5 of a range in Base64. Buckets with Object Lock require it.
  private static func md5(_ file: any ReadableFile, _ range: Range<UInt64>) throws(DiskError)
    -> String
  {
    guard let context = sfm_md5_new() else { fatalError("OpenSSL has no MD5") }
    var digest = [UInt8](repeating: 0, count: 32)
    do {
      defer { sfm_digest_final(context, &digest) }
      for offset in stride(from: range.lowerBound, to: range.upperBound, by: 1 << 20) {
        let piece = try file.read(at: offset, count: Int(min(1 << 20, range.upperBound - offset)))
        sfm_digest_update(context, piece, piece.count)
      }
    }
    return Data(digest.prefix(16)).base64EncodedString()
  }
}
