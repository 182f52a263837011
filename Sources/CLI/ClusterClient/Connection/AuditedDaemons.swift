import Enrollment
import Messages
import RPC
import Terminal

/// A daemon with an audit journal.
package struct AuditedDaemon: Sendable {
  package let role: Role
  /// The daemon's node name, or nil if only its address is known.
  package let node: String?
  package let address: Address

  package var name: String { printable(node ?? "\(role) at \(address)") }
}

extension ClusterConnection {
  /// The folder in which an auditor's command line remembers the tip (the last entry) of each
  /// daemon's audit journal, so that the next verification notices a rewritten journal.
  package var auditTipsFolder: String { "\(configuration.stateDirectory)/audit-tips" }

  /// Lists the daemons whose audit journals the person who runs the command can ask for. `failures`
  /// has the errors in finding them; each names daemons that may be missing from the list.
  package func auditedDaemons(
    timeout: Duration
  ) async -> (daemons: [AuditedDaemon], failures: [CommandFailure]) {
    var daemons = [AuditedDaemon]()
    var failures = [CommandFailure]()
    func add(_ role: Role, _ node: String?, _ address: Address?) {
      guard let address else {
        if let node {
          failures.append(CommandFailure(.unavailable, "\(printable(node)) has no valid address"))
        }
        return
      }
      if daemons.contains(where: {
        $0.role == role && $0.address == address && ($0.node == nil || $0.node == node)
      }) {
        return
      }
      daemons.append(AuditedDaemon(role: role, node: node, address: address))
    }
    let options = CallOptions(timeout: timeout)
    let listed = bulletin.daemons(.keyControl)
    for entity in listed.isEmpty ? keyControls : listed {
      add(.keyControl, entity.node, entity.address)
    }
    for owner in configuration.imageOwners { add(.imageOwner, owner.node, owner.address) }
    for user in configuration.imageUsers { add(.imageUser, user.node, user.address) }
    add(.gateway, configuration.gatewayNode, configuration.gateway)
    add(.web, configuration.webNode, configuration.web)
    add(.participant, configuration.participantNode, configuration.participant)
    let views = await configuration.masters.concurrentMap { [self] in
      try? await channel(to: $0.address, role: .master, node: $0.node)
        .unary(ConsensusMethods.consensusStatus, Empty(), options)
    }
    let newest = views.compactMap { $0 }.max { $0.commitIndex < $1.commitIndex }
    if newest == nil { failures.append(CommandFailure(.unavailable, "no master lists the voters")) }
    for voter in newest?.voters ?? [] {
      let known = configuration.masters.first { $0.node == voter.node }?.address
      add(voter.witness ? .witness : .master, voter.node, known ?? Address(voter.address))
    }
    if newest?.voters.isEmpty ?? true {
      for master in configuration.masters { add(.master, master.node, master.address) }
    }
    do {
      let state = try await master().unary(MasterCloudMethods.clusterStatus, Empty(), options)
      for slave in state.slaves { add(.slave, slave.node, Address(slave.address)) }
    } catch {
      failures.append(CommandFailure(error, during: "listing the slaves"))
    }
    // Owners and users of other sites refuse this person. The masters record their people too.
    let nodes = try? await keyControl().unary(TrustMethods.progress, Empty(), options).nodes
    if nodes == nil {
      failures.append(
        CommandFailure(.unavailable, "the key control entity does not list the daemons"))
    }
    for node in nodes ?? [] where node.role == Role.coordinator.rawValue {
      add(.coordinator, node.node, Address(node.address))
    }
    for role in [Role.imageOwner, .imageUser, .gateway, .web, .participant] {
      let own =
        nodes?.filter { $0.role == role.rawValue && Identity.site(of: $0.node) == person.site }
        ?? []
      let configured = daemons.filter { $0.role == role }.map(\.node)
      if !configured.isEmpty, own.count == 1 { continue }
      for node in own where !configured.contains(node.node) {
        add(role, node.node, Address(node.address))
      }
    }
    return (daemons, failures)
  }
}
