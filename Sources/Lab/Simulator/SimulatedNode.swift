import Base
import Consensus
import Raft
import SegmentStore

/// A node of a simulated cluster: the real ``Replica`` and `WriteAheadLog` on a simulated disk,
/// with a small state machine.
final class SimulatedNode {
  let id: NodeID
  let role: Voter.Role
  var disk: SimulatedDisk
  /// The number of this node's process. It rises with each start and stop, and events for an
  /// earlier process are ignored.
  var incarnation = 0
  var writeAheadLog: WriteAheadLog?
  /// The node's consensus, or nil while its process is down.
  var replica: Replica?
  /// The state in memory.
  var machine: RegisterMachine
  /// The states that a restart may find, oldest first. The newest one survives the process; after a
  /// power failure any of them may be left.
  var storedMachines: [RegisterMachine]
  /// The state that stands for a snapshot file for another node, or nil if there is none.
  var outgoingSnapshot: RegisterMachine?
  /// The number of snapshot transfers that this node has begun. Only the first result of the latest
  /// transfer counts.
  var transfers = 0
  /// A received snapshot that is not installed yet.
  var arrivedSnapshot: SimulatedSnapshot?
  var isFlushPlanned = false
  /// Proposals that go to the consensus with the next event.
  var proposed: [Event.Proposal] = []
  var diskDelay: UInt64 = 1
  var pausedUntil: UInt64 = 0
  /// Whether the disk is lost for good, so that another node replaces this one.
  var isLost = false
  /// Whether the write-ahead log has a flipped bit, so that the node must refuse to start.
  var isCorrupted = false
  /// The term and commit index that the `Ledger` checked last; nil for a new process.
  var checked: (term: Term, commit: Index)?
  /// The highest term among the written entries. The injected bug `forgetsTerm` stores it in place
  /// of the real term.
  var termOfEntries: Term = 0

  /// The drift of this node's clock, in parts per million.
  let clockDrift: Int64
  let clockStart: UInt64
  var clockJumps: UInt64 = 0

  /// The write-ahead log's last result. Its completion runs inside `performWaitingWrites`.
  let completion = Locked<Result<WriteAheadLog.Written, SegmentStoreError>?>(nil)

  static let directory = "/log"

  init(
    id: NodeID, role: Voter.Role, membership: Membership, clockDrift: Int64, clockStart: UInt64
  ) throws {
    self.id = id
    self.role = role
    self.clockDrift = clockDrift
    self.clockStart = clockStart
    disk = SimulatedDisk()
    machine = RegisterMachine(base: LogBase(membership: membership))
    storedMachines = [machine]
    _ = try WriteAheadLog.create(
      directory: Self.directory, disk: disk, cluster: "simulated", node: id, membership: membership,
      configuration: Self.storeConfiguration(id))
  }

  static func storeConfiguration(_ id: NodeID) -> SegmentStoreConfiguration {
    var configuration = WriteAheadLog.configuration(isStepped: true)
    // Small segments are rolled and dropped within a short run.
    configuration.maximumSegmentSizeBytes = 4096
    let name = Array(id.name.utf8)
    configuration.makeStoreIdentifier = { (0..<16).map { name[$0 % name.count] &+ UInt8($0) } }
    return configuration
  }

  var isUp: Bool { replica != nil }
  var raft: Raft? { replica?.raft }

  /// Returns this node's clock at a time of the simulation, both in milliseconds.
  func clock(_ time: UInt64) -> Tick {
    clockStart + clockJumps + UInt64(Int64(time) + Int64(time) * clockDrift / 1_000_000)
  }

  /// Starts a process from the write-ahead log and the newest stored state. Throws if the node
  /// cannot start from its disk.
  func start(
    at time: UInt64, configuration: RaftConfiguration,
    replicaConfiguration: Replica.Configuration = .init(), mutant: SimulationMutant?
  ) throws {
    incarnation += 1
    isFlushPlanned = false
    checked = nil
    completion.withLock { $0 = nil }
    var (writeAheadLog, stored) = try WriteAheadLog.open(
      directory: Self.directory, disk: disk, cluster: "simulated", node: id,
      configuration: Self.storeConfiguration(id))
    machine = storedMachines[storedMachines.count - 1]
    storedMachines = [machine]
    stored = try writeAheadLog.reconcile(stored, with: role == .witness ? nil : machine.base)
    mutant?.forget(&stored, role: role)
    let applied =
      role == .witness
      ? stored.base.position.index
      : min(machine.base.position.index, stored.base.position.index + UInt64(stored.entries.count))
    let raft = Raft(
      id: id, role: role, configuration: configuration, hardState: stored.hardState,
      base: stored.base, entries: stored.entries, acknowledged: stored.acknowledged,
      applied: applied, now: clock(time))
    replica = Replica(raft, configuration: replicaConfiguration)
    self.writeAheadLog = writeAheadLog
  }

  /// Ends the process. The next one finds everything that was written.
  func stop() {
    replica = nil
    writeAheadLog = nil
    proposed = []
    outgoingSnapshot = nil
    arrivedSnapshot = nil
    incarnation += 1
    pausedUntil = 0
  }

  func losePower(_ model: CrashModel, _ random: inout SplitMix64) {
    stop()
    disk = disk.afterCrash(model, &random)
    let kept = Int.random(in: 1...storedMachines.count, using: &random)
    storedMachines = Array(storedMachines.prefix(kept))
  }

  /// Stores the state without a flush: it survives the process, but maybe not a power failure.
  func commit() {
    storedMachines.append(machine)
    if storedMachines.count > 64 { storedMachines.removeFirst(32) }
  }

  /// Stores the state durably.
  func checkpoint() { storedMachines = [machine] }
}

struct SimulatedSnapshot {
  var from: NodeID
  var to: NodeID
  var term: Term
  /// The number of this transfer at the sender, as ``SimulatedNode/transfers`` counts it.
  var transfer: Int
  var machine: RegisterMachine
}
