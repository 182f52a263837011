import Raft

extension Simulation {
  /// Counts what happened in one or more runs.
  public struct Report: Equatable, Sendable {
    public var operations = 0
    public var unknownOperations = 0
    public var staleReads = 0
    public var commits: Index = 0
    public var elections = 0
    public var crashes = 0
    public var cuts = 0
    public var snapshots = 0
    public var replacements = 0
    public var faults: [String: Int] = [:]
    /// Equal for runs with the same events, and almost certainly different otherwise.
    public var fingerprint: UInt64 = 0
  }

  public struct Violation: Error, CustomStringConvertible, Sendable {
    public enum Kind: String, CaseIterable, Sendable {
      /// Two leaders in one term.
      case twoLeaders = "two_leaders"
      /// A committed entry is missing or differs.
      case lostCommit = "lost_commit"
      /// A node's term or commit index has decreased.
      case wentBack = "went_back"
      /// Two logs agree in an entry but not in an earlier one.
      case logMatching = "log_matching"
      /// Two state machines differ after the same entries.
      case state
      /// A register's history is not linearizable.
      case history
      /// A follower's state was older than it claimed.
      case staleness
      case halt
      /// A node cannot start from its disk, or starts from a corrupted one.
      case start
      /// The cluster has not recovered after the faults.
      case recovery
      case simulator
    }

    public let seed: UInt64
    public let time: UInt64
    public let kind: Kind
    public let text: String
    public var description: String { "seed \(seed), \(time) ms: \(text)" }
  }
}

extension Simulation.Report {
  mutating func add(_ other: Self) {
    operations += other.operations
    unknownOperations += other.unknownOperations
    staleReads += other.staleReads
    commits += other.commits
    elections += other.elections
    crashes += other.crashes
    cuts += other.cuts
    snapshots += other.snapshots
    replacements += other.replacements
    faults.merge(other.faults, uniquingKeysWith: +)
    fingerprint &+= other.fingerprint
  }
}
