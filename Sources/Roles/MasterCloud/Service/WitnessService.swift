import Base
import Consensus
import Logging
import Messages
import RPC
import Raft

/// The witness: a voter that stores the masters' log but has no state and serves no clients.
public final class WitnessService: Sendable {
  private let lock: any DiskLock
  let voter: ConsensusNode<NoStateMachine>
  private let consensus: ConsensusService<NoStateMachine>
  let maximumLogBytes: UInt64

  /// Creates the witness, and opens its replicated log in `directory`, which
  /// ``ConsensusFolder/create(in:cluster:node:voters:)`` created.
  ///
  /// - Parameters:
  ///   - peers: Connects to the masters.
  ///   - onHalt: Called when the witness leaves the consensus for good and must be restarted.
  public init(
    node: String, cluster: String, directory: String, voters: [Voter],
    configuration: RaftConfiguration, peers: Dialer, logger: Logger,
    onHalt: @escaping @Sendable (String) -> Void = { _ in }
  ) async throws {
    guard let lock = try Runtime.disk.lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "another witness uses \(directory)")
    }
    self.lock = lock
    maximumLogBytes = configuration.maximumWitnessLogBytes
    voter = try await ConsensusNode(
      node: node, cluster: cluster, directory: directory, role: .witness, voters: voters,
      configuration: configuration, machine: NoStateMachine(), state: nil, dialer: peers,
      logger: logger, onLeadership: { _ in }, onHalt: onHalt)
    consensus = ConsensusService(
      driver: voter.driver, links: voter.links, highestLevel: ClusterLevel.highest,
      directory: directory)
  }

  public func voters() async -> [String] { await voter.names }

  public func start() async { voter.start() }

  public func register(on router: inout Router) { consensus.register(on: &router) }

  /// Closes the witness's log and unlocks its directory. Call it after the server's last call has
  /// ended.
  public func stop() async {
    await voter.driver.stop()
    lock.release()
  }
}
