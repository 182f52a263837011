import Messages

/// The identity of a node or a person: the URI `sfmedir://CLUSTER/SITE/ROLE/NAME` in its
/// certificate. A person may have several roles, which are joined by "+".
public struct Identity: Hashable, Sendable, CustomStringConvertible {
  /// The name of the site that runs the cluster. A node whose name has no site belongs to it.
  public static let mainSite = "main"

  public let cluster: String
  /// The roles of the node or person. A node has exactly one, and a person has one or more.
  /// Invariant: they are in the order of `Role.allCases`.
  public let roles: [Role]
  /// The full name of the node or person: `NAME` at the site ``mainSite``, `SITE/NAME` at any
  /// other.
  public let node: String

  /// Creates an identity with one role. Returns nil if `cluster` fails ``isName(_:)``, or if `node`
  /// fails ``isNodeName(_:)``.
  public init?(cluster: String, role: Role, node: String) {
    self.init(cluster: cluster, roles: [role], node: node)
  }

  /// Creates an identity with a set of roles. Returns nil if `cluster` fails ``isName(_:)``, if
  /// `node` fails ``isNodeName(_:)``, or if `roles` is empty. Only roles of people can be combined,
  /// so it also returns nil if a daemon's role is one of several.
  public init?(cluster: String, roles: Set<Role>, node: String) {
    guard Self.isName(cluster), Self.isNodeName(node),
      roles.count == 1 || (roles.count > 1 && roles.isSubset(of: Role.people))
    else { return nil }
    self.cluster = cluster
    self.roles = Role.allCases.filter(roles.contains)
    self.node = node
  }

  /// Parses a URI `sfmedir://CLUSTER/SITE/ROLE/NAME`. Returns nil unless the text is exactly in
  /// that form.
  public init?(uri: String) {
    let scheme = "sfmedir://"
    guard uri.hasPrefix(scheme) else { return nil }
    let parts = uri.utf8.dropFirst(scheme.utf8.count).split(
      separator: UInt8(ascii: "/"), omittingEmptySubsequences: false
    ).map { String(Substring($0)) }
    guard parts.count == 4, let roles = Role.parse(parts[2]) else { return nil }
    let isMain = parts[1] == Self.mainSite
    self.init(
      cluster: parts[0], roles: roles, node: isMain ? parts[3] : "\(parts[1])/\(parts[3])")
    guard roleNames == parts[2] else { return nil }
  }

  /// The role of a node, or the first role of a person.
  public var role: Role { roles[0] }

  /// The names of the roles, joined by "+", for example "reader+uploader".
  public var roleNames: String { roles.map(\.rawValue).joined(separator: "+") }

  /// The hospital or data centre that the node belongs to.
  public var site: String { Self.site(of: node) }

  public static func site(of node: String) -> String {
    node.firstIndex(of: "/").map { String(node[..<$0]) } ?? mainSite
  }

  /// Returns a key for comparing or grouping people, which stays the same if a person's user name
  /// changes at the login provider.
  ///
  /// If a person signs in through a login provider, the name ends with a hyphen and 16 hexadecimal
  /// digits that are derived from the person's account (OpenID Connect's issuer and subject). The
  /// key is then `SITE/#DIGITS`. Any other name is returned unchanged.
  ///
  /// - Parameter node: the person's full name, as in ``node``.
  public static func person(named node: String) -> String {
    // A gateway chooses the names of its senders, which follow a colon.
    guard !node.contains(":"), let digits = node.split(separator: "-").dropFirst().last,
      [UInt8](hex: String(digits))?.count == 8
    else { return node }
    return "\(site(of: node))/#\(digits)"
  }

  /// Whether this identity gets only pseudonymised cases: it has the role researcher, but not the
  /// role reader.
  public var isResearcher: Bool { roles.contains(.researcher) && !roles.contains(.reader) }

  /// Whether this identity may see pictures in any form: it is a reader or a researcher.
  public var opensFiles: Bool { roles.contains(.researcher) || roles.contains(.reader) }

  /// The name of the node or person without its site.
  public var name: String {
    node.firstIndex(of: "/").map { String(node[node.index(after: $0)...]) } ?? node
  }

  public var uri: String { "sfmedir://\(cluster)/\(site)/\(roleNames)/\(name)" }
  public var description: String { uri }

  /// Whether the text is a valid name: 1 to 63 characters of `a-z 0-9 -`, and no hyphen at its
  /// ends.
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

  /// A sentence for error messages that explains which names ``isNodeName(_:)`` accepts.
  public static let nodeNameRule =
    "a node is NAME, or SITE/NAME if it is not at the site 'main'; each has 1 to 63 characters of "
    + "a-z, 0-9 and hyphens, without a hyphen at either end"
}
