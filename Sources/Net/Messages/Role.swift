/// The role of a certificate's holder.
public enum Role: String, Sendable, CaseIterable, CustomStringConvertible {
  case keyControl = "kce"
  case imageOwner = "mo"
  case master = "mcs"
  /// The daemon that stores the masters' Raft log and votes with them, but applies no entries and
  /// serves no clients.
  case witness
  case slave = "scs"
  case imageUser = "mu"
  /// The daemon that speaks DICOM with a hospital's network. It has no keys.
  case gateway
  /// The web server of a site. It has no keys, and calls in the name of people.
  case web
  /// The daemon that runs the campaigns in which sites train together. It has no keys.
  case coordinator
  /// The daemon that trains for one site in campaigns. It has no keys.
  case participant
  /// A person who searches and opens images.
  case reader
  /// A person who searches and opens only pseudonymised images.
  case researcher
  /// A person who stores, lists and removes the images of their site.
  case uploader
  /// A person who maintains the daemons of their site, and accepts its models and campaigns.
  case admin
  /// A person of the site "main" who maintains the slaves and masters of the whole cluster.
  case `operator`
  /// A person who decides about keys, members and erasure.
  case officer
  /// A person who reads the audit journals.
  case auditor

  public static let people: Set<Role> = [
    .reader, .researcher, .uploader, .admin, .operator, .officer, .auditor,
  ]

  public var isPerson: Bool { Self.people.contains(self) }
  /// Whether the role works for one site, and not for the whole cluster.
  public var servesOneSite: Bool {
    isPerson
      ? self != .operator : [.imageOwner, .imageUser, .gateway, .web, .participant].contains(self)
  }

  public var description: String { rawValue }

  /// Parses names of roles that are joined by "+" or ",". Returns nil if one is unknown.
  public static func parse(_ names: String) -> Set<Role>? {
    let parts = names.utf8.split(
      omittingEmptySubsequences: false, whereSeparator: "+,".utf8.contains)
    let roles = parts.compactMap { Role(rawValue: String(Substring($0))) }
    return roles.count == parts.count ? Set(roles) : nil
  }
}

/// The rules for calls that a daemon makes in the name of a person.
public enum Delegation {
  /// Whether a daemon of this role may state in a call which person of its site it is working for.
  /// Only owners and users may.
  public static func isAllowed(to role: Role) -> Bool { role == .imageOwner || role == .imageUser }

  /// Returns the roles of the people on whose behalf a daemon of this role may make RPC calls. A
  /// server treats such a call as the person's own, with that person's permissions. The result is
  /// reader, researcher and uploader for the web server, and empty for all other roles.
  public static func rolesStoodIn(by role: Role) -> Set<Role> {
    role == .web ? [.reader, .researcher, .uploader] : []
  }

  /// Whether a server that handles this RPC method passes the calling person's name on, in the
  /// calls that it makes to other daemons. It is false for the masters' methods, because slaves
  /// must learn neither who reads nor why.
  public static func isPassedOn(by method: String) -> Bool {
    !method.hasPrefix("sfmedir.v1.MasterCloud/")
  }
}
