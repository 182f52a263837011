import Base
import Consensus
import Logging
import MasterState
import Messages
import RPC
import Raft

/// One voter of the masters' log, on a master or on the witness: its write-ahead log, its driver
/// and its links to the other voters.
final class ConsensusNode<Machine: ReplicatedStateMachine>: Sendable {
  let driver: ReplicaDriver<Machine>
  let links: PeerLinks
  let directory: String

  /// Opens the write-ahead log in `directory`, which
  /// ``ConsensusFolder/create(in:cluster:node:voters:)`` created.
  ///
  /// - Parameters:
  ///   - state: The position of the state machine; nil for a witness.
  ///   - dialer: Connects to the other voters.
  init(
    node: String, cluster: String, directory: String, role: Voter.Role, voters: [Voter],
    configuration: RaftConfiguration, machine: Machine, state: LogBase?, dialer: Dialer,
    logger: Logger, onLeadership: @escaping @Sendable (Leadership) -> Void,
    onHalt: @escaping @Sendable (String) -> Void
  ) async throws {
    self.directory = directory
    let id = NodeID(node)
    let begin = Instant.now
    let (opened, stored) = try await blocking { () throws -> (WriteAheadLogBox, StoredLog) in
      try ConsensusFolder.finishSetTerm(in: directory)
      let (writeAheadLog, stored) = try WriteAheadLog.open(
        directory: ConsensusFolder.path(in: directory), disk: Runtime.disk, cluster: cluster,
        node: id)
      return (WriteAheadLogBox(writeAheadLog), try writeAheadLog.reconcile(stored, with: state))
    }
    logger.notice(
      "log opened",
      metadata: [
        "entries": "\(stored.entries.count)", "base": "\(stored.base.position.index)",
        "after_milliseconds": "\((Instant.now - begin).wholeMilliseconds)",
      ])
    // Delete the files of a snapshot transfer that a crash interrupted.
    for name in ConsensusFolder.transferFiles {
      for suffix in ["", "-wal", "-shm"] {
        try? Runtime.disk.remove("\(directory)/\(name)\(suffix)")
      }
    }
    if let state = machine as? ClusterState { try await state.adopt(stored.base.membership) }
    var configuration = configuration
    configuration.addresses = Dictionary(
      voters.filter { !$0.address.isEmpty }.map { ($0.id, $0.address) }
    ) { first, _ in first }
    let raft = Raft(
      id: id, role: role, configuration: configuration, hardState: stored.hardState,
      base: stored.base, entries: stored.entries, acknowledged: stored.acknowledged,
      applied: state?.position.index ?? stored.base.position.index,
      now: Runtime.bootClock.monotonicNanoseconds() / 1_000_000)
    driver = ReplicaDriver(
      replica: Replica(raft), writeAheadLog: opened.writeAheadLog, machine: machine,
      directory: directory,
      logger: logger, onLeadership: onLeadership, onHalt: onHalt)
    let driver = driver
    links = PeerLinks(
      node: id, cluster: cluster, known: voters.filter { $0.id != id }, dialer: dialer,
      logger: logger,
      logIdentity: { [weak driver] in
        await driver?.status().membership.announcedLogIdentity ?? 0
      }, lost: { [weak driver] in driver?.unreachable($0) })
  }

  func start() { driver.start(links) }

  /// The sorted names of all voters.
  var names: [String] {
    get async { await driver.status().membership.everyone.map(\.id.name).sorted() }
  }

  /// Returns whether the other masters lack at most 64 committed entries. Only a leader knows that.
  func mastersFollow() async -> Bool {
    let status = await driver.status()
    return status.peers.allSatisfy { $0.voter.role != .data || $0.match + 64 >= status.commit }
  }

  /// Whether the log names no other voter.
  var isAlone: Bool {
    get async { await driver.status().membership.everyone.map(\.id) == [driver.node] }
  }

  /// The state marks of the other masters that answer, by node name.
  func marksOfOthers() async -> [String: [StateMark]] {
    let status = await driver.status()
    var result: [String: [StateMark]] = [:]
    for voter in status.membership.voters
    where voter.role == .data && voter.id != driver.node {
      result[voter.id.name] = try? await links.stateMarks(of: voter, timeout: .seconds(2))
    }
    return result
  }
}

/// Passes a write-ahead log from the thread that opened it to the driver, its only user afterwards.
struct WriteAheadLogBox: @unchecked Sendable {
  let writeAheadLog: WriteAheadLog
  init(_ writeAheadLog: WriteAheadLog) { self.writeAheadLog = writeAheadLog }
}

/// Creates and repairs the folder in a voter's state directory that holds its replicated log.
public enum ConsensusFolder {
  /// The names of the snapshots that lie in the state directory while they are transferred.
  static let transferFiles = ["snapshot.incoming", "snapshot.outgoing"]

  static func path(in directory: String) -> String { directory + "/raft" }

  /// Creates the write-ahead log of a new voter, which holds its replicated log. Throws if one
  /// exists.
  ///
  /// A node does this once in its life. If its folder is lost, its votes are lost too, so the node
  /// must come back under another name.
  ///
  /// - Parameter voters: All voters if the cluster is new, the same list on each node; empty if
  ///   the node joins an existing cluster.
  public static func create(
    in directory: String, cluster: String, node: String, voters: [Voter]
  ) async throws {
    guard !exists(in: directory) else {
      throw WriteAheadDamage(
        "\(path(in: directory)) already has a write-ahead log, which must not be overwritten")
    }
    let disk = Runtime.disk
    // Create the write-ahead log under a temporary name, so that a crash leaves no partial one.
    let unfinished = path(in: directory) + ".new"
    let made = try await blocking {
      for name in (try? disk.listDirectory(unfinished)) ?? [] {
        try disk.remove("\(unfinished)/\(name)")
      }
      return WriteAheadLogBox(
        try WriteAheadLog.create(
          directory: unfinished, disk: disk, cluster: cluster, node: NodeID(node),
          membership: Membership(voters)
        ).0)
    }
    // Release the lock for the daemon, which opens the write-ahead log next.
    await made.writeAheadLog.close()
    try await blocking {
      try disk.rename(unfinished, to: path(in: directory))
      try disk.synchronizeDirectory(directory)
    }
  }

  /// Rewrites a stopped voter's write-ahead log with another Raft term and without a vote. The old
  /// write-ahead log is kept as `raft.old`.
  ///
  /// Use it if a voter's term is far ahead of the others', because terms never decrease by
  /// themselves. All voters must be stopped and get the same term, which must be higher than the
  /// term of every log's last entry. Otherwise two leaders of one term are possible.
  ///
  /// - Returns: The old term and the term of the log's last entry.
  public static func setTerm(
    _ term: Term, in directory: String, cluster: String, node: String
  ) async throws -> (before: Term, last: Term) {
    let disk = Runtime.disk
    guard let lock = try disk.lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "the daemon is using \(directory): stop it first")
    }
    defer { lock.release() }
    try await blocking { try RecoveryFolder.finish(in: directory) }
    let path = path(in: directory)
    let old = path + ".old"
    let new = path + ".new"
    let (former, stored) = try await blocking {
      let (writeAheadLog, stored) = try WriteAheadLog.open(
        directory: path, disk: disk, cluster: cluster, node: NodeID(node))
      return (WriteAheadLogBox(writeAheadLog), stored)
    }
    await former.writeAheadLog.close()
    let last = stored.entries.last?.term ?? stored.base.position.term
    guard term > last, term < RaftConfiguration.termLimit else {
      throw RPCError(
        .badTerm,
        "term \(term) is invalid: the log ends in term \(last), and the new term must be higher")
    }
    var changed = stored
    changed.hardState = HardState(term: term)
    // The acknowledged positions may be from a state that was restored since.
    changed.acknowledged = [:]
    let made = try await blocking { [changed] in
      try disk.removeTree(new)
      return WriteAheadLogBox(
        try WriteAheadLog.create(
          changed, directory: new, disk: disk, cluster: cluster, node: NodeID(node)))
    }
    await made.writeAheadLog.close()
    try await blocking {
      try disk.removeTree(old)
      try disk.rename(path, to: old)
      try disk.rename(new, to: path)
      try disk.synchronizeDirectory(directory)
    }
    return (stored.hardState.term, last)
  }

  /// Completes ``setTerm(_:in:cluster:node:)`` after a crash that left the new write-ahead log
  /// under its temporary name.
  static func finishSetTerm(in directory: String) throws(DiskError) {
    let path = path(in: directory)
    let disk = Runtime.disk
    func hasLog(_ folder: String) -> Bool {
      (try? disk.listDirectory(folder).isEmpty) == false
    }
    guard !hasLog(path), hasLog(path + ".old"), hasLog(path + ".new") else { return }
    try disk.rename(path + ".new", to: path)
    try disk.synchronizeDirectory(directory)
  }

  /// Returns whether the state directory has a voter's write-ahead log.
  public static func exists(in directory: String) -> Bool {
    (try? Runtime.disk.listDirectory(path(in: directory)).isEmpty) == false
  }
}
