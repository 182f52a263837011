/// The role of a certificate's holder.
public enum Role: String, Sendable, CaseIterable, CustomStringConvertible {
  case keyControl = "kce"
  case imageOwner = "mo"
  case master = "mcs"
  /// A voter of the masters' log without a state and without clients.
  case witness
  case slave = "scs"
  case imageUser = "mu"
  /// A person at the command line.
  case operatorTool = "operator"

  public var description: String { rawValue }

  /// Whether people have this role, not daemons.
  public var isPerson: Bool { self == .operatorTool }
}

/// A node's identity: the URI `sfmedir://CLUSTER/SITE/ROLE/NAME` in its certificate.
public struct Identity: Hashable, Sendable, CustomStringConvertible {
  /// The site of nodes whose name gives none.
  public static let mainSite = "main"

  public let cluster: String
  public let role: Role
  /// The node's name in the cluster: `NAME` at the site ``mainSite``, `SITE/NAME` at any other.
  public let node: String

  /// Nil if `cluster` is no name (``isName(_:)``) or `node` is no node name (``isNodeName(_:)``).
  public init?(cluster: String, role: Role, node: String) {
    guard Self.isName(cluster), Self.isNodeName(node) else { return nil }
    self.cluster = cluster
    self.role = role
    self.node = node
  }

  /// Nil if the text is not exactly such a URI.
  public init?(uri: String) {
    let scheme = "sfmedir://"
    guard uri.hasPrefix(scheme) else { return nil }
    let parts = uri.dropFirst(scheme.count).split(
      separator: "/", omittingEmptySubsequences: false
    ).map(String.init)
    guard parts.count == 4, let role = Role(rawValue: parts[2]) else { return nil }
    let isMain = parts[1] == Self.mainSite
    self.init(
      cluster: parts[0], role: role, node: isMain ? parts[3] : "\(parts[1])/\(parts[3])")
  }

  /// The hospital or data centre that the node belongs to.
  public var site: String {
    node.firstIndex(of: "/").map { String(node[..<$0]) } ?? Self.mainSite
  }

  /// The node's name at its site.
  public var name: String {
    node.firstIndex(of: "/").map { String(node[node.index(after: $0)...]) } ?? node
  }

  public var uri: String { "sfmedir://\(cluster)/\(site)/\(role.rawValue)/\(name)" }
  public var description: String { uri }

  /// Whether the text has 1 to 63 of `a-z 0-9 -`, and no hyphen at its ends.
  public static func isName(_ text: String) -> Bool {
    let bytes = Array(text.utf8)
    guard (1...63).contains(bytes.count) else { return false }
    guard bytes.first != UInt8(ascii: "-"), bytes.last != UInt8(ascii: "-") else { return false }
    return bytes.allSatisfy {
      (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0)
        || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) || $0 == UInt8(ascii: "-")
    }
  }

  /// Whether the text is `NAME`, or `SITE/NAME` with a site other than ``mainSite``. So each node
  /// has one name only.
  public static func isNodeName(_ text: String) -> Bool {
    // Most nodes are at the main site.
    guard text.utf8.contains(UInt8(ascii: "/")) else { return isName(text) }
    let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
      .map(String.init)
    return parts.allSatisfy(isName) && (parts.count == 1 || parts[0] != mainSite)
  }

  /// The rule of ``isNodeName(_:)``, for messages.
  public static let nodeNameRule =
    "a node is NAME, or SITE/NAME if it is not at the site 'main'; each has 1 to 63 characters of "
    + "a-z, 0-9 and hyphens, without a hyphen at either end"
}
