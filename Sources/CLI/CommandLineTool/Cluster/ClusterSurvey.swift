import Base
import ClusterClient
import Messages
import RPC
import SiteMessages

/// Asks all daemons for their state.
enum ClusterSurvey {
  /// How long the first calls to the clouds may take if the site's link seems down. Further calls
  /// get `graceAfterCut`.
  private static let timeoutAfterCut = Duration.milliseconds(1400)
  private static let graceAfterCut = Duration.milliseconds(200)

  /// Asks all daemons that concern the person, and returns their state. With `isHasty`, a daemon
  /// whose machine does not answer at once is described by what others report about it.
  static func gather(_ cluster: ClusterConnection, timeout: Duration, isHasty: Bool = false) async
    -> ClusterReport
  {
    let limits = isHasty ? ConnectionLimits.hasty : ConnectionLimits()
    let isOperator = cluster.person.roles.contains(.operator)
    async let owners = cluster.configuration.imageOwners.concurrentMap {
      await node($0, .imageOwner, ImageOwnerMethods.ownerStatus, cluster, timeout)
    }
    async let users = cluster.configuration.imageUsers.concurrentMap {
      await node($0, .imageUser, ImageUserMethods.userStatus, cluster, timeout)
    }
    async let frontEnds = frontEnds(cluster, timeout)
    let start = Instant.now
    // The calls read files, and a new task does not inherit the executor of the command.
    let clouds = Task {
      await BlockingQueue().host {
        async let keyControl = isOperator ? keyControls(cluster, timeout) : nil
        async let masters = isOperator ? masters(cluster, timeout) : []
        async let state = state(cluster, timeout)
        async let register = try? cluster.keyControl().unary(
          TrustMethods.progress, Empty(), CallOptions(timeout: timeout))
        return await (keyControl: keyControl, masters: masters, state: state, register: register)
      }
    }
    // If no daemon of the site reaches a master, its link is probably down.
    let reached = await (owners + users).compactMap(\.status?.master)
    let isCut = !reached.isEmpty && reached.allSatisfy(\.isEmpty)
    if isCut {
      try? await Runtime.clock.sleep(for: max(.zero, start + timeoutAfterCut - .now))
      clouds.cancel()
    }
    let answers = await withTaskCancellationHandler {
      await clouds.value
    } onCancel: {
      clouds.cancel()
    }
    let remote =
      !isCut
      ? timeout : answers.masters.contains(where: \.isReachable) ? .seconds(2) : graceAfterCut
    var report = ClusterReport(
      cluster: cluster.configuration.cluster,
      operatorExpiresAt: cluster.certificateExpiresAt, site: cluster.person.site
    )
    if let (daemons, keys) = answers.keyControl {
      report.daemons = daemons
      report.keys = keys
    }
    report.daemons += answers.masters
    report.state = answers.state
    report.daemons += await comparingModels(owners + users) + frontEnds
    report.slaves = await (isOperator ? report.state?.slaves ?? [] : []).concurrentMap { slave in
      let daemon = DaemonReport(
        role: .slave, address: slave.address, node: slave.node, isUsed: slave.condition != .lost)
      return slave.reachable ? await daemon.inspectedIfPossible(cluster, timeout, limits) : daemon
    }
    report.state = await confirmedState(of: report, cluster, timeout)
    report.register = answers.register
    let others = report.unlistedDaemons(for: cluster.person)
    report.addRegistered(
      await others.concurrentMap { daemon in
        let mayAsk =
          !daemon.role.servesOneSite || Identity.site(of: daemon.node) == cluster.person.site
        return mayAsk ? await daemon.inspectedIfPossible(cluster, remote, limits) : daemon
      })
    return report
  }

  /// Asks a user's daemon that reaches the masters what its site has stored.
  static func growth(of report: ClusterReport, _ cluster: ClusterConnection) async -> GrowthReply? {
    let user = report.daemons.first { $0.role == .imageUser && $0.status?.master.isEmpty == false }
    return try? await user?.channel?.unary(
      ImageUserMethods.getGrowth, Empty(), CallOptions(timeout: .seconds(3)))
  }

  /// Returns the cluster's state, and fetches it again if a suspected slave is silent. The leader
  /// tolerates two missed answers of a slave, and each status call makes it ask the slave again.
  private static func confirmedState(
    of report: ClusterReport, _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> ClusterStatusReply? {
    let silent = report.slaves.filter { $0.channel == nil }.map(\.node)
    let suspected = report.state?.slaves.filter { $0.reachable && !$0.message.isEmpty } ?? []
    guard suspected.contains(where: { silent.contains($0.node) }) else { return report.state }
    let states = await [1, 2].concurrentMap { _ in await state(cluster, timeout) }
    return states.compactMap { $0 }.min {
      $0.slaves.count(where: \.reachable) < $1.slaves.count(where: \.reachable)
    }
  }

  /// Returns the state of the gateway, web server and participant that the configuration names.
  private static func frontEnds(_ cluster: ClusterConnection, _ timeout: Duration) async
    -> [DaemonReport]
  {
    let configuration = cluster.configuration
    let named: [(role: Role, address: Address?, node: String?)] = [
      (.gateway, configuration.gateway, configuration.gatewayNode),
      (.web, configuration.web, configuration.webNode),
      (.participant, configuration.participant, configuration.participantNode),
    ]
    return await named.concurrentMap { frontEnd -> DaemonReport? in
      guard let address = frontEnd.address else { return nil }
      var daemon = DaemonReport(
        role: frontEnd.role, address: "\(address)", node: frontEnd.node ?? "")
      await daemon.inspect(
        cluster.channel(to: address, role: frontEnd.role, node: frontEnd.node, limits: .survey),
        timeout)
      return daemon
    }.compactMap { $0 }
  }

  /// Reports a problem of each daemon whose models differ from those of the first that answers.
  private static func comparingModels(_ daemons: [DaemonReport]) -> [DaemonReport] {
    guard let first = daemons.compactMap(\.status).first else { return daemons }
    return daemons.map { daemon in
      guard let status = daemon.status, daemon.problem.isEmpty else { return daemon }
      var daemon = daemon
      daemon.problem = first.differences(from: status).joined(separator: "; ")
      return daemon
    }
  }

  /// Returns the state of the primary key control entity and then of the standbys, and the list of
  /// keys. People depend on these daemons, so each must answer this machine.
  private static func keyControls(
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> ([DaemonReport], ListKeysReply?) {
    let listed = cluster.bulletin.daemons(.keyControl)
    async let all = (listed.count > 1 ? listed : []).concurrentMap {
      var daemon = DaemonReport(role: .keyControl, address: "\($0.address)", node: $0.node ?? "")
      let channel = cluster.channel(
        to: $0.address, role: .keyControl, node: $0.node, limits: .survey)
      let options = CallOptions(timeout: min(timeout, .seconds(3)))
      // After a promotion, the sheet is on the standby.
      async let keys = try? channel.unary(KeyControlMethods.listKeys, Empty(), options)
      await daemon.inspect(channel, min(timeout, .seconds(3)))
      daemon.hasSheet = await keys?.hasSheetOnDisk == true
      return daemon
    }
    var (primary, keys) = await primaryKeyControl(cluster, timeout)
    // The directory may be from before a promotion.
    if let keys, !keys.isStandby, keys.node != primary.node {
      primary = await all.first { $0.node == keys.node } ?? primary
    }
    return await ([primary] + all.filter { $0.node != primary.node }, keys)
  }

  private static func primaryKeyControl(
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> (DaemonReport, ListKeysReply?) {
    let primary = cluster.keyControls[0]
    var daemon = DaemonReport(
      role: .keyControl, address: "\(primary.address)", node: primary.node ?? "")
    do {
      let keys = try await cluster.keyControl().unary(
        KeyControlMethods.listKeys, Empty(), CallOptions(timeout: timeout))
      if keys.isStandby {
        daemon.isReachable = false
        daemon.problem =
          "only the standby \(keys.node) answers, so members and keys cannot be changed;"
          + " see the runbook kce-sealed"
      } else {
        await daemon.inspect(cluster.keyControl(), timeout)
        daemon.hasSheet = keys.hasSheetOnDisk
      }
      return (daemon, keys)
    } catch {
      daemon.isReachable = false
      daemon.problem = error.code == .cancelled ? "it does not answer" : error.message
      return (daemon, nil)
    }
  }

  private static func state(
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> ClusterStatusReply? {
    try? await cluster.master(limits: .hasty).unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: timeout))
  }

  /// Returns the state of the voters that the known masters name, or of the known masters if none
  /// answers.
  private static func masters(_ cluster: ClusterConnection, _ timeout: Duration) async
    -> [DaemonReport]
  {
    let daemons = await cluster.configuration.masters.concurrentMap { endpoint in
      let channel = cluster.channel(
        to: endpoint.address, role: .master, node: endpoint.node, limits: .survey)
      return await voter(.master, endpoint.address, endpoint.node ?? "", channel, timeout)
    }
    let newest = daemons.compactMap(\.consensus).max { $0.commitIndex < $1.commitIndex }
    guard let voters = newest?.voters.filter({ !$0.leaving }), !voters.isEmpty else {
      return daemons
    }
    if newest?.problem == nil { cluster.remember(voters) }
    var nonVoters = daemons.filter { daemon in
      daemon.isReachable && !voters.contains { $0.node == daemon.node }
    }
    if cluster.configuration.learnedRoles.contains(.master) { nonVoters = [] }
    for index in nonVoters.indices {
      nonVoters[index].problem = "it is no voter of this cluster: stop it, or add it"
    }
    let sorted = voters.filter { !$0.witness } + voters.filter(\.witness)
    return await nonVoters
      + sorted.concurrentMap {
        voter -> DaemonReport in
        if let asked = daemons.first(where: { $0.node == voter.node }) { return asked }
        let role = voter.witness ? Role.witness : .master
        guard let address = Address(voter.address) else {
          return DaemonReport(
            role: role, address: "-", node: voter.node, problem: "its address is unknown",
            isReachable: false)
        }
        let channel = cluster.channel(to: address, role: role, node: voter.node, limits: .survey)
        return await Self.voter(role, address, voter.node, channel, timeout)
      }
  }

  private static func voter(
    _ role: Role, _ address: Address, _ node: String, _ channel: Channel, _ timeout: Duration
  ) async -> DaemonReport {
    var daemon = DaemonReport(role: role, address: "\(address)", node: node)
    do {
      let status = try await channel.unary(
        ConsensusMethods.consensusStatus, Empty(), CallOptions(timeout: timeout))
      if !status.node.isEmpty { daemon.node = status.node }
      daemon.consensus = status
      daemon.problem = status.problem ?? ""
      await daemon.inspect(channel, timeout)
    } catch {
      daemon.isReachable = false
      daemon.problem = error.code == .cancelled ? "it does not answer" : error.message
    }
    return daemon
  }

  private static func node(
    _ endpoint: ServiceClient.Endpoint, _ role: Role, _ method: Method<Empty, NodeStatusReply>,
    _ cluster: ClusterConnection, _ timeout: Duration
  ) async -> DaemonReport {
    let address = endpoint.address
    var daemon = DaemonReport(role: role, address: "\(address)", node: endpoint.node ?? "")
    do {
      let status = try await cluster.channel(to: address, role: role, limits: .survey).unary(
        method, Empty(), CallOptions(timeout: timeout))
      daemon.node = status.node
      daemon.status = status
      daemon.problem = status.problem
      await daemon.inspect(cluster.channel(to: address, role: role, limits: .survey), timeout)
    } catch {
      daemon.isReachable = false
      daemon.problem = error.code == .cancelled ? "it does not answer" : error.message
    }
    return daemon
  }
}

extension ConnectionLimits {
  /// Limits that wait long enough for TCP to retransmit a lost connection request once.
  static let survey = ConnectionLimits(connectMilliseconds: 1300)
  /// Limits with a short connect timeout, for a call that is repeated or whose answer another
  /// daemon gives too.
  static let hasty = ConnectionLimits(connectMilliseconds: 400)
}
