import Base
import Messages
import RPC
import Terminal

/// Calls to the leading master on its own channel, because each node answers consensus calls for
/// itself.
package struct LeaderCalls: Sendable {
  package let status: ConsensusStatusReply
  private let channel: Channel
  /// Keeps the connection open.
  private let cluster: ClusterConnection
  private let timeouts: CallTimeouts

  /// Finds the leader, even if only the other masters know it.
  package init(_ cluster: ClusterConnection, _ timeouts: CallTimeouts) async throws {
    self.timeouts = timeouts
    self.cluster = cluster
    // Only a leader answers this call. The client waits for an election if there is one.
    _ = try await MasterCalls(cluster, timeouts).call(
      MasterCloudMethods.listMasters, Empty(), during: "finding the leader")
    let answers = await Self.ask(
      cluster.configuration.masters.map { ($0.address, $0.node) }, cluster, timeouts)
    let known = answers.compactMap { try? $0.get() }
    if let found = known.first(where: Self.leads) {
      (status, channel) = found
      cluster.remember(status.members)
      return
    }
    let members = known.max { $0.status.commitIndex < $1.status.commitIndex }?.status.members ?? []
    let others = members.filter { !$0.witness }.compactMap { member in
      Address(member.address).map { ($0, Optional(member.node)) }
    }
    let more = await Self.ask(others, cluster, timeouts)
    guard let found = more.compactMap({ try? $0.get() }).first(where: Self.leads) else {
      let problems = (answers + more).compactMap { answer in
        if case .failure(let error) = answer { error.message } else { nil }
      }
      throw CommandFailure(
        .unavailable,
        problems.isEmpty
          ? "no master leads" : "no master leads: \(problems.joined(separator: "; "))",
        advice: "'sfmedir status' shows which masters answer")
    }
    (status, channel) = found
    cluster.remember(status.members)
  }

  private typealias Answer = (status: ConsensusStatusReply, channel: Channel)

  private static func leads(_ answer: Answer) -> Bool {
    answer.status.leader == answer.status.node
  }

  /// Queries all masters concurrently, so that a silent one does not delay the others.
  private static func ask(
    _ masters: [(Address, String?)], _ cluster: ClusterConnection, _ timeouts: CallTimeouts
  ) async -> [Result<Answer, RPCError>] {
    await masters.concurrentMap { address, node in
      let channel = cluster.channel(to: address, role: .master, node: node)
      do throws(RPCError) {
        let status = try await channel.unary(
          ConsensusMethods.consensusStatus, Empty(),
          CallOptions(timeout: min(timeouts.small, queryTimeout)))
        return .success((status, channel))
      } catch {
        return .failure(error)
      }
    }
  }

  private static let queryTimeout = Duration.seconds(3)

  /// Writes a copy of the masters' state as a part of a backup, and verifies its digest.
  package func copyState(to writer: BackupWriter) async throws -> StateCopyHeader {
    let action = "copying the masters' state"
    do {
      let call = try await channel.open(
        MasterCloudMethods.copyState,
        CallOptions(timeout: timeouts.transfer(sizeBytes: .max)))
      try await call.sendLast(Empty())
      guard let header = try await call.receiveMessage() else {
        throw RPCError(.dataLoss, "the leader sent no header")
      }
      try writer.begin("state.sqlite", sizeBytes: header.sizeBytes)
      let digest = RunningDigest()
      var size: UInt64 = 0
      while let part = try await call.receive() {
        guard case .bulk(let bytes) = part else {
          throw RPCError(.dataLoss, "the leader sent a second header")
        }
        digest.update(bytes)
        size += UInt64(bytes.count)
        try writer.write(bytes)
      }
      guard size == header.sizeBytes, digest.finish() == header.digest else {
        throw RPCError(.dataLoss, "the copy does not match its announced size and digest")
      }
      return header
    } catch let error as RPCError {
      throw CommandFailure(error, during: action)
    }
  }

  package func call<Request, Reply>(
    _ method: Method<Request, Reply>, _ request: Request, during action: String
  ) async throws -> Reply {
    do {
      return try await channel.unary(method, request, CallOptions(timeout: timeouts.small))
    } catch {
      throw CommandFailure(error, during: action)
    }
  }
}
