import Base
import ClusterClient
import Messages
import RPC
import Terminal

extension Role {
  var hasEncoder: Bool { self == .imageOwner || self == .imageUser }
}

/// What `status` says about a daemon's encoder and heads.
extension NodeStatusReply {
  var searchLines: [String] {
    guard !encoderName.isEmpty else {
      return [
        "encoder of \(node): none, so searches are less accurate; see 'sfmedir admin model "
          + "fetch --help'"
      ]
    }
    let backlog =
      imagesToEmbed == 0
      ? "all images are embedded" : "\(Units.count(imagesToEmbed, "image")) to embed"
    return ["encoder of \(node): \(encoderName) (\(encoderVersion.prefix(16))); \(backlog)"]
      + heads.map { "head \($0.key) of \(node): \($0.text)" }
  }

  func addSearchFacts(to line: inout JSONObject) {
    (line["encoder"], line["encoder_version"]) = (.string(encoderName), .string(encoderVersion))
    line["images_to_embed"] = JSONValue(imagesToEmbed)
    if !heads.isEmpty { line["heads"] = .array(heads.map { .object($0.object) }) }
  }
}
