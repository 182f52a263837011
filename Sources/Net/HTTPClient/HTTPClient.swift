import Base
import CCurl

/// Sends HTTP requests with libcurl, and keeps their connections.
///
/// Calls block, so they must not run on Swift's cooperative threads. They may run in parallel.
public final class HTTPClient: Sendable {
  /// An HTTP request to send, with its limits and its options for TLS and signing.
  public struct Request {
    public var method: String
    public var url: String
    /// The header fields to send, each as a whole line "Name: value".
    public var fields: [String] = []
    public var body: (file: any ReadableFile, range: Range<UInt64>)?
    /// The path of a PEM file with the only certificate authorities to trust, or nil for those of
    /// the system.
    public var authorityFile: String?
    /// The path of a PEM file with the client's certificate and its key, or nil to present none.
    public var certificateFile: String?
    /// The name and password for Basic authentication, as "name:password", or nil.
    public var login: String?
    /// Whether the request ignores the machine's proxy settings.
    public var isDirect = false
    public var followsRedirects = false
    /// The time limit for the whole request, in seconds. `silenceSeconds` limits how long the
    /// transfer may stall within that time.
    public var timeoutSeconds = 10
    public var silenceSeconds = 10
    /// The lowest acceptable transfer rate. The request fails if it is slower for `silenceSeconds`.
    public var minimumBytesPerSecond = 1

    public init(_ method: String, _ url: String) {
      self.method = method
      self.url = url
    }
  }

  /// The status and header fields of an HTTP response. The value is valid only inside the closure
  /// that receives it from ``HTTPClient/send(_:receive:finish:)``.
  public struct Header {
    fileprivate let curl: UnsafeMutableRawPointer

    public var status: Int { sfm_curl_status(curl) }

    public subscript(name: String) -> String? { value(of: name, inResponse: -1) }

    /// Returns the first value of a header field in any response to the request, including
    /// redirects.
    public func firstValue(of name: String) -> String? {
      (0...Int32(maximumRedirects)).compactMap { value(of: name, inResponse: $0) }.first
    }

    private func value(of name: String, inResponse number: Int32) -> String? {
      var field: UnsafeMutablePointer<curl_header>?
      guard curl_easy_header(curl, name, 0, UInt32(CURLH_HEADER), number, &field) == CURLHE_OK
      else {
        return nil
      }
      return field.map { String(cString: $0.pointee.value) }
    }
  }

  /// The error of an HTTP request that got no complete response.
  public struct Failure: Error, CustomStringConvertible {
    public let description: String
    /// Whether a connection broke, so that another attempt may succeed at once.
    let isTransient: Bool
    /// Whether the server was too slow.
    let isTimeout: Bool
  }

  private final class Handle: @unchecked Sendable {
    let curl: UnsafeMutableRawPointer = curl_easy_init()
    deinit { curl_easy_cleanup(curl) }
  }

  private static let maximumRedirects = 10

  private let idle = Locked<[Handle]>([])
  private let interruptions = Locked(0)

  public init() {}

  /// Makes all running requests of this client fail within a second.
  public func interrupt() { interruptions.withLock { $0 += 1 } }

  /// Sends a request, repeats it as ``Attempts`` allows, and returns the status and the body of the
  /// last response. Throws if the body has more than `maximumBytes`.
  public func fetch(_ request: Request, maximumBytes: Int) throws(Failure) -> (
    status: Int, body: [UInt8]
  ) {
    var attempts = attempts(backoffBudget: .seconds(request.timeoutSeconds) / 2)
    while true {
      do throws(Failure) {
        var body: [UInt8] = []
        let (status, retryAfter) = try send(request) { _, piece in
          guard body.count + piece.count <= maximumBytes else { return false }
          body += piece
          return true
        } finish: {
          ($0.status, $0["Retry-After"])
        }
        guard attempts.goOn(after: status, retryAfter: retryAfter) else { return (status, body) }
      } catch {
        guard attempts.goOn(after: error) else { throw error }
      }
    }
  }

  /// Returns a new counter that decides when to repeat one HTTP request, for callers of
  /// ``send(_:receive:finish:)``, which sends only once. `backoffBudget` limits the total time of
  /// the pauses between the attempts.
  ///
  /// - Parameter patience: how long a busy, failing or slow server is asked again, whatever the
  ///   number of attempts. With nil, a slow server is not asked again.
  public func attempts(backoffBudget: Duration, patience: Duration? = nil) -> Attempts {
    let before = interruptions.withLock { $0 }
    return Attempts(backoffBudget: backoffBudget, patience: patience) {
      self.interruptions.withLock { $0 } != before || Task.isCancelled
    }
  }

  /// Sends a request once, passes the response's body to `receive`, and returns the result of
  /// `finish`.
  ///
  /// - Parameters:
  ///   - receive: gets each piece of the body. False ends the request with an error.
  ///   - finish: runs after the last piece.
  public func send<Value>(
    _ request: Request, receive: (Header, UnsafeRawBufferPointer) -> Bool, finish: (Header) -> Value
  ) throws(Failure) -> Value {
    let handle = idle.withLock { $0.popLast() } ?? Handle()
    let header = Header(curl: handle.curl)
    let before = interruptions.withLock { $0 }
    let fields = request.fields.reduce(nil) { curl_slist_append($0, $1) }
    let problem = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))
    problem.initialize(to: 0)
    defer {
      curl_easy_reset(handle.curl)
      curl_slist_free_all(fields)
      problem.deallocate()
      idle.withLock { $0.append(handle) }
    }
    Self.configure(handle.curl, for: request)
    sfm_curl_set_pointer(handle.curl, CURLOPT_HTTPHEADER, fields)
    sfm_curl_set_pointer(handle.curl, CURLOPT_ERRORBUFFER, problem)
    let (code, readError) = withoutActuallyEscaping(receive) { receive in
      Transfer(
        body: request.body, receive: { receive(header, $0) },
        isInterrupted: { self.interruptions.withLock { $0 } != before }
      ).perform(on: handle.curl)
    }
    if code == CURLE_OK { return finish(header) }
    let text =
      code == CURLE_WRITE_ERROR
      ? "the response is not the expected one"
      : String(cString: problem.pointee == 0 ? curl_easy_strerror(code) : UnsafePointer(problem))
    let broken = [
      CURLE_PARTIAL_FILE, CURLE_GOT_NOTHING, CURLE_SEND_ERROR, CURLE_RECV_ERROR,
      CURLE_SEND_FAIL_REWIND,
    ]
    throw Failure(
      description: readError?.description ?? text, isTransient: broken.contains(code),
      isTimeout: code == CURLE_OPERATION_TIMEDOUT)
  }

  private static func configure(_ curl: UnsafeMutableRawPointer, for request: Request) {
    let texts = [
      (CURLOPT_URL, request.url), (CURLOPT_CUSTOMREQUEST, request.method),
      (CURLOPT_PROTOCOLS_STR, "http,https"), (CURLOPT_CAINFO, request.authorityFile),
      (CURLOPT_SSLCERT, request.certificateFile), (CURLOPT_USERPWD, request.login),
      (CURLOPT_NOPROXY, request.isDirect ? "*" : nil),
      (CURLOPT_USERAGENT, "sfmedir/\(Build.version)"),
    ]
    for case (let option, let text?) in texts { sfm_curl_set_text(curl, option, text) }
    if request.authorityFile != nil { sfm_curl_set_text(curl, CURLOPT_CAPATH, nil) }
    var numbers = [
      (CURLOPT_NOSIGNAL, 1), (CURLOPT_TIMEOUT, request.timeoutSeconds),
      (CURLOPT_CONNECTTIMEOUT, 10), (CURLOPT_LOW_SPEED_LIMIT, request.minimumBytesPerSecond),
      (CURLOPT_LOW_SPEED_TIME, request.silenceSeconds),
      (CURLOPT_HTTP_VERSION, Int(CURL_HTTP_VERSION_1_1)),
    ]
    if let size = request.body?.range.count {
      numbers += [(CURLOPT_UPLOAD, 1), (CURLOPT_INFILESIZE_LARGE, size)]
    }
    if request.followsRedirects {
      numbers += [(CURLOPT_FOLLOWLOCATION, 1), (CURLOPT_MAXREDIRS, maximumRedirects)]
    }
    if request.method == "HEAD" { numbers.append((CURLOPT_NOBODY, 1)) }
    for (option, number) in numbers { sfm_curl_set_number(curl, option, number) }
  }
}

/// The state of libcurl's callbacks.
private final class Transfer {
  private var body: (file: any ReadableFile, range: Range<UInt64>)?
  private let receive: (UnsafeRawBufferPointer) -> Bool
  private let isInterrupted: () -> Bool
  private var readError: DiskError?

  init(
    body: (file: any ReadableFile, range: Range<UInt64>)?,
    receive: @escaping (UnsafeRawBufferPointer) -> Bool, isInterrupted: @escaping () -> Bool
  ) {
    self.body = body
    self.receive = receive
    self.isInterrupted = isInterrupted
  }

  func perform(on curl: UnsafeMutableRawPointer) -> (CURLcode, DiskError?) {
    sfm_curl_set_callbacks(
      curl, Unmanaged.passUnretained(self).toOpaque(),
      { bytes, _, count, context in
        Transfer.of(context).fill(UnsafeMutableRawBufferPointer(start: bytes, count: count))
      },
      { bytes, _, count, context in
        Transfer.of(context).receive(UnsafeRawBufferPointer(start: bytes, count: count)) ? count : 0
      }, { context, _, _, _, _ in Transfer.of(context).isInterrupted() ? 1 : 0 })
    assertMayBlock("an HTTP request")
    return (curl_easy_perform(curl), readError)
  }

  private static func of(_ context: UnsafeMutableRawPointer?) -> Transfer {
    Unmanaged<Transfer>.fromOpaque(context!).takeUnretainedValue()
  }

  private func fill(_ buffer: UnsafeMutableRawBufferPointer) -> Int {
    guard let (file, range) = body, !range.isEmpty else { return 0 }
    do {
      let count = try file.read(
        into: UnsafeMutableRawBufferPointer(rebasing: buffer.prefix(range.count)),
        at: range.lowerBound)
      body?.range = range.dropFirst(count)
      return count > 0 ? count : Int(CURL_READFUNC_ABORT)
    } catch {
      readError = error
      return Int(CURL_READFUNC_ABORT)
    }
  }
}

extension String {
  /// The text with all bytes percent-encoded, except the unreserved characters of RFC 3986.
  public var percentEncoded: String {
    var encoded: [UInt8] = []
    for byte in utf8 {
      switch Unicode.Scalar(byte) {
      case "0"..."9", "a"..."z", "A"..."Z", "-", ".", "_", "~": encoded.append(byte)
      default: encoded += "%\([byte].hex.uppercased())".utf8
      }
    }
    return String(decoding: encoded, as: UTF8.self)
  }
}
