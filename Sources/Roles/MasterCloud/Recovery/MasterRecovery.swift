import Base
import Consensus
import DaemonSupport
import MasterState
import RPC
import Raft
import SQLite

/// Gives a stopped master the state that a restore has built, and a new log
/// (docs/design/archive.md, section 6).
package final class MasterRecovery: Sendable {
  package let directory: String
  package let cluster: String
  package let node: String
  private let voters: [Voter]
  private let lock: any DiskLock

  /// Locks a stopped master's state directory for a restore, and creates the directory if it is
  /// missing. Throws UNAVAILABLE if the daemon uses it. Blocks on the disk.
  ///
  /// - Parameter voters: All voters of the restored cluster. If it is empty, the master named
  ///   `node` is the only one.
  package init(directory: String, cluster: String, node: String, voters: [Voter]) throws {
    try Runtime.disk.createDirectories(directory)
    guard let lock = try Runtime.disk.lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "the daemon is using \(directory): stop it first")
    }
    self.lock = lock
    self.directory = directory
    self.cluster = cluster
    self.node = node
    self.voters = voters.isEmpty ? [Voter(id: NodeID(node), role: .data)] : voters
    try RecoveryFolder.finish(in: directory)
    try ConsensusFolder.finishSetTerm(in: directory)
  }

  package convenience init(_ settings: MasterSettings) throws {
    if !settings.master.voters.isEmpty {
      try settings.checkFirstVoters(advice: "list all voters of the restored cluster")
    }
    let common = settings.common
    try self.init(
      directory: common.stateDirectory, cluster: common.cluster, node: common.node,
      voters: settings.master.voters)
  }

  /// The names of the other voters of the restored cluster. They must join this master with empty
  /// state directories.
  package var otherVoters: [String] { voters.map(\.id.name).filter { $0 != node } }

  /// Installs a restored state as this master's state, with a new log. The previous state and log
  /// stay in the folder `recovery.old`. Blocks on the disk.
  ///
  /// - Parameter path: The restored SQLite file. It must be closed, and on the same file system as
  ///   the state directory.
  package func install(stateAt path: String) async throws {
    let disk = Runtime.disk
    // Former voters that return have another identity of their log, and are refused.
    let identity = max(Runtime.entropy.uniform(below: .max), Membership.firstLogIdentity + 1)
    let membership = Membership([]).recovered(with: voters, logIdentity: identity)
    let state = try ClusterState(path: path)
    let base = LogBase(position: try await state.base().position, membership: membership)
    try await state.finish { (state) throws(DatabaseError) in try state.keep(membership) }

    let unfinished = RecoveryFolder.unfinished(in: directory)
    _ = try disk.createDirectory(unfinished)
    let writeAheadLog = try WriteAheadLog.create(
      StoredLog(hardState: HardState(term: base.position.term + 1), base: base),
      directory: "\(unfinished)/\(RecoveryFolder.newLog)", disk: disk, cluster: cluster,
      node: NodeID(node))
    await writeAheadLog.close()
    try disk.open(path, mode: .readWrite).synchronize()
    try disk.rename(path, to: "\(unfinished)/\(RecoveryFolder.newState)")
    try disk.synchronizeDirectory(unfinished)
    // This rename commits the recovery. After a crash, the next start does the rest.
    try disk.rename(unfinished, to: RecoveryFolder.path(in: directory))
    try disk.synchronizeDirectory(directory)
    try RecoveryFolder.finish(in: directory)
    lock.release()
  }
}
