import Base
import DaemonSupport
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Raft

/// `--recover`: continues a cluster that has lost its quorum.
extension MasterSettings {
  /// Prepares the recovery, prints what it will lose, and carries it out if it is confirmed.
  ///
  /// - Parameters:
  ///   - state: a copy of a master's state.
  ///   - log: the folder of another voter's log.
  ///   - needsKeys: refuse a state with objects that the key control entity has no key for.
  package func recover(from state: String?, log: String?, needsKeys: Bool, isConfirmed: Bool)
    async throws
  {
    if !master.voters.isEmpty {
      try checkFirstVoters(advice: "list all voters of the recovered cluster")
    }
    let recovery = try MasterRecovery(
      directory: common.stateDirectory, cluster: common.cluster, node: common.node)
    let voters =
      master.voters.isEmpty ? [Voter(id: NodeID(common.node), role: .data)] : master.voters
    let mark: MasterMark?
    do {
      let plan = try await recovery.prepare(
        from: state, log: log, voters: voters)
      let (dialer, identity) = try await dialer()
      let others = RecoverySurvey(dialer: dialer, cluster: common.cluster)
      let silent = try await others.refuseIfQuorumAnswers(
        plan, node: common.node, voters: voters)
      let slaves = plan.slaves(with: master.slaves)
      mark = await others.commonMark(of: slaves)
      for line in plan.lines(node: common.node, mark: mark) { print(line) }
      for line in plan.lines(voters: voters, slaves: slaves) { print(line) }
      if !silent.isEmpty {
        print(
          "\(silent.joined(separator: ", ")): no answer; never start them again with their present"
            + " state folders")
      }
      if needsKeys { try await checkKeys(of: plan, others, as: identity) }
      guard isConfirmed else {
        try await recovery.discard()
        print("nothing was changed; add --yes to recover")
        return
      }
    } catch {
      try? await recovery.discard()
      throw error
    }
    try await recovery.commit(insteadOf: mark)
    let joining = voters.filter { $0.id.name != common.node }.map(\.id.name)
    print(
      joining.isEmpty
        ? "recovered; start the daemon"
        : "recovered; start the daemon, then let \(joining.joined(separator: " and ")) join, as the"
          + " runbook quorum-lost says under 'The other voters'")
  }

  private func checkKeys(of plan: MasterRecovery.Plan, _ others: RecoverySurvey, as node: Identity)
    async throws
  {
    guard let address = common.keyControl else { return }
    let problem: String
    do {
      let missing = try await others.missingKeys(of: plan, as: node, at: address)
      if missing.isEmpty { return print("the key control entity has the keys of all files") }
      problem = missing.missingKeysText
    } catch { problem = "start the key control entity, which checks the keys (\(error))" }
    throw RPCError(.keysMissing, "\(problem), or add --without-keys to recover anyway")
  }

  /// Connects with this node's certificate. A new node joins first.
  private func dialer() async throws -> (Dialer, Identity) {
    let group = EventLoopGroup(count: 1)
    let logger = Logger(label: "sfmedir-mcs") { _ in LineLogHandler(logLevel: .error) }
    let identity = try await common.enrollment(as: .master, group, logger).loadOrJoin(
      joinFile: common.joinFile)
    let dialer = Dialer(
      tls: try TLSContext.client(identity.credentials), group: group, logger: logger)
    return (dialer, identity.identity)
  }
}

extension MasterRecovery.Plan {
  /// The voters of the recovered cluster.
  func lines(voters: [Voter], slaves: [SlaveAddress]) -> [String] {
    func list(_ names: [String]) -> String {
      names.isEmpty ? "none" : names.sorted().joined(separator: ", ")
    }
    let names = voters.map(\.id.name)
    let dropped = before.everyone.map(\.id.name).filter { !names.contains($0) }
    return [
      "voters: \(list(names))"
        + (dropped.isEmpty ? "" : "; not in the configuration, removed for good: \(list(dropped))"),
      "slaves: \(list(slaves.map(\.node))); if one is missing, add it to [[slaves]] first",
    ]
  }

  /// The announcement.
  func lines(node: String, mark: MasterMark?) -> [String] {
    var lines = [
      "\(node): the recovered state has \(files) files and ends at entry \(last.index)"
        + (applied > 0 ? "; the last \(applied) entries come from a log" : "")
    ]
    let known = max(acknowledged, mark?.appliedIndex ?? 0)
    lines.append(
      known > last.index
        ? "entries \(last.index + 1) to \(known) are lost, with the files that they stored"
        : "no log or slave that can be read knows a later entry")
    if mark == nil { lines.append("most slaves do not answer: they may know later entries") }
    return lines
  }
}
