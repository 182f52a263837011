import Base
import Consensus
import Logging
import MasterState
import Messages
import RPC
import Raft

/// Calls that list and change the voters, and raise the cluster's level
/// (docs/design/raft.md#changes-of-voters, docs/design/raft.md#levels).
struct VoterCalls: Sendable {
  let node: String
  let configuration: MasterConfiguration
  let state: ClusterState
  let log: any ReplicatedLog
  let voter: ConsensusNode<ClusterState>
  /// The channel to the key control entity, which knows the other daemons' versions.
  let keyControl: Channel?
  let bulletin: Locked<Bulletin?>
  let logger: Logger
  /// Whether the voters or the level are being changed.
  let isChangingVoters: Locked<Bool>

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.listMasters) { _, _ in
      let masters = try await membership().everyone.filter {
        $0.role == .data && !$0.address.isEmpty
      }
      return ListMastersReply(
        masters: masters.map { MasterEntry(node: $0.id.name, address: $0.address) })
    }
    router.unary(ConsensusMethods.changeVoters) { request, context in
      try await carryOut(request, timeout: CallLimits.timeoutOfNewNode(context))
      try await waitUntilLogCommits()
      return Empty()
    }
    router.unary(MasterCloudMethods.upgradeCluster) { _, _ in
      try await exclusively { try await upgrade() }
    }
  }

  /// Returns the present voters. Throws unless this master leads. It also works while the state is
  /// refused as an older copy.
  private func membership() async throws -> Membership {
    try await ConsensusLog(driver: voter.driver).readBarrier()
    return await voter.driver.status().membership
  }

  /// Runs `body`, or throws ABORTED if the voters or the level are being changed. Keeps a voter of
  /// an old version from joining between the checks of an upgrade and its entry.
  private func exclusively<Value>(_ body: () async throws -> Value) async throws -> Value {
    guard !isChangingVoters.withLock({ exchange(&$0, with: true) }) else {
      throw RPCError(.aborted, "another change of the voters or of the level is in progress")
    }
    defer { isChangingVoters.withLock { $0 = false } }
    return try await body()
  }

  // MARK: Voters

  /// Adds, removes or replaces a voter.
  ///
  /// - Parameter timeout: the time in which a new voter must answer.
  func carryOut(_ request: ChangeVotersRequest, timeout: Duration) async throws {
    try await exclusively { try await changeVoters(request, timeout: timeout) }
  }

  private func changeVoters(_ request: ChangeVotersRequest, timeout: Duration) async throws {
    guard var change = try change(for: request, in: try await membership()) else { return }
    if let old = change.old { try bulletin.withLock { $0 }?.requireRelease(of: old.name) }
    if let new = change.new {
      let address = try await checkJoin(of: new, timeout: timeout)
      if try await membership().voter(NodeID(node))?.address == "" {
        change.addresses[NodeID(node)] = address
      }
    }
    do { try await voter.driver.change(change) } catch { throw error.rpcError }
    logger.notice(
      "voters changed",
      metadata: ["removed": "\(request.oldNode)", "added": "\(request.newNode)"])
  }

  /// Waits until all present log entries are committed. The operator may stop a removed voter next,
  /// but that voter is needed until the entry that ends the joint consensus commits. The call's
  /// deadline cancels the wait.
  private func waitUntilLogCommits() async throws {
    let last = await voter.driver.status().last.index
    while await voter.driver.status().commit < last {
      _ = try await membership()
      try await Runtime.clock.sleep(for: .milliseconds(5))
    }
  }

  /// Checks a request, and returns the change that it asks for, or nil if that was carried out
  /// before.
  private func change(
    for request: ChangeVotersRequest, in membership: Membership
  ) throws -> MembershipChange? {
    let names = [request.oldNode, request.newNode].filter { !$0.isEmpty }
    guard !names.isEmpty, names.allSatisfy(Identity.isNodeName),
      request.newNode.isEmpty || Self.isAddress(request.address)
    else { throw RPCError(.invalidArgument, "\(Identity.nodeNameRule); its address is host:port") }
    var change = MembershipChange(old: request.oldNode.isEmpty ? nil : NodeID(request.oldNode))
    if !request.newNode.isEmpty {
      let id = NodeID(request.newNode)
      let model = change.old.flatMap { membership.voter($0) ?? membership.voter(id) }
      change.new = Voter(
        id: id, role: model?.role ?? (request.witness ? .witness : .data), address: request.address)
    }
    if membership.previous == nil, change.old.map(membership.removed.contains) ?? true,
      change.new.map(membership.voters.contains) ?? true
    {
      return nil
    }
    if let old = change.old, membership.voter(old) == nil {
      throw RPCError(.noSuchMaster, "'\(old)' is neither a master nor the witness")
    }
    if change.old == nil, let new = change.new, let known = membership.voter(new.id),
      known.address != new.address
    {
      throw RPCError(
        .badChange, "\(new.id) is a voter with another address; see the runbook addresses-changed")
    }
    if let obstacle = membership.obstacle(to: change) {
      throw RPCError(.badChange, obstacle)
    }
    guard request.oldNode != node else {
      throw RPCError(.leads, "'\(node)' is the leader: transfer the leadership first")
    }
    return change
  }

  private static func isAddress(_ text: String) -> Bool {
    text.utf8.count <= MembershipCodec.maximumAddressBytes && Address(text) != nil
  }

  /// Checks that a new voter answers and supports the cluster's level. Returns the address at which
  /// it reaches this master.
  func checkJoin(of new: Voter, timeout: Duration) async throws -> String {
    let reply: CheckJoinReply
    do {
      reply = try await voter.links.ask(
        new, ConsensusMethods.checkJoin, timeout: timeout)
    } catch { throw RPCError.cannotJoin(new.id.name, error.message) }
    let level = try await state.level()
    guard reply.highestLevel >= level else {
      throw RPCError.cannotJoin(
        new.id.name,
        "its version supports level \(reply.highestLevel), and the cluster is at level \(level)")
    }
    guard Self.isAddress(reply.callerAddress) else {
      throw RPCError.cannotJoin(new.id.name, "it has no valid address of \(node)")
    }
    return reply.callerAddress
  }

  // MARK: Level

  private func upgrade() async throws -> UpgradeClusterReply {
    var supported = [node: configuration.highestLevel]
    for other in try await membership().everyone where other.id.name != node {
      do {
        supported[other.id.name] = try await voter.links.ask(
          other, ConsensusMethods.consensusStatus, timeout: .seconds(3)
        ).highestLevel
      } catch {
        throw RPCError(.versionsDiffer, "the version of \(other.id) is unknown: \(error.message)")
      }
    }
    let highest = supported.values.max() ?? ClusterLevel.first
    let older = supported.filter { $0.value < highest }.keys.sorted()
    guard older.isEmpty else {
      throw RPCError(
        .versionsDiffer,
        "the version of \(older.joined(separator: " and ")) does not support level \(highest)")
    }
    let previous = try await state.level()
    if highest > previous {
      try await requireOtherDaemons(toSupport: highest)
      try await log.propose(.raiseLevel(RaiseLevel(level: highest))).check()
      logger.notice("operator raised the level", metadata: ["level": "\(highest)"])
    }
    // A repeated call finds the level raised, and must still wait for its block.
    try await log.flushJournal()
    return UpgradeClusterReply(previousLevel: previous, level: highest)
  }

  private func requireOtherDaemons(toSupport level: UInt32) async throws {
    guard let keyControl else { return }
    let older: [String]
    do {
      older = try await keyControl.unary(
        TrustMethods.progress, Empty(), CallOptions(timeout: .seconds(5))
      ).daemons(below: level)
    } catch {
      // The first release does not answer masters.
      throw RPCError(
        .versionsDiffer, "the version of the key control entity is unknown: \(error.message)")
    }
    guard !older.isEmpty else { return }
    throw RPCError(
      .versionsDiffer,
      "these daemons may not support level \(level): \(older.joined(separator: ", "))")
  }
}
