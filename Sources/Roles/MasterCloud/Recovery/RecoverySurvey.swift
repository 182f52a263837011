import Base
import Keys
import MasterState
import Messages
import RPC
import Raft

/// Asks voters and slaves before a recovery.
public struct RecoverySurvey: Sendable {
  private let dialer: Dialer
  private let cluster: String
  private static let options = CallOptions(timeout: .seconds(3))

  public init(dialer: Dialer, cluster: String) {
    self.dialer = dialer
    self.cluster = cluster
  }

  /// Throws if the voters that answer and this master are a majority: together they can elect a
  /// leader, and a recovery would lose what they have.
  ///
  /// - Parameter voters: The configuration, whose addresses override those in the log.
  /// - Returns: The other voters before the recovery that do not answer.
  public func refuseIfQuorumAnswers(
    _ plan: MasterRecovery.Plan, node: String, voters: [Voter]
  ) async throws -> [String] {
    let addresses = Dictionary(voters.map { ($0.id, $0.address) }) { first, _ in first }
    let others = plan.before.everyone.filter { $0.id.name != node }
    // A backup may be older than a change of the voters.
    let later = voters.filter { $0.id.name != node && plan.before.voter($0.id) == nil }
    let views = await withTaskGroup(of: (NodeID, Set<NodeID>?).self) { group in
      for voter in others + later {
        let address = addresses[voter.id] ?? voter.address
        group.addTask { (voter.id, await self.voters(knownTo: voter, at: address)) }
      }
      return await group.reduce(into: [NodeID: Set<NodeID>]()) { $0[$1.0] = $1.1 }
    }
    let answering = Set(views.keys)
    let isQuorum =
      plan.before.isQuorum { answering.contains($0) || (plan.hasOwnLog && $0.name == node) }
      || views.values.contains { 2 * $0.intersection(answering).count > $0.count }
    guard isQuorum, !answering.isEmpty else {
      return others.map(\.id).filter { !answering.contains($0) }.map(\.name)
    }
    throw RPCError(
      .quorumAnswers,
      "\(answering.map(\.name).sorted().joined(separator: " and ")) can still vote"
        + (plan.hasOwnLog ? ", and so can this master" : "")
        + ". This is a majority: start or replace the missing voters instead of recovering")
  }

  /// Returns nil unless the voter runs and has a log. One that waits to join has no voters yet.
  private func voters(knownTo voter: Voter, at address: String) async -> Set<NodeID>? {
    guard let address = Address(address) else { return nil }
    let channel = dialer.channel(
      to: address,
      expecting: PeerExpectation(
        cluster: cluster, role: voter.role == .witness ? .witness : .master, node: voter.id.name))
    defer { channel.close() }
    guard
      let status = try? await channel.unary(
        ConsensusMethods.consensusStatus, Empty(), Self.options)
    else { return nil }
    guard status.halted.isEmpty, !status.voters.isEmpty else { return nil }
    return Set(status.voters.map { NodeID($0.node) })
  }

  /// Returns the mark that more than half of the answering slaves reach, because a single slave may
  /// lie; nil unless more than half of all answer.
  public func commonMark(of slaves: [SlaveAddress]) async -> MasterMark? {
    let marks = await withTaskGroup(of: MasterMark?.self) { group in
      for slave in slaves { group.addTask { await mark(of: slave) } }
      return await group.reduce(into: [MasterMark]()) { if let mark = $1 { $0.append(mark) } }
    }
    guard 2 * marks.count > slaves.count else { return nil }
    func common(_ value: (MasterMark) -> UInt64) -> UInt64 {
      marks.map(value).sorted(by: >)[marks.count / 2]
    }
    return MasterMark(generation: common(\.generation), appliedIndex: common(\.appliedIndex))
  }

  private func mark(of slave: SlaveAddress) async -> MasterMark? {
    let channel = dialer.channel(
      to: slave.address,
      expecting: PeerExpectation(cluster: cluster, role: .slave, node: slave.node))
    defer { channel.close() }
    let status = try? await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), Self.options)
    var mark = status.map { $0.mark ?? MasterMark() }
    // A thief may have chosen it, and the slave takes any other one.
    if status?.markIsVoid == true { mark?.generation = 0 }
    return mark
  }

  /// The keys that records of the plan need, and that the key control entity does not have.
  func missingKeys(of plan: MasterRecovery.Plan, as node: Identity, at address: Address)
    async throws -> [KeyUsage]
  {
    let channel = dialer.channel(
      to: address, expecting: PeerExpectation(cluster: cluster, role: .keyControl))
    defer { channel.close() }
    let ring = try await KeyDelivery.fetch(
      channel: channel, identity: node, inventory: plan.inventory, timeout: .seconds(10))
    let keys = ring.inventory?.keys ?? []
    return plan.neededKeys.filter { usage in
      guard let id = usage.key?.id, ring.lacks(id) else { return false }
      // If officers have erased the site, the leader repeats their order. Its name may be in use
      // again.
      let identities = keys.filter { $0.name == .identity(of: usage.site) }
      let since = identities.first { $0.state != .retired }?.createdAtMilliseconds ?? .max
      return !identities.contains { $0.state == .retired }
        || !keys.contains { $0.id == id && $0.createdAtMilliseconds < since }
    }
  }
}
