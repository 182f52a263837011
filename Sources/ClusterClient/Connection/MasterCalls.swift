import Messages
import RPC
import Terminal

package struct MasterCalls: Sendable {
  private let cluster: ClusterConnection
  private let timeouts: CallTimeouts

  package init(_ cluster: ClusterConnection, _ timeouts: CallTimeouts) {
    self.cluster = cluster
    self.timeouts = timeouts
  }

  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String,
    timeout: Duration? = nil
  ) async throws -> Reply {
    let master = try cluster.master()
    do {
      return try await master.unary(
        method, request, CallOptions(timeout: timeout ?? timeouts.small))
    } catch {
      throw Self.failure(error, during: action)
    }
  }

  static func failure(_ error: RPCError, during action: String) -> CommandFailure {
    var failure = CommandFailure(error, during: action)
    if let advice = advice[error.reason] { failure.advice = advice }
    return failure
  }

  private static let listsVoters = "'sfmedir node masters' lists the masters and the witness"
  private static let advice = [
    "NoSuchSlave": "'sfmedir node list' lists the slaves; to replace a voter, add --address",
    "SlaveAnswers": "wait a few seconds or stop its daemon, then run the command again",
    "SlaveInUse":
      "drain it with 'sfmedir node drain', or declare it lost with 'sfmedir node replace'",
    "NoSuchMaster": listsVoters, "NoSuchMember": listsVoters,
    "StateOutdated": "restore a newer copy, or accept the loss with 'sfmedir node accept-state'",
    "Leads": "'sfmedir node transfer' lets another master lead",
    "BadChange": "nothing was changed; 'sfmedir status' lists all nodes",
    "CannotJoin": "nothing was changed; check its name, role, address and daemon",
    "VersionsDiffer": "all masters and the witness must run the new version; see 'sfmedir status'",
  ]

  package func status() async throws -> ClusterStatusReply {
    try await call(MasterCloudMethods.clusterStatus, Empty(), during: "getting the cluster's state")
  }

  package func slave(_ node: String) async throws -> SlaveHealth {
    guard let slave = try await status().slaves.first(where: { $0.node == node }) else {
      throw CommandFailure(.notFound, "the master knows no slave '\(node)'")
    }
    return slave
  }

  package func set(_ slave: String, _ condition: SlaveCondition, replacement: String) async throws {
    let request = SetSlaveConditionRequest(
      slave: slave, condition: condition, replacement: replacement)
    _ = try await call(
      MasterCloudMethods.setSlaveCondition, request, during: "changing the condition of \(slave)")
  }
}
