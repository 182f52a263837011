import Base
import HTTPClient

/// The files with which a daemon proves itself to an inference server, and checks that server
/// (docs/formats/encoder.md#an-inference-server). Each request reads them, so they can be renewed
/// without a restart.
public struct ServerAccess: Sendable, Equatable {
  /// The path of a file with a bearer token.
  public var tokenFile: String?
  /// The path of a file with "name:password".
  public var passwordFile: String?
  /// The path of a PEM file with a client certificate and its key.
  public var certificateFile: String?
  /// The path of a PEM file with the server's authority, in place of those of the system.
  public var authorityFile: String?

  private static let maximumSecretBytes = 16 << 10
  private static let maximumReplyBytes = 32 << 20
  private static var fields: [(key: String, path: WritableKeyPath<Self, String?>)] {
    [
      ("token_file", \.tokenFile), ("password_file", \.passwordFile),
      ("certificate_file", \.certificateFile), ("authority_file", \.authorityFile),
    ]
  }

  public init() {}

  init(_ file: JSONObject) {
    for (key, path) in Self.fields { self[keyPath: path] = file.string(key) }
  }

  func add(to file: inout JSONObject) {
    for (key, path) in Self.fields { file[key] = self[keyPath: path].map(JSONValue.string) }
  }

  /// Sends requests to the named server only: through no proxy, and after no redirect.
  var transport: ServedEncoder.Transport {
    { [client = HTTPClient()] url, body, seconds in
      var request = HTTPClient.Request(body == nil ? "GET" : "POST", url)
      request.fields = ["Content-Type: application/json", "Expect:"]
      if let tokenFile {
        request.fields.append("Authorization: Bearer \(try Self.secret(in: tokenFile))")
      }
      request.login = try passwordFile.map(Self.secret)
      request.certificateFile = certificateFile
      request.authorityFile = authorityFile
      request.body = body.map { (BytesFile($0), 0..<UInt64($0.count)) }
      request.isDirect = true
      request.timeoutSeconds = seconds
      request.silenceSeconds = seconds
      return try client.fetch(request, maximumBytes: Self.maximumReplyBytes)
    }
  }

  /// Reads one line. A further line could add a header field.
  private static func secret(in path: String) throws(InferenceError) -> String {
    var bytes: [UInt8]
    do { bytes = try Runtime.disk.read(path, maximumBytes: maximumSecretBytes) } catch {
      throw .unusable("\(error)")
    }
    while bytes.last == 10 || bytes.last == 13 { bytes.removeLast() }
    guard !bytes.isEmpty, bytes.allSatisfy({ $0 >= 32 && $0 != 127 }) else {
      throw .unusable("\(path) must have one line of text")
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
