import Base
import Glibc
import HTTPClient

/// An access key of S3.
struct Credentials: Equatable, Sendable {
  let keyID: String
  let secret: SecretBytes
  /// The session token, which only temporary keys have. It is useless without the secret.
  let token: String?

  /// Creates credentials. Returns nil unless each part can be sent in a header.
  init?(keyID: ArraySlice<UInt8>?, secret: ArraySlice<UInt8>?, token: ArraySlice<UInt8>?) {
    guard let keyID, let secret,
      [keyID, secret, token ?? keyID].allSatisfy({
        !$0.isEmpty && $0.allSatisfy(isVisible)
      })
    else { return nil }
    var copy = Array(secret)
    defer { zero(&copy) }
    self.keyID = String(decoding: keyID, as: UTF8.self)
    self.secret = SecretBytes(copy)
    self.token = token.map { String(decoding: $0, as: UTF8.self) }
  }
}

/// Reads credentials from a file, or from the metadata service of EC2 (IMDSv2). It reads them again
/// each minute, and when they are refused.
final class CredentialSource: Sendable {
  struct Failure: Error, CustomStringConvertible {
    let description: String
  }

  private let file: String?
  private let known = Locked<(credentials: Credentials, since: Instant)?>(nil)

  init(file: String?) { self.file = file }

  func current() throws -> Credentials {
    let last = known.withLock { known in
      // One thread renews old credentials. Other threads use the old ones in the meantime.
      defer { if let since = known?.since, since + .seconds(60) < .now { known?.since = .now } }
      return known
    }
    guard let last else { return try load() }
    return last.since + .seconds(60) < .now ? (try? load()) ?? last.credentials : last.credentials
  }

  /// Reads the credentials again, and returns whether they differ from the refused ones.
  func replace(_ refused: Credentials) -> Bool { ((try? load()) ?? refused) != refused }

  private func load() throws -> Credentials {
    let credentials = try file.map(Self.read) ?? Self.ofInstance()
    known.withLock { $0 = (credentials, .now) }
    return credentials
  }

  private static func read(_ path: String) throws -> Credentials {
    var bytes = try Runtime.disk.readSecret(path, maximumBytes: 16 << 10)
    defer { zero(&bytes) }
    do throws(Failure) { return try Credentials(file: bytes) } catch {
      throw Failure(description: "\(path) \(error)")
    }
  }

  private static func ofInstance() throws -> Credentials {
    let service =
      getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT").map { String(cString: $0) }
      ?? "http://169.254.169.254"
    let missing = Failure(description: "this machine has no role of EC2; set credentials_file")
    let client = HTTPClient()
    func fetch(_ method: String, _ path: String, _ field: String) throws -> [UInt8] {
      var request = HTTPClient.Request(method, "\(service)/latest/\(path)")
      request.fields = [field]
      request.isDirect = true
      request.timeoutSeconds = 3
      if method == "PUT" { request.body = (BytesFile([]), 0..<0) }
      guard let reply = try? client.fetch(request, maximumBytes: 16 << 10), reply.status == 200
      else { throw missing }
      return reply.body
    }
    func line(_ bytes: [UInt8]) -> String {
      String(decoding: bytes.prefix(while: isVisible), as: UTF8.self)
    }
    let token = try line(fetch("PUT", "api/token", "X-aws-ec2-metadata-token-ttl-seconds: 60"))
    let roles = "meta-data/iam/security-credentials/"
    let field = "X-aws-ec2-metadata-token: \(token)"
    var body = try fetch("GET", roles + line(fetch("GET", roles, field)), field)
    defer { zero(&body) }
    let object = JSONObject(parsing: body)
    func value(_ name: String) -> ArraySlice<UInt8>? {
      object?.string(name).map { ArraySlice($0.utf8) }
    }
    guard
      let credentials = Credentials(
        keyID: value("AccessKeyId"), secret: value("SecretAccessKey"), token: value("Token"))
    else { throw missing }
    return credentials
  }
}

private func isVisible(_ byte: UInt8) -> Bool { byte > 0x20 && byte < 0x7F }
