import Base
import HTTPClient
import Terminal

/// The response of a model hub for one file.
struct HubFile: Sendable {
  private(set) var status = 0
  private(set) var bytes: [UInt8] = []
  /// The SHA-256 that the hub states for a large file, in its redirect to the file's server.
  private(set) var statedDigest: String?
  private var retryAfter: String?

  /// Downloads a file, and continues a transfer that breaks off.
  static func download(_ url: String, maximumBytes: Int, progress: ProgressReporter?) async throws
    -> HubFile
  {
    let client = HTTPClient()
    try Task.checkCancellation()
    return try await withTaskCancellationHandler {
      try await blocking {
        var file = HubFile()
        var attempts = client.attempts(backoffBudget: .seconds(120))
        while true {
          do throws(HTTPClient.Failure) {
            try file.receiveRest(of: url, with: client, maximumBytes, progress)
            guard attempts.goOn(after: file.status, retryAfter: file.retryAfter) else {
              return file
            }
          } catch {
            guard attempts.goOn(after: error) else { throw error }
          }
        }
      }
    } onCancel: {
      client.interrupt()
    }
  }

  var isFound: Bool { status == 200 || status == 206 }

  private mutating func receiveRest(
    of url: String, with client: HTTPClient, _ maximumBytes: Int, _ progress: ProgressReporter?
  ) throws(HTTPClient.Failure) {
    var request = HTTPClient.Request("GET", url)
    request.followsRedirects = true
    // A proxy that inspects TLS has its own authority. libcurl does not read these variables.
    request.authorityFile =
      EncoderSource.variable("CURL_CA_BUNDLE") ?? EncoderSource.variable("SSL_CERT_FILE")
    request.silenceSeconds = 30
    request.minimumBytesPerSecond = 10_000
    request.timeoutSeconds = 3 * 3600
    if isFound { request.fields.append("Range: bytes=\(bytes.count)-") }
    var isFirstPiece = true
    (status, retryAfter) = try client.send(request) { response, piece in
      if exchange(&isFirstPiece, with: false) {
        status = response.status
        // A server that ignores the range sends the whole file.
        if status != 206 { bytes = [] }
        let digest = response.firstValue(of: "X-Linked-ETag")?.filter(\.isHexDigit)
        if digest?.count == 64 { statedDigest = digest }
        let length = response["Content-Length"].flatMap { UInt32($0) } ?? 0
        progress?.update { $0.bytesTotal = UInt64(bytes.count) + UInt64(length) }
      }
      bytes += piece
      progress?.update {
        $0.filesTotal = 1
        $0.bytesDone = UInt64(bytes.count)
        $0.bytesTotal = max($0.bytesTotal, $0.bytesDone)
      }
      return bytes.count <= maximumBytes
    } finish: {
      ($0.status, $0["Retry-After"])
    }
  }
}
