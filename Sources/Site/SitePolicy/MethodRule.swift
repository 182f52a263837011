import Audit
import DaemonSupport
import Enrollment
import Messages
import RPC

/// Who may call one method of a site's daemons, and how the audit records it.
struct MethodRule {
  let name: String
  /// The roles of which a caller needs one.
  let roles: Set<Role>
  /// The roles that a person needs besides.
  let furtherRoles: Set<Role>
  /// What auditors see. If it is nil, they see the words of the method's name.
  let action: AuditAction?
  /// Whether a call is recorded only if it is refused, or if its handler adds to the entry.
  let isRoutine: Bool

  init(
    _ method: any AnyMethod, _ roles: Set<Role>, and furtherRoles: Set<Role> = [],
    _ action: AuditAction? = nil,
    isRoutine: Bool = false
  ) {
    name = method.name
    self.roles = roles
    self.furtherRoles = furtherRoles
    self.action = action
    self.isRoutine = isRoutine
  }

  static let all = owner + user + gateway + web
}

extension PermissionTable {
  /// The cluster's table, extended by the methods of a site's daemons.
  public static let site = {
    let rules = Dictionary(uniqueKeysWithValues: MethodRule.all.map { ($0.name, $0) })
    var table = cluster.adding(rules.mapValues(\.roles), clusterWide: [])
    table.furtherRoles = rules.mapValues(\.furtherRoles).filter { !$0.value.isEmpty }
    return table
  }()
}

extension AuditSettings {
  /// The cluster's settings, extended by the methods and the events of a site's daemons.
  public var forSite: AuditSettings {
    var settings = self
    for rule in MethodRule.all {
      if rule.isRoutine { settings.exemptMethods.insert(rule.name) }
      settings.actions[rule.name] = rule.action
    }
    settings.actions.merge(Self.events) { own, _ in own }
    return settings
  }

  private static let events: [String: AuditAction] = [
    // Journals are kept for years, and have entries of these former methods.
    "sfmedir.v1.ImageOwner/ChangePatients": .init("changed patients", .updated),
    "sfmedir.v1.ImageOwner/Review": .init("reviewed", .updated),
    "sfmedir.v1.ImageOwner/Retention": .init("managed retention", .security),
    "sfmedir.v1.ImageOwner/SupportTraining": .init("read for training", .query),
    "sfmedir.v1.ImageUser/Findings": .init("changed a finding", .updated),
    "sfmedir.v1.ImageUser/Datasets": .init("used data sets", .query),
    // Events of the owner.
    "dropped files": .init("dropped", .received),
    "refused files": .init("refused", .received),
    "kept files": .init("kept against a note", .security),
    // Events of the gateway.
    "received objects": .init("received objects", .received),
    "received messages": .init("received messages", .received),
    "sent objects": .init("sent objects", .sent),
    "sent similar cases": .init("sent similar cases", .sent),
    "reported commitment": .init("reported commitment", .query),
  ]
}

extension CommonConfiguration {
  /// Reads the common settings of an owner, a user, a gateway or a web server, and adds the
  /// permissions and the audit rules for their methods.
  public static func site(_ file: ConfigurationFile) throws -> CommonConfiguration {
    var settings = try CommonConfiguration(file)
    settings.permissions = .site
    settings.audit = settings.audit.forSite
    return settings
  }
}
