import Raft

extension Simulation {
  /// The counts of operations, elections and faults in one or more simulations of the consensus.
  public struct Report: Equatable, Sendable {
    public var operations = 0
    /// The number of simulated reads and writes whose client gave up without an answer.
    public var unknownOperations = 0
    /// The number of simulated reads that a Raft follower answered in place of the leader, because
    /// it claimed that its state was recent enough.
    public var staleReads = 0
    public var commits: Index = 0
    public var elections = 0
    public var crashes = 0
    /// The number of faults that cut links of the network.
    public var cuts = 0
    public var snapshots = 0
    /// The number of nodes that lost their disks, and so had to be replaced.
    public var replacements = 0
    public var faults: [String: Int] = [:]
    /// A number that identifies the course of a simulation. It is equal for runs with the same
    /// events, and almost certainly different otherwise.
    public var fingerprint: UInt64 = 0
  }

  /// A check that has failed in a simulation of the consensus, with the seed that repeats the
  /// failure.
  public struct Violation: Error, CustomStringConvertible, Sendable {
    /// The checks of a simulation of the consensus, each named after its failure.
    public enum Kind: String, CaseIterable, Sendable {
      /// Two nodes were leaders in the same term.
      case twoLeaders = "two_leaders"
      /// A committed log entry is missing at a node, or differs there.
      case lostCommit = "lost_commit"
      /// A node's term or commit index has decreased.
      case wentBack = "went_back"
      /// The Raft logs of two nodes agree in an entry, but differ in an earlier one.
      case logMatching = "log_matching"
      /// The state machines of two nodes differ after they have applied the same log entries.
      case state
      /// The history of the clients' operations on a register is not linearizable.
      case history
      /// A Raft follower has offered to answer a read from a state that was older than it claimed.
      case staleness
      /// A node has halted, although its simulated disk has kept all synchronized data.
      case halt
      /// A simulated voter cannot restart from its disk, or restarts although the disk is
      /// corrupted.
      case start
      /// The cluster has not recovered in time after the faults have ended.
      case recovery
      /// The simulation itself has failed, or could not decide whether a history is linearizable.
      case simulator
    }

    public let seed: UInt64
    /// The simulated time of the failure, in milliseconds since the start of the run.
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
