/// A voter's name. It is never reused: a node that lost its disk gets a new name.
public struct NodeID: Hashable, Comparable, Sendable, CustomStringConvertible,
  ExpressibleByStringLiteral
{
  public let name: String

  public init(_ name: String) { self.name = name }
  public init(stringLiteral name: String) { self.name = name }

  public var description: String { name }

  public static func < (left: NodeID, right: NodeID) -> Bool { left.name < right.name }
}

/// Terms number the elections. There is at most one leader in each term.
public typealias Term = UInt64

/// The index of a log entry. The first entry has index 1; 0 is the position before it.
public typealias Index = UInt64

/// Time in the caller's unit, from a monotonic clock that also runs while the process is stopped.
public typealias Tick = UInt64

/// The term and index of an entry. The order of positions is that of Raft's election rule: the log
/// whose last entry has the higher position is more up to date (section 5.4.1 of the paper).
public struct Position: Hashable, Comparable, Sendable, CustomStringConvertible {
  public var term: Term
  public var index: Index

  public init(term: Term, index: Index) {
    self.term = term
    self.index = index
  }

  /// The position before the first entry.
  public static let zero = Position(term: 0, index: 0)

  public var description: String { "\(term)/\(index)" }

  public static func < (left: Position, right: Position) -> Bool {
    (left.term, left.index) < (right.term, right.index)
  }
}

/// A voter.
public struct Voter: Hashable, Sendable {
  public enum Role: UInt8, Sendable {
    /// Holds the state, serves clients and can lead.
    case data = 1
    /// Holds only the log. It leads only until a data node is up to date.
    case witness = 2
  }

  public let id: NodeID
  public let role: Role
  /// The address for other nodes. This module does not use it.
  public let address: String

  public init(id: NodeID, role: Role, address: String = "") {
    self.id = id
    self.role = role
    self.address = address
  }
}

/// The voters. During a change, decisions need a majority of both the new and the previous
/// voters (joint consensus, section 6 of the paper).
public struct Membership: Hashable, Sendable {
  /// Sorted by name.
  public let voters: [Voter]
  /// The voters before the change in progress; nil if there is none.
  public let previous: [Voter]?
  /// Removed and replaced nodes, the latest last. Their certificates may still be valid.
  public let removed: [NodeID]
  /// The identity of the log. A recovery from a lost quorum draws a new one, so that voters of the
  /// old log can be refused.
  public let logIdentity: UInt64

  /// The identity of every log that began with its first entry. 0 is no identity.
  public static let firstLogIdentity: UInt64 = 1

  /// The list drops its oldest names above this number.
  public static let maximumRemoved = 255
  private static let maximumVoters = 15

  public init(
    _ voters: [Voter], previous: [Voter]? = nil, removed: [NodeID] = [],
    logIdentity: UInt64 = Membership.firstLogIdentity
  ) {
    self.logIdentity = logIdentity
    self.voters = voters.sorted { $0.id < $1.id }
    self.previous = previous?.sorted { $0.id < $1.id }
    self.removed = Array(removed.suffix(Self.maximumRemoved))
    precondition(Set(voters.map(\.id)).count == voters.count, "duplicate node in \(voters)")
  }

  /// The voters of both sets.
  public var everyone: [Voter] {
    voters + (previous ?? []).filter { old in !voters.contains { $0.id == old.id } }
  }

  public func voter(_ id: NodeID) -> Voter? { everyone.first { $0.id == id } }

  /// The membership after the change in progress.
  public var afterChange: Membership {
    let gone = (previous ?? []).map(\.id).filter { old in !voters.contains { $0.id == old } }
    return Membership(voters, removed: removed + gone, logIdentity: logIdentity)
  }

  /// Whether this node accepts messages from `node`: from voters, and from nodes in its
  /// configuration, because a log that is behind may lack a new voter. Messages from replaced
  /// nodes are never accepted.
  ///
  /// - Parameter configured: nil admits all nodes that were not replaced.
  public func admits(_ node: NodeID, configured: [NodeID: String]?) -> Bool {
    if voter(node) != nil { return true }
    return !removed.contains(node) && configured.map { $0[node] != nil } ?? true
  }

  /// Returns the same voters with the addresses from the configuration.
  func located(by addresses: [NodeID: String]?) -> Membership {
    guard let addresses, !addresses.isEmpty else { return self }
    func located(_ voters: [Voter]) -> [Voter] {
      voters.map { Voter(id: $0.id, role: $0.role, address: addresses[$0.id] ?? $0.address) }
    }
    return Membership(
      located(voters), previous: previous.map(located), removed: removed,
      logIdentity: logIdentity)
  }

  /// The identity that this node tells others; 0 if it has not learned the voters yet.
  public var announcedLogIdentity: UInt64 { voters.isEmpty ? 0 : logIdentity }

  /// Whether a node that announces `other` has the same log, or none yet.
  public func sharesLog(with other: UInt64) -> Bool {
    let own = announcedLogIdentity
    return own == 0 || other == 0 || own == other
  }

  /// Returns the membership of a new log with these voters, after the loss of a quorum of this
  /// one. Voters that are left out count as replaced. Nodes that are used again do not.
  public func recovered(with new: [Voter], logIdentity: UInt64) -> Membership {
    precondition(logIdentity > Self.firstLogIdentity, "log identity \(logIdentity) is reserved")
    let gone = removed + everyone.map(\.id).filter { !removed.contains($0) }
    return Membership(
      new, removed: gone.filter { old in !new.contains { $0.id == old } }, logIdentity: logIdentity)
  }

  /// Whether the nodes for which `agrees` returns true are a majority, of both sets during a
  /// change.
  public func isQuorum(_ agrees: (NodeID) -> Bool) -> Bool {
    func isMajority(_ set: [Voter]) -> Bool { set.count { agrees($0.id) } * 2 > set.count }
    return isMajority(voters) && (previous.map(isMajority) ?? true)
  }

  /// The highest value that a quorum has reached.
  public func quorumValue(_ value: (NodeID) -> UInt64) -> UInt64 {
    func of(_ set: [Voter]) -> UInt64 {
      set.isEmpty ? 0 : set.map { value($0.id) }.sorted(by: >)[set.count / 2]
    }
    return min(of(voters), previous.map(of) ?? .max)
  }

  /// Returns the joint membership for a change; nil if ``obstacle(to:)`` finds one.
  public func joint(_ change: MembershipChange) -> Membership? {
    guard obstacle(to: change) == nil else { return nil }
    return Membership(
      voters(after: change), previous: voters, removed: removed, logIdentity: logIdentity
    ).located(by: change.addresses)
  }

  /// Says why a change is impossible; nil if it is possible.
  public func obstacle(to change: MembershipChange) -> String? {
    if previous != nil { return "another change of the voters is in progress" }
    if change.old == nil && change.new == nil { return "the change names no node" }
    if let old = change.old, voter(old) == nil { return "\(old) is no voter" }
    if let new = change.new {
      if voter(new.id) != nil { return "\(new.id) is a voter already" }
      if removed.contains(new.id) { return "\(new.id) was removed before: use another name" }
      if let old = change.old, voter(old)?.role != new.role {
        return "\(old) and \(new.id) have different roles"
      }
    }
    let after = voters(after: change)
    if after.count > Self.maximumVoters { return "at most \(Self.maximumVoters) nodes can vote" }
    if after.count(where: { $0.role == .witness }) > 1 { return "there is a witness already" }
    return after.contains { $0.role == .data } ? nil : "the last node with the state must stay"
  }

  private func voters(after change: MembershipChange) -> [Voter] {
    voters.filter { $0.id != change.old } + (change.new.map { [$0] } ?? [])
  }
}

/// Adds a voter, removes one, or replaces one by the other.
public struct MembershipChange: Hashable, Sendable {
  public var old: NodeID?
  public var new: Voter?
  /// Addresses to record for voters that stay. A single voter has none before it gets a second.
  public var addresses: [NodeID: String] = [:]

  public init(old: NodeID? = nil, new: Voter? = nil) {
    self.old = old
    self.new = new
  }
}
