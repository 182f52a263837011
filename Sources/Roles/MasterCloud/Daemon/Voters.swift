import Base
import Consensus
import DaemonSupport
import RPC
import Raft
import SQLite

extension MasterService: NodeService {
  public func obstacle() async -> String? { await voter.driver.status().obstacle }
}

extension WitnessService: NodeService {
  public func obstacle() async -> String? { await voter.driver.status().obstacle }
}

extension ConsensusStatus {
  var obstacle: String? {
    leadership.leader == nil ? "no master leads" : isCaughtUp ? nil : "it is behind the leader"
  }
}

extension MasterSettings {
  /// Creates the service of the master or the witness that these settings describe, and registers
  /// its methods on the router.
  package func makeVoter(_ node: Node, _ router: inout Router) async throws -> any NodeService {
    if isWitness {
      let witness = try await makeWitness(node)
      witness.register(on: &router)
      return witness
    }
    let master = try await makeMaster(node)
    master.register(on: &router)
    // A leader that refuses all calls would never notice that its log cannot be written either.
    node.beforeAuditRefusal { [weak master] in
      await master?.transferLeadership()
      try await master?.log.readBarrier()
    }
    return master
  }

  private func makeMaster(_ node: Node) async throws -> MasterService {
    let keys = try await node.keys(
      inventory: MasterService.storedInventory(in: common.stateDirectory), sealedWith: sealKey)
    return try await MasterService(
      node: common.node, cluster: common.cluster, directory: common.stateDirectory,
      configuration: master, keys: keys, dialer: node.dialer(),
      // Heartbeats have their own loop, so that no client's call delays them.
      peers: node.dialer(limits: peerLimits, on: EventLoopGroup(count: 1)),
      keyControl: node.keyControlChannel(),
      audit: node.audit, workers: node.workers,
      onHalt: { node.fail(Self.halted($0)) })
  }

  private func makeWitness(_ node: Node) async throws -> WitnessService {
    try await WitnessService(
      node: common.node, cluster: common.cluster, directory: common.stateDirectory,
      voters: master.voters, configuration: master.consensus,
      peers: node.dialer(limits: peerLimits, on: node.group.first), logger: node.logger,
      onHalt: { node.fail(Self.halted($0)) })
  }

  private static func halted(_ reason: String) -> RPCError {
    RPCError(.halted, reason)
  }

  /// The limits of connections to other voters, which detect a dead connection quickly. After a
  /// network partition heals, an old connection may stay silent for long.
  private var peerLimits: ConnectionLimits {
    var limits = ConnectionLimits()
    let election = master.consensus.electionTicks
    // Each call between voters is answered after a second, so a sound link needs no ping.
    limits.keepaliveMilliseconds = max(1200, 2 * election)
    limits.keepaliveTimeoutMilliseconds = max(500, 2 * election)
    limits.handshakeMilliseconds = max(2000, 5 * election)
    limits.maximumReconnectMilliseconds = max(200, election)
    return limits
  }
}

/// Gives a damaged log the exit status of an I/O error: the data on disk is at fault, not the
/// program.
extension WriteAheadDamage: ExitStatusConvertible {
  public var exitStatus: ExitStatus { .inputOutput }
}

extension DatabaseError: ExitStatusConvertible, RPCErrorConvertible {
  public var exitStatus: ExitStatus { .inputOutput }

  /// The error that a caller gets for a failure of the database. If the disk is full or fails, the
  /// master halts, and the caller can repeat the call at the next leader. All other failures are
  /// internal errors.
  public var rpcError: RPCError {
    // SQLITE_IOERR and SQLITE_FULL
    [10, 13].contains(code & 0xff)
      ? RPCError(.logFailed, "the state cannot be used: \(description)")
      : RPCError(.internalError, "internal error; the server's log has the details")
  }
}
