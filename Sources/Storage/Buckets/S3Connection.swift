import Base
import COpenSSL
import FoundationEssentials
import HTTPClient

/// Signs, sends and repeats the requests of an ``S3Bucket``, and explains their errors.
final class S3Connection: Sendable {
  struct Reply {
    var status = 0
    var retryAfter: String?
    var bodyBytes: UInt64 = 0
    /// The header Content-Range.
    var range = ""
    var version: String?
    var retention: Retention?
    var hasLegalHold = false
    /// The name of an error, such as NoSuchBucket.
    var code = ""
  }

  let name: String
  let requests = Locked<UInt64>(0)
  private let settings: BucketSettings
  private let patience: Duration
  private let credentials: CredentialSource
  private let client = HTTPClient()

  /// The lowest expected transfer rate. A request may take 20 seconds, and one more for each so
  /// many bytes.
  private static let leastBytesPerSecond: UInt64 = 100_000

  init(_ settings: BucketSettings, patience: Duration) {
    name = "\(settings.url)/\(settings.prefix)"
    self.settings = settings
    self.patience = patience
    credentials = CredentialSource(file: settings.credentialsFile)
  }

  func interrupt() { client.interrupt() }

  /// Returns a request for an object, or for the bucket itself if `key` is nil.
  func request(_ method: String, _ key: String?, _ query: [(String, String)] = [])
    -> UnsignedRequest
  {
    let path = (key.map { "\(settings.prefix)/\($0)" } ?? "").split(separator: "/")
    return UnsignedRequest(
      method: method, address: settings.url + path.map { "/" + String($0).percentEncoded }.joined(),
      query: query)
  }

  /// Repeats a request as ``Attempts`` says, and after expired credentials.
  ///
  /// - Parameters:
  ///   - sizeBytes: the expected size of the response, which lengthens the time limit.
  ///   - receive: gets the status of a success, a piece of its body, and the offset.
  func send(
    _ unsigned: UnsignedRequest, body: (file: any ReadableFile, range: Range<UInt64>)? = nil,
    sizeBytes: UInt64 = 0,
    receive: (Int, UnsafeRawBufferPointer, UInt64) -> Bool = { _, _, _ in true }
  ) throws(BucketError) -> Reply {
    var unsigned = unsigned
    var request = HTTPClient.Request(unsigned.method, unsigned.url)
    request.authorityFile = settings.authorityFile
    request.timeoutSeconds =
      20 + Int((sizeBytes + UInt64(body?.range.count ?? 0)) / Self.leastBytesPerSecond)
    if let body {
      request.body = body
      request.silenceSeconds = 60
      do { unsigned.fields["content-md5"] = try Self.md5(body.file, body.range) } catch {
        throw failure("\(error)")
      }
    }
    var attempts = client.attempts(backoffBudget: max(patience, .seconds(20)), patience: patience)
    var renewals = 0
    while true {
      let keys: Credentials
      do { keys = try credentials.current() } catch {
        throw BucketError(.refused, name, "\(error)")
      }
      request.fields = unsigned.signedFields(
        with: keys, region: settings.region, at: Runtime.clock.wallTime())
      do throws(HTTPClient.Failure) {
        let reply = try sendOnce(request, receive)
        let isRefused = reply.status == 403 || reply.code.hasSuffix("Token")
        // Amazon answers a slow upload with 400 instead of 408.
        let status = reply.code == "RequestTimeout" ? 408 : reply.status
        if isRefused, renewals < 2, credentials.replace(keys) {
          renewals += 1
        } else if !attempts.goOn(after: status, retryAfter: reply.retryAfter) {
          return reply
        }
      } catch {
        guard attempts.goOn(after: error) else { throw failure("\(error)") }
      }
    }
  }

  /// Sends a request whose response is a document, and returns the bytes of that too.
  func fetch(_ request: UnsignedRequest) throws(BucketError) -> (reply: Reply, body: [UInt8]) {
    var body: [UInt8] = []
    let reply = try send(request) { _, piece, done in
      if done == 0 { body = [] }
      body += piece
      return body.count <= 4 << 20
    }
    return (reply, body)
  }

  private func sendOnce(
    _ request: HTTPClient.Request, _ receive: (Int, UnsafeRawBufferPointer, UInt64) -> Bool
  ) throws(HTTPClient.Failure) -> Reply {
    requests.withLock { $0 += 1 }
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
      reply.version = response["x-amz-version-id"]
      reply.hasLegalHold = response["x-amz-object-lock-legal-hold"] == "ON"
      if let mode = response["x-amz-object-lock-mode"],
        let end = response["x-amz-object-lock-retain-until-date"].flatMap(Timestamp.init(s3:))
      {
        reply.retention = Retention(mode: Self.word(mode), end: end)
      }
      return reply
    }
    reply.bodyBytes = done
    // The message of an error may repeat the credentials, so only its name is used.
    reply.code = Self.word(XMLRecords(problem)?.fields["Code"] ?? "")
    return reply
  }

  /// Throws unless the reply has this status.
  ///
  /// - Parameter right: the permission that the request needs, which a refusal names.
  func check(_ reply: Reply, expecting status: Int, right: String) throws(BucketError) {
    if reply.status == status { return }
    let isRefused = [401, 403].contains(reply.status) || reply.code.hasSuffix("Token")
    let advice =
      switch reply.code {
      case "NoSuchBucket": "; create the bucket, or correct the url"
      case "RequestTimeTooSkewed": "; set this machine's clock"
      case "PermanentRedirect", "AuthorizationHeaderMalformed": "; correct the url or the region"
      case "ExpiredToken": "; renew the credentials"
      case "InvalidObjectState": "; bring the objects back from their archive class"
      case "InvalidAccessKeyId", "SignatureDoesNotMatch": "; check the credentials"
      default: isRefused ? "; check the credentials and their permission \(right)" : ""
      }
    let isMissing = reply.status == 404 && ["NoSuchKey", "NoSuchVersion"].contains(reply.code)
    throw BucketError(
      isMissing ? .missing : isRefused ? .refused : .unavailable, name,
      "it answers \(reply.status)\(reply.code.isEmpty ? "" : " \(reply.code)")\(advice)")
  }

  func failure(_ problem: String) -> BucketError { BucketError(.unavailable, name, problem) }

  /// Makes a text of the server fit for a log.
  static func word(_ text: String) -> String {
    String(text.prefix(40).filter { $0.isASCII && ($0.isLetter || $0.isNumber) })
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
