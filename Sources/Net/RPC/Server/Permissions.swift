import Messages

/// The roles that may call each method. Methods that are not in the table are refused.
public struct PermissionTable: Sendable, Equatable {
  private var allowed: [String: Set<Role>]
  private var open: Set<String>
  /// Methods that affect all sites, so that only callers of ``Identity/mainSite`` may call them.
  public let clusterWide: Set<String>
  /// The roles that a person needs for a method, all of them, besides one of the allowed ones.
  public var furtherRoles: [String: Set<Role>] = [:]

  /// Creates a table of permissions for RPC methods, which are given by their full names.
  ///
  /// - Parameters:
  ///   - allowed: the roles that may call each method.
  ///   - open: the methods that need no certificate.
  ///   - clusterWide: the methods that only callers of ``Identity/mainSite`` may call.
  public init(_ allowed: [String: Set<Role>], open: Set<String> = [], clusterWide: Set<String> = [])
  {
    self.allowed = allowed
    self.open = open
    self.clusterWide = clusterWide
  }

  /// Returns a copy of this permission table with the further methods of `more` and their roles. A
  /// method that the table already has keeps its roles.
  ///
  /// - Parameter clusterWide: further methods that only callers of ``Identity/mainSite`` may call.
  public func adding(_ more: [String: Set<Role>], clusterWide: Set<String>) -> PermissionTable {
    var table = PermissionTable(
      allowed.merging(more) { own, _ in own }, open: open,
      clusterWide: self.clusterWide.union(clusterWide))
    table.furtherRoles = furtherRoles
    return table
  }

  /// Whether the caller must name a person who may call the method. A method that all members may
  /// call needs none, nor does one that no person may call.
  func needsPerson(_ method: String, from caller: Identity) -> Bool {
    !Delegation.rolesStoodIn(by: caller.role).isEmpty && !open.contains(method)
      && !roles(of: method).isSuperset(of: Role.people)
      && !roles(of: method).isDisjoint(with: Role.people)
  }

  /// Returns the error that refuses a method to a caller, or nil if the caller may call it.
  ///
  /// - Parameters:
  ///   - method: the full name of the RPC method.
  ///   - caller: nil for a caller without a certificate.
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

  /// Throws if a person lacks one of the method's ``furtherRoles``.
  func requireFurtherRoles(of method: String, from caller: Identity?) throws(RPCError) {
    guard !furtherRoles.isEmpty, let caller, caller.role.isPerson,
      let missing = furtherRoles[method]?.subtracting(caller.roles).map(\.rawValue).min()
    else { return }
    throw RPCError(.permissionDenied, "\(method) also needs the role \(missing)")
  }

  /// Whether a role may call a method.
  ///
  /// - Parameter role: nil for a caller without a certificate.
  func allows(_ method: String, to role: Role?) -> Bool {
    open.contains(method) || role.map { allowed[method]?.contains($0) ?? false } ?? false
  }

  /// Returns the roles that may call a method. If the method needs no certificate, anybody else may
  /// call it too.
  public func roles(of method: String) -> Set<Role> { allowed[method] ?? [] }

  /// Whether callers without a certificate may call the method.
  public func isOpen(_ method: String) -> Bool { open.contains(method) }

  public var methods: Set<String> { open.union(allowed.keys) }
}
