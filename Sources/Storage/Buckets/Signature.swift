import Base

/// A request to S3 before it is signed with AWS Signature Version 4.
///
/// libcurl can sign too, but its versions disagree about the canonical form of a query.
struct UnsignedRequest {
  let method: String
  /// The URL without its query. Its path is percent-encoded.
  let address: String
  var query: [(String, String)] = []
  /// The header fields to sign, by their names in lower case.
  var fields = ["x-amz-content-sha256": "UNSIGNED-PAYLOAD"]

  var url: String { query.isEmpty ? address : "\(address)?\(canonicalQuery)" }

  private var canonicalQuery: String {
    query.sorted { $0.0 < $1.0 }.map { "\($0)=\($1.percentEncoded)" }.joined(separator: "&")
  }

  /// Returns the lines of the request's header, with the signature as the last one.
  func signedFields(with keys: Credentials, region: String, at now: Timestamp) -> [String] {
    let parts = address.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
    let usualPort = parts[0] == "https:" ? ":443" : ":80"
    let time = timeText(now).filter { $0 != "-" && $0 != ":" }
    var all = fields
    all["host"] = String(parts[2].dropLast(parts[2].hasSuffix(usualPort) ? usualPort.count : 0))
    all["x-amz-date"] = time
    all["x-amz-security-token"] = keys.token
    let sorted = all.sorted { $0.key < $1.key }
    let names = sorted.map(\.key).joined(separator: ";")
    let canonical = [
      method, "/" + parts.dropFirst(3).joined(), canonicalQuery,
      sorted.map { "\($0.key):\($0.value)\n" }.joined(), names, all["x-amz-content-sha256"] ?? "",
    ].joined(separator: "\n")
    let steps = [String(time.prefix(8)), region, "s3", "aws4_request"]
    let scope = steps.joined(separator: "/")
    let text = "AWS4-HMAC-SHA256\n\(time)\n\(scope)\n\(sha256(Array(canonical.utf8)).hex)"
    var key = Array("AWS4".utf8)
    keys.secret.withBytes { key += $0 }
    for step in steps + [text] {
      let next = hmacSHA256(key: key, parts: [Array(step.utf8)])
      zero(&key)
      key = next
    }
    return sorted.map { "\($0.key): \($0.value)" } + [
      "Authorization: AWS4-HMAC-SHA256 Credential=\(keys.keyID)/\(scope), "
        + "SignedHeaders=\(names), Signature=\(key.hex)"
    ]
  }
}
