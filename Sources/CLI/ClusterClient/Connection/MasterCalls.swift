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
      throw CommandFailure(error, during: action)
    }
  }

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
