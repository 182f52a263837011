import Base
import Logging
import MasterState
import Messages
import RPC

/// Operators' calls that add, drain and remove slaves.
struct RosterCalls: Sendable {
  let state: ClusterState
  let log: any ReplicatedLog
  let slaves: SlaveDirectory
  let bad: BadShadows
  let bulletin: Locked<Bulletin?>
  let logger: Logger
  /// Lets one change of a slave's condition run at a time. Concurrent calls must not each assume
  /// that theirs is the only slave out of service.
  let conditions = AdmissionGate(name: "conditions of slaves", places: 1, bytes: 1, queueLimit: 64)

  func register(on router: inout Router) {
    router.unary(MasterCloudMethods.changeSlave) { request, context in
      try await changeSlave(request, context)
    }
  }

  private func changeSlave(
    _ request: ChangeSlaveRequest, _ context: CallContext
  ) async throws -> Empty {
    guard let change = request.change else {
      throw RPCError(.invalidArgument, "the request names no change of a slave")
    }
    context.audit(detail: Self.auditDetail(of: change))
    try await context.confirmCallerWaits()
    switch change {
    case .add(let entry):
      try await add(entry, timeout: CallLimits.timeoutOfNewNode(context))
      return Empty()
    case .setCondition(let decision):
      return try await conditions.run(for: nil) { try await setSlaveCondition(decision) }
    case .remove(let slave):
      return try await removeSlave(slave)
    }
  }

  /// Describes a change for auditors, because all changes have the same method. The kind of the
  /// change comes first, so that the caller's text cannot hide it.
  static func auditDetail(of change: ChangeSlaveRequest.Change) -> String {
    switch change {
    case .add(let entry):
      return "add \(entry.node) at \(entry.address)"
    case .setCondition(let decision):
      let names: [SlaveCondition: String] = [
        .active: "active", .draining: "draining", .lost: "lost",
      ]
      let condition = names[decision.condition] ?? "unknown"
      return "set condition \(condition) for \(decision.slave)"
    case .remove(let slave):
      return "remove \(slave)"
    }
  }

  /// Adds a slave to the cluster, or changes its address, after it has answered a status call.
  ///
  /// - Parameter timeout: the time in which the slave must answer.
  func add(_ entry: SlaveEntry, timeout: Duration) async throws {
    guard var slave = SlaveAddress(entry) else {
      throw RPCError(.invalidArgument, SlaveAddress.rule)
    }
    try await log.readBarrier()
    if [entry.host, entry.rack, entry.zone].allSatisfy(\.isEmpty) {
      slave.location = slaves.location(of: slave.node)
    }
    let channel = slaves.connect(to: slave)
    defer { channel.close() }
    var options = CallOptions(timeout: timeout)
    options.waitsForReady = true
    do { _ = try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options) } catch {
      throw RPCError.cannotJoin(slave.node, error.message)
    }
    try await log.propose(.addSlave(AddSlave(slave: slave.entry))).check()
    slaves.set(try await state.roster())
    logger.notice(
      "slave added",
      metadata: ["slave": "\(slave.node)", "address": "\(slave.address)"])
  }

  private static func noSuchSlave(_ slave: String) -> RPCError {
    RPCError(.noSuchSlave, "the cluster has no slave '\(slave)'")
  }

  private func setSlaveCondition(_ request: SetSlaveConditionRequest) async throws -> Empty {
    let named = [request.slave] + (request.replacement.isEmpty ? [] : [request.replacement])
    try await log.readBarrier()
    for slave in named where slaves.slaves[slave] == nil { throw Self.noSuchSlave(slave) }
    guard request.replacement != request.slave else {
      throw RPCError(.invalidArgument, "slave '\(request.slave)' cannot replace itself")
    }
    // Without a decision of officers, an operator can take only one slave out of service at a time.
    let others = try await state.decisions().keys.filter { $0 != request.slave }
    if request.condition != .active, !others.isEmpty {
      try bulletin.withLock { $0 }?.requireRelease(of: request.slave)
    }
    if request.condition == .active { try await acceptNewDisk(of: request.slave) }
    let set = SetSlaveCondition(
      slave: request.slave, condition: request.condition, replacement: request.replacement)
    try await log.propose(.setSlaveCondition(set)).check()
    if request.condition == .active {
      slaves.requestReconciliation(of: request.slave)
      bad.resetLosses(of: request.slave)
    }
    slaves.set(try await state.roster())
    logger.notice(
      "operator changed a slave's condition",
      metadata: ["slave": "\(request.slave)", "condition": "\(request.condition.rawValue)"])
    return Empty()
  }

  /// Lets a slave that refuses its empty folder make a new store there. Throws if the folder has
  /// another store.
  private func acceptNewDisk(of node: String) async throws {
    guard let slave = slaves.slaves[node] else { return }
    // The usual channel pauses after failures, and the slave may have started just now.
    let channel = slaves.connect(to: slave.address)
    defer { channel.close() }
    do {
      _ = try await channel.unary(
        SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(2)))
    } catch  where error.reason == .wrongStore {
      // From here on, the shadows that the slave lacks are expected.
      bad.resetLosses(of: node)
      _ = try await channel.unary(
        SlaveCloudMethods.startScrub, StartScrubRequest(isNewDisk: true),
        CallOptions(timeout: .seconds(30)))
    } catch {
      // An operator may activate a slave that is down.
    }
  }

  private func removeSlave(_ slave: String) async throws -> Empty {
    guard Identity.isNodeName(slave) else {
      throw RPCError(.invalidArgument, Identity.nodeNameRule)
    }
    try await log.readBarrier()
    let roster = try await state.roster()
    if roster.removed.contains(slave) { return Empty() }
    guard slaves.slaves[slave] != nil else { throw Self.noSuchSlave(slave) }
    guard roster.decisions[slave] != nil else {
      throw RPCError(.slaveInUse, "slave '\(slave)' is active")
    }
    // The masters forget the names of the slave's garbage, so it would never be deleted.
    if slaves.isReachable(slave), try await state.garbageCount(on: slave) > 0 {
      throw RPCError(.slaveAnswers, "slave '\(slave)' is still deleting its shadows")
    }
    try await log.propose(.removeSlave(RemoveSlave(slave: slave))).check()
    slaves.set(try await state.roster())
    logger.notice("operator removed a slave", metadata: ["slave": "\(slave)"])
    return Empty()
  }
}
