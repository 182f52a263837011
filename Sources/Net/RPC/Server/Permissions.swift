import Messages

/// The roles that may call each method. Methods that are not in the table are refused.
public struct PermissionTable: Sendable, Equatable {
  private var allowed: [String: Set<Role>]
  private var open: Set<String>
  /// Methods that affect all sites, so that only callers of ``Identity/mainSite`` may call them.
  public let clusterWide: Set<String>

  /// - Parameter open: methods that need no certificate.
  public init(_ allowed: [String: Set<Role>], open: Set<String> = [], clusterWide: Set<String> = [])
  {
    (self.allowed, self.open, self.clusterWide) = (allowed, open, clusterWide)
  }

  /// This table with further methods. The methods that it already has keep their roles.
  public func adding(_ more: [String: Set<Role>], clusterWide: Set<String>) -> PermissionTable {
    PermissionTable(
      allowed.merging(more) { own, _ in own }, open: open,
      clusterWide: self.clusterWide.union(clusterWide))
  }

  /// Whether the caller must name a person who may call the method. A method that all members may
  /// call needs none, nor does one that no person may call.
  func needsPerson(_ method: String, from caller: Identity) -> Bool {
    !Delegation.rolesStoodIn(by: caller.role).isEmpty && !open.contains(method)
      && !roles(of: method).isSuperset(of: Role.people)
      && !roles(of: method).isDisjoint(with: Role.people)
  }

  /// Why the caller may not call the method; nil if it may.
  public func refusal(of method: String, to caller: Identity?) -> RPCError? {
    if open.contains(method) { return nil }
    guard let caller else {
      return RPCError(.unauthenticated, "\(method) needs a certificate")
    }
    let roles = roles(of: method)
    guard caller.roles.contains(where: roles.contains) else {
      let people = Role.allCases.filter { $0.isPerson && roles.contains($0) }.map(\.rawValue)
      let hint = people.isEmpty ? "" : "; it needs the role \(people.joined(separator: " or "))"
      return RPCError(
        .permissionDenied,
        "role \(caller.roleNames) may not call \(method)\(caller.role.isPerson ? hint : "")")
    }
    guard clusterWide.contains(method), caller.site != Identity.mainSite else { return nil }
    return RPCError(
      .otherSite, "\(method) affects all sites; it is for the site '\(Identity.mainSite)'")
  }

  /// - Parameter role: nil for a caller without a certificate.
  func allows(_ method: String, to role: Role?) -> Bool {
    open.contains(method) || role.map { allowed[method]?.contains($0) ?? false } ?? false
  }

  /// The roles that may call the method. Open methods may be called by others too.
  public func roles(of method: String) -> Set<Role> { allowed[method] ?? [] }

  /// Whether callers without a certificate may call the method.
  public func isOpen(_ method: String) -> Bool { open.contains(method) }

  public var methods: Set<String> { open.union(allowed.keys) }
}
