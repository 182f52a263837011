import Base
import Enrollment
import Messages
import RPC

/// The person whom an installation enrols with all powers, and who loses them to the first two
/// officers (docs/operate/officers.md#the-first-officers).
package enum FirstPerson {
  package static let name = "admin"
  package static let roles = Role.people.subtracting([.researcher])
  /// The roles that maintain a cluster. They open no file and decide nothing.
  package static let maintainerRoles: Set<Role> = [.admin, .operator]

  /// The number of officers who take the powers over.
  fileprivate static let successors = 2
  /// The register's text for who has revoked the first person. No member can have this name.
  fileprivate static let revoker = "the joining of two officers"
}

extension MemberRecord {
  fileprivate var isFirstPerson: Bool {
    name == FirstPerson.name && addedBy.isEmpty && roleSet == FirstPerson.roles
  }

  fileprivate var isAppointedOfficer: Bool { roleSet.contains(.officer) && !isFirstPerson }

  /// Whether the unused join files that this officer has made still admit their members. Those of
  /// the first person outlast its powers, because a third officer may hold one.
  var vouchesForJoinFiles: Bool { isActive || revokedBy == FirstPerson.revoker }
}

extension KeyStoreState {
  /// Returns how many officers must sign a decision, given the setting `officers_needed`. Once an
  /// installation has had two officers, the setting of its first day no longer counts.
  func signaturesNeeded(configured: Int) -> Int {
    guard configured < FirstPerson.successors, officersNeeded >= FirstPerson.successors,
      members.contains(where: \.isFirstPerson),
      members.count(where: \.isAppointedOfficer) >= FirstPerson.successors
    else { return configured }
    return FirstPerson.successors
  }
}

extension KeyStoreContents {
  private var appointedOfficers: [MemberRecord] {
    state.members.filter { $0.isActive && $0.isAppointedOfficer }
  }

  /// Whether the officers can take every decision without the first person.
  private func hasSuccessors(_ policy: TrustPolicy) -> Bool {
    let officers = appointedOfficers
    return officers.count >= policy.officersNeeded
      && officers.count(where: { $0.site == Identity.mainSite }) >= FirstPerson.successors
  }

  /// The roles with which an installation or a restore enrols the first person.
  func rolesOfFirstPerson(_ policy: TrustPolicy) -> Set<Role> {
    hasSuccessors(policy) ? FirstPerson.maintainerRoles : FirstPerson.roles
  }

  /// Makes decisions take two signatures once two officers have joined, and revokes the first
  /// person once the officers can decide alone. Returns whether it has revoked that person.
  ///
  /// - Parameter joiner: the member who has just joined, if any. Unless that is an officer, the
  ///   first person stays until there is another operator: a rolling upgrade needs one.
  mutating func endFirstDay(joiner: Identity?, _ policy: TrustPolicy, at now: Timestamp) throws
    -> Bool
  {
    guard joiner?.node != FirstPerson.name, state.members.contains(where: \.isFirstPerson),
      appointedOfficers.count >= FirstPerson.successors
    else { return false }
    state.officersNeeded = max(state.officersNeeded, UInt32(FirstPerson.successors))
    let hasOperator = state.members.contains {
      $0.isActive && $0.roleSet.contains(.operator) && !$0.isFirstPerson
    }
    guard member(named: FirstPerson.name)?.isFirstPerson == true, hasSuccessors(policy),
      hasOperator || joiner?.roles.contains(.officer) == true
    else { return false }
    try revoke(FirstPerson.name, by: FirstPerson.revoker, at: now)
    return true
  }
}

extension KeyControlConfiguration {
  /// Returns the roles with which an installation or a restore enrols the first person. If the key
  /// store has its officers already, that person only maintains the cluster.
  package func rolesOfFirstPerson() throws -> Set<Role> {
    try openStore().contents.rolesOfFirstPerson(policy)
  }
}
