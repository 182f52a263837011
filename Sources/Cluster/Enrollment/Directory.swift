import Messages
import RPC

/// The addresses of the daemons, as a bulletin lists them
/// (docs/design/trust.md#the-directory).
///
/// An address is only a hint: TLS checks the name, the role and the site of each server.
extension Bulletin {
  /// The most addresses that are used for one role. It bounds the connections that a member makes.
  private static let maximumOfRole = 16

  /// Returns the daemons of a role whose addresses the bulletin has, in the order of joining; at
  /// most 16.
  public func daemons(_ role: Role) -> [ServiceClient.Endpoint] {
    let all = directory.filter { $0.role == role.rawValue }.compactMap { entry in
      Address(entry.address).map { ServiceClient.Endpoint($0, node: entry.node) }
    }
    return Array(all.prefix(Self.maximumOfRole))
  }

  /// Returns the addresses at which to look for the KCE: those of the primary and its standbys from
  /// the bulletin, followed by `configured`, the address from the member's configuration.
  public func keyControls(or configured: Address) -> [ServiceClient.Endpoint] {
    // After a restore, a listed address may have a daemon with another name.
    daemons(.keyControl) + [.init(configured)]
  }

  /// The number that orders successive primary KCEs: a promotion of a standby or a restore sets it,
  /// and the KCE with the highest number is the valid one. It is 0 if neither has happened.
  public var term: UInt64 { promotion?.term ?? 0 }

  /// Whether this bulletin is older than `known`, because it comes from a replaced key control
  /// entity or from a standby that lags.
  public func isBehind(_ known: Bulletin) -> Bool {
    term == known.term ? isOfStandby && rootSerial < known.rootSerial : term < known.term
  }
}

extension Dialer {
  /// Makes a channel to the primary key control entity, or to a standby while the primary cannot be
  /// reached.
  ///
  /// The channel takes the addresses from the latest bulletin, which the function `bulletin`
  /// returns, and then `configured`, the KCE's address from the member's configuration.
  public func keyControlChannel(
    cluster: String, configured: Address, bulletin: @escaping @Sendable () -> Bulletin
  ) -> Channel {
    channel(expecting: PeerExpectation(cluster: cluster, role: .keyControl), returnsToFirst: true) {
      bulletin().keyControls(or: configured)
    }
  }
}

extension Identity {
  /// Returns the identities of the members that one join file admits. Usually there is one member.
  /// If `roles` has several roles of daemons, `name` is a machine, and each role gets a node of its
  /// own, named ROLE-NAME.
  ///
  /// Returns nil if the names or roles are invalid, or if a master and a witness would share the
  /// machine.
  public static func members(cluster: String, roles: Set<Role>, name: String) -> [Identity]? {
    guard roles.count > 1, roles.isDisjoint(with: Role.people) else {
      return Identity(cluster: cluster, roles: roles, node: name).map { [$0] }
    }
    let start = name.lastIndex(of: "/").map(name.index(after:)) ?? name.startIndex
    let members = Role.startOrder.joined().filter(roles.contains).compactMap {
      Identity(cluster: cluster, role: $0, node: "\(name[..<start])\($0)-\(name[start...])")
    }
    // Two voters on one machine would fail together.
    return members.count == roles.count && !roles.isSuperset(of: [.master, .witness])
      ? members : nil
  }
}
