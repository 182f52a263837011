import Base
import Messages
import RPC
import Terminal

/// The master that leads now: its Raft status, and a connection to exactly that master. Calls about
/// the consensus need this connection, because each master answers them only for itself.
package struct Leader: Sendable {
  package let status: ConsensusStatusReply
  package let remote: Remote

  /// Finds the leader, even if only the other masters know it.
  package static func find(in cluster: ClusterConnection) async throws -> Leader {
    try await perform(in: cluster, during: "finding the leader") { $0 }
  }

  /// Finds the leading master and runs `body` with it. If the leader changes meanwhile, runs `body`
  /// again with the new one, for up to 10 seconds. `action`, such as "finding the leader", names
  /// the operation in an error.
  package static func perform<Value>(
    in cluster: ClusterConnection, during action: String, _ body: (Leader) async throws -> Value
  ) async throws -> Value {
    do {
      return try await outlastElections(for: min(cluster.timeouts.small, .seconds(10))) {
        try await body(askConfigured(then: listMasters(cluster), cluster))
      }
    } catch let error as RPCError { throw CommandFailure(error, during: action) }
  }

  /// Repeats `attempt` while it fails only because the leader has changed. On a busy machine that
  /// can happen between any two calls. No attempt begins after `retryWindow` has elapsed.
  static func outlastElections<Value>(
    for retryWindow: Duration, _ attempt: () async throws -> Value
  ) async throws -> Value {
    let deadline = Instant.now + retryWindow
    return try await Backoff(first: .milliseconds(20), longest: .milliseconds(500)).run(attempt) {
      guard let error = $0 as? RPCError, Instant.now < deadline else { return false }
      return error.reason == .notLeader || error.reason == .leadershipChanges
    }
  }

  /// Asks the leader for the list of masters. Only a leader answers this call, so the client waits
  /// for an election in progress.
  private static func listMasters(_ cluster: ClusterConnection) async throws -> [MasterEntry] {
    try await cluster.remote(.master).call(
      MasterCloudMethods.listMasters, Empty(), during: "finding the leader"
    ).masters
  }

  private static func askConfigured(then listed: [MasterEntry], _ cluster: ClusterConnection)
    async throws -> Leader
  {
    let known = cluster.configuration.masters
    if let found = try? await ask(known, cluster) { return found }
    // The configuration has priority, because a client may be unable to reach these addresses.
    let others = listed.prefix(16).filter { Identity.isNodeName($0.node) }.compactMap {
      master in Address(master.address).map { ServiceClient.Endpoint($0, node: master.node) }
    }
    return try await ask(known + others.filter { !known.contains($0) }, cluster)
  }

  private static func ask(_ masters: [ServiceClient.Endpoint], _ cluster: ClusterConnection)
    async throws -> Leader
  {
    let options = CallOptions(timeout: min(cluster.timeouts.small, .seconds(3)))
    let answers = await masters.concurrentMap { master -> Result<Leader, RPCError> in
      let channel = cluster.channel(to: master.address, role: .master, node: master.node)
      do throws(RPCError) {
        let status = try await channel.unary(ConsensusMethods.consensusStatus, Empty(), options)
        return .success(Leader(status: status, remote: cluster.remote(.master, at: channel)))
      } catch { return .failure(error) }
    }
    var problems: [String] = []
    for answer in answers {
      switch answer {
      case .success(let found) where found.status.leader == found.status.node:
        cluster.remember(found.status.voters)
        return found
      case .success: break
      case .failure(let error): problems.append(error.message)
      }
    }
    throw RPCError(.notLeader, (["no master leads"] + problems).joined(separator: "; "))
  }
}
