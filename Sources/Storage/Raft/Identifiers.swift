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

/// The number of a Raft election. There is at most one leader in each term.
public typealias Term = UInt64

/// The index of a log entry. The first entry has index 1; 0 is the position before it.
public typealias Index = UInt64

/// A time or a duration for Raft; daemons use milliseconds. Times must come from a monotonic clock
/// that also runs while the process is suspended.
public typealias Tick = UInt64

/// The term and index of a log entry. The order of positions is that of Raft's election rule: the
/// log whose last entry has the higher position is more up to date (section 5.4.1 of the Raft
/// paper).
public struct Position: Hashable, Comparable, Sendable, CustomStringConvertible {
  public var term: Term
  public var index: Index

  public init(term: Term, index: Index) {
    self.term = term
    self.index = index
  }

  /// The position before the first entry of a log.
  public static let zero = Position(term: 0, index: 0)

  public var description: String { "\(term)/\(index)" }

  public static func < (left: Position, right: Position) -> Bool {
    (left.term, left.index) < (right.term, right.index)
  }
}

/// A node that votes in the consensus: its name, its role and its address.
public struct Voter: Hashable, Sendable {
  /// Whether a voter is a master or the witness.
  public enum Role: UInt8, Sendable {
    /// A master, which this module calls a data node: it holds the state, serves clients and can
    /// lead.
    case data = 1
    /// The witness: it holds only the log, and leads only until a master is up to date.
    case witness = 2
  }

  public let id: NodeID
  public let role: Role
  /// The address at which other nodes reach this voter. This module does not use it.
  public let address: String

  public init(id: NodeID, role: Role, address: String = "") {
    self.id = id
    self.role = role
    self.address = address
  }
}

/// The set of voters. During a change, decisions need a majority of both the new and the previous
/// voters (joint consensus, section 6 of the Raft paper).
public struct Membership: Hashable, Sendable {
  /// The voters, sorted by name. During a change, these are the new voters.
  public let voters: [Voter]
  /// The voters before the change in progress; nil if there is none.
  public let previous: [Voter]?
  /// The names of former voters that were removed or replaced, the latest last. The list lets
  /// voters refuse their messages, because their certificates may still be valid.
  public let removed: [NodeID]
  /// A number that identifies the replicated log. A recovery from a lost quorum draws a new one, so
  /// that voters of the old log can be refused.
  public let logIdentity: UInt64

  /// The identity of a cluster's original log, before any recovery from a lost quorum. The value 0
  /// means no identity.
  public static let firstLogIdentity: UInt64 = 1

  /// The most names that ``removed`` keeps. Above this number, it drops the oldest ones.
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

  /// All voters, including those that a change in progress removes.
  public var everyone: [Voter] {
    voters + (previous ?? []).filter { old in !voters.contains { $0.id == old.id } }
  }

  public func voter(_ id: NodeID) -> Voter? { everyone.first { $0.id == id } }

  /// The membership that will hold when the change in progress has ended.
  public var afterChange: Membership {
    let gone = (previous ?? []).map(\.id).filter { old in !voters.contains { $0.id == old } }
    return Membership(voters, removed: removed + gone, logIdentity: logIdentity)
  }

  /// Whether Raft messages from `node` are accepted. They are if it is a voter. They also are if it
  /// is in `configured` and was never removed, because a log that is behind may lack a new voter.
  ///
  /// - Parameter configured: the voters of this node's configuration file, with their addresses.
  ///   Nil admits all nodes that were not removed.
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

  /// The number by which this node identifies its replicated log to other nodes (``logIdentity``);
  /// 0 if it has not learned the voters yet.
  public var announcedLogIdentity: UInt64 { voters.isEmpty ? 0 : logIdentity }

  /// Whether a node that announces the log identity `other` has the same log as this one. It is
  /// also true if either has no log yet.
  public func sharesLog(with other: UInt64) -> Bool {
    let own = announcedLogIdentity
    return own == 0 || other == 0 || own == other
  }

  /// Returns the membership of a new log with these voters, after the old log has lost its quorum.
  /// Former voters that are not in `new` are listed in ``removed``, and no node in `new` is.
  public func recovered(with new: [Voter], logIdentity: UInt64) -> Membership {
    precondition(logIdentity > Self.firstLogIdentity, "log identity \(logIdentity) is reserved")
    let gone = removed + everyone.map(\.id).filter { !removed.contains($0) }
    return Membership(
      new, removed: gone.filter { old in !new.contains { $0.id == old } }, logIdentity: logIdentity)
  }

  /// Whether the voters for which `agrees` returns true are a majority. During a change of the
  /// voters, they must be a majority of the new voters and also of the previous ones.
  public func isQuorum(_ agrees: (NodeID) -> Bool) -> Bool {
    func isMajority(_ set: [Voter]) -> Bool { set.count { agrees($0.id) } * 2 > set.count }
    return isMajority(voters) && (previous.map(isMajority) ?? true)
  }

  /// Returns the highest number such that `value` is at least that number for a quorum of the
  /// voters.
  public func quorumValue(_ value: (NodeID) -> UInt64) -> UInt64 {
    func of(_ set: [Voter]) -> UInt64 {
      set.isEmpty ? 0 : set.map { value($0.id) }.sorted(by: >)[set.count / 2]
    }
    return min(of(voters), previous.map(of) ?? .max)
  }

  /// Returns the membership that holds during a change of the voters, which has both the new and
  /// the previous voters. Returns nil if ``obstacle(to:)`` forbids the change.
  public func joint(_ change: MembershipChange) -> Membership? {
    guard obstacle(to: change) == nil else { return nil }
    return Membership(
      voters(after: change), previous: voters, removed: removed, logIdentity: logIdentity
    ).located(by: change.addresses)
  }

  /// Returns the reason why a change of the voters is impossible, or nil if it is possible.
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

/// A change of the voters: it adds one, removes one, or replaces one with another.
public struct MembershipChange: Hashable, Sendable {
  public var old: NodeID?
  public var new: Voter?
  /// The network addresses to record in the log for the voters that stay, by name. They are needed
  /// when a cluster with a single voter grows, because its log has no address for that voter.
  public var addresses: [NodeID: String] = [:]

  public init(old: NodeID? = nil, new: Voter? = nil) {
    self.old = old
    self.new = new
  }
}
