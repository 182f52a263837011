import Messages
import RPC

/// The fixed properties of a role in the cluster, such as master or slave: its title, its program,
/// its place in the start order, and the keys that it gets.
public struct RoleProfile: Sendable {
  /// The role's name in help texts.
  public let title: String
  public let program: String
  /// The command-line arguments that select this role if its program serves several roles.
  public var arguments: [String] = []
  /// The role's place in the start order, or nil if the role has no daemon. Daemons with a lower
  /// stage start earlier and stop later.
  public var stage: Int?
  /// The kinds of keys that the key control entity delivers to the role.
  public var keys: [KeyKind] = []
}

extension Role {
  /// The properties of this role: its title, program, place in the start order and keys.
  ///
  /// A new role is a case of ``Role``, an entry here and its methods in the table of permissions.
  public var profile: RoleProfile {
    switch self {
    case .keyControl:
      RoleProfile(
        title: "key control entity", program: "sfmedir-kce", stage: 0)
    case .slave:
      RoleProfile(title: "slave", program: "sfmedir-scs", stage: 1)
    // Masters start after the witness, because two masters need it to elect a leader.
    case .witness:
      RoleProfile(
        title: "third voter of two masters", program: "sfmedir-mcs", arguments: ["--witness"],
        stage: 2)
    case .master:
      RoleProfile(
        title: "master", program: "sfmedir-mcs", stage: 3, keys: [.threshold])
    case .imageOwner:
      RoleProfile(
        title: "image owner", program: "sfmedir-mo", stage: 4, keys: [.image, .index, .identity])
    case .imageUser:
      RoleProfile(
        title: "image user", program: "sfmedir-mu", stage: 4, keys: [.image, .index])
    case .gateway:
      RoleProfile(
        title: "DICOM gateway", program: "sfmedir-pacs", stage: 5)
    case .web:
      RoleProfile(
        title: "web server", program: "sfmedir-web", stage: 5)
    case .coordinator:
      RoleProfile(title: "coordinator of campaigns", program: "sfmedir-coordinator", stage: 1)
    case .participant:
      RoleProfile(
        title: "participant in campaigns", program: "sfmedir-participant", stage: 5)
    case .reader: RoleProfile(title: "searches and opens files", program: "sfmedir")
    case .researcher:
      RoleProfile(title: "searches and opens pseudonymised files", program: "sfmedir")
    case .uploader: RoleProfile(title: "stores, lists and removes files", program: "sfmedir")
    case .admin: RoleProfile(title: "maintains the daemons of one site", program: "sfmedir")
    case .operator: RoleProfile(title: "maintains slaves and masters", program: "sfmedir")
    case .officer: RoleProfile(title: "decides about keys and members", program: "sfmedir")
    case .auditor: RoleProfile(title: "reads the audit journals", program: "sfmedir")
    }
  }

  /// The roles that have a daemon.
  public static let daemons = allCases.filter { $0.profile.stage != nil }

  /// The roles that have a daemon, in start order. The daemons of one group start together.
  public static let startOrder = Dictionary(grouping: daemons) { $0.profile.stage! }
    .sorted { $0.key < $1.key }.map(\.value)
}
