import Base
import Consensus
import Messages
import RPC
import Raft
import TestScheduling
import Testing

@testable import MasterCloud
@testable import MasterState

extension ClusterState {
  /// Searches all collections.
  func search(_ codes: [MaskedCode], count: Int) async throws -> [Hit] {
    try await search(codes, count: count) { _ in true }
  }

  /// Applies commands as log entries of one term.
  func apply(_ commands: [LogCommand], first: UInt64) throws -> [LogOutcome] {
    let outcomes = try apply(
      commands.map { Entry(term: 1, payload: .command($0.encoded())) }, first: first)
    // Commit, because tests also read the file.
    try read { try $0.commit() }
    return outcomes.map { outcome in
      guard let outcome = outcome?.first else { preconditionFailure("a command has no outcome") }
      return outcome
    }
  }
}

/// The log of a master that is alone, without the master.
enum LoneVoter {
  /// Opens the log, creates it if needed, and returns once its voter leads.
  static func open(directory: String, state: ClusterState) async throws -> ConsensusLog {
    let alone = Voter(id: "mcs-1", role: .data)
    if !ConsensusFolder.exists(in: directory) {
      try await ConsensusFolder.create(
        in: directory, cluster: "test", node: "mcs-1", voters: [alone])
    }
    let leadership = LeadershipWatch()
    let voter = try await ConsensusNode(
      node: "mcs-1", cluster: "test", directory: directory, role: .data, voters: [alone],
      configuration: RaftConfiguration(), machine: state, state: try await state.base(),
      dialer: Dialer { _, _ in preconditionFailure("a single voter must not connect to others") },
      logger: MasterServiceTests.quietLogger, onLeadership: { leadership.set($0) },
      onHalt: { _ in })
    voter.start()
    await leadership.waitUntilLeading()
    let log = ConsensusLog(driver: voter.driver)
    await eventually { (try? await log.readBarrier()) != nil }
    return log
  }
}
