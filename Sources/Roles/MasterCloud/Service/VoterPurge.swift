import Base
import Consensus
import MasterState
import Messages
import RPC
import Raft

extension MasterService {
  /// Removes the bytes of everything that was deleted or overwritten up to a committed log index
  /// from this master's files.
  ///
  /// Throws if a voter still lacks log entries up to that index, or while a snapshot of the state
  /// is being transferred.
  ///
  /// - Parameter logIndex: The index of the last log entry to cover, or 0 for all entries that this
  ///   master has now.
  /// - Returns: One sentence for each folder that may still contain such bytes.
  public func purge(through logIndex: UInt64) async throws -> [String] {
    let retired = keys.ring.retiredHistory
    return try await voter.purge(through: logIndex) { [state, log, expiry] in
      if try await state.read({ try retired.contains(where: $0.rowHistory.hasVersions) }) {
        let fate = expiry.isHeld ? NodeReport.heldPurge : "still being deleted"
        throw RPCError(.notPurged, "former versions of rows under a retired key are \(fate)")
      }
      // Unsent blocks may have deleted facts.
      try await log.flushJournal()
      return try await state.purge()
    }
  }
}

extension WitnessService {
  /// Removes the entries up to a committed log index from the witness's files.
  ///
  /// Throws if a master lacks these entries.
  ///
  /// - Parameter logIndex: 0 for all entries that the witness has now.
  /// - Returns: One sentence for each folder that may still contain such entries.
  public func purge(through logIndex: UInt64) async throws -> [String] {
    try await voter.purge(through: logIndex) { nil }
  }
}

extension ConsensusNode {
  /// Purges the state and then the write-ahead log.
  ///
  /// - Parameters:
  ///   - polls: The limit of each of the two waits, in steps of 20 ms.
  ///   - purgeState: Returns the index of its checkpoint; nil on a witness.
  func purge(
    through logIndex: Index, polls: Int = 250, purgeState: @Sendable () async throws -> Index?
  ) async throws -> [String] {
    // Use the end of the log: the commit index lags on a follower, and after a restart.
    let index = logIndex > 0 ? logIndex : await driver.status().last.index
    try await wait(polls, "entry \(index) is not applied yet") { $0.applied >= index }
    let checkpoint = try await purgeState()
    try await wait(polls, "the log still has entry \(index); check that all voters follow") {
      driver.purge(through: index, checkpoint: checkpoint)
      return $0.purgedThrough >= index
    }
    let names = try await blocking { [directory] in
      let names = try Runtime.disk.listDirectory(directory)
      // A power failure must not bring back the file of an earlier transfer.
      try Runtime.disk.synchronizeDirectory(directory)
      return names
    }
    if let name = ConsensusFolder.transferFiles.first(where: names.contains) {
      throw notPurged("\(name) is being transferred")
    }
    // An operator may need these folders to undo a recovery, so only an operator deletes them.
    return ["raft.new", "raft.old", "recovery.old", ".restore"].filter(names.contains).map {
      "the folder \($0) may contain deleted records; delete it if it is not needed"
    }
  }

  private func wait(
    _ polls: Int, _ obstacle: String, until isDone: (ConsensusStatus) -> Bool
  ) async throws {
    for _ in 0..<polls {
      try Task.checkCancellation()
      let status = await driver.status()
      if let reason = status.haltReason { throw ConsensusFailure.halted(reason).rpcError }
      if isDone(status) { return }
      try await Runtime.clock.sleep(for: .milliseconds(20))
    }
    throw notPurged(obstacle)
  }

  private func notPurged(_ obstacle: String) -> RPCError {
    RPCError(.notPurged, "\(driver.node): cannot purge now: \(obstacle)")
  }
}
