import ArgumentParser
import Base
import Enrollment
import Messages
import RPC
import Terminal

/// A daemon that a command calls.
package struct DaemonTarget: Sendable {
  package let role: Role
  package let address: Address
  /// The daemon's node name, or an empty string if only its role is known.
  package var node = ""
  package let channel: Channel
}

/// The options with which a command names one daemon: `--node`, or `--address` and `--role`.
package struct DaemonOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp(
      "The daemon: kce, mo, mcs or mu from the configuration, or the node name in its certificate.",
      valueName: "name"))
  package var node: String?

  @Option(
    help: ArgumentHelp("The daemon at this address; requires --role.", valueName: "host:port"))
  package var address: String?

  private static let roles = Role.daemons.map(\.rawValue).joined(separator: ", ")

  @Option(help: "The role of the daemon at --address: one of \(DaemonOptions.roles).")
  package var role: String?

  package init() {}

  package mutating func validate() throws {
    guard (node == nil) != (address == nil) else {
      throw ValidationError("give either --node or --address")
    }
    guard (address == nil) == (role == nil) else {
      throw ValidationError("--address and --role must be given together")
    }
    if let address, Address(address) == nil {
      throw ValidationError("--address must be host:port, not '\(address)'")
    }
    if let role, !Role.daemons.map(\.rawValue).contains(role) {
      throw ValidationError("--role must be one of \(Self.roles), not '\(role)'")
    }
    if let node, !Identity.isNodeName(node) {
      throw ValidationError("invalid --node '\(node)': \(Identity.nodeNameRule)")
    }
  }
}

extension ClosedRange<Int> {
  /// Throws a `ValidationError` if `value`, the value of the command-line option named `option`, is
  /// outside this range. Nil passes. In the message, `unit` follows the range's upper bound.
  package func check(_ value: Int?, of option: String, unit: String = "") throws {
    guard let value, !contains(value) else { return }
    throw ValidationError("\(option) must be \(lowerBound) to \(upperBound)\(unit), not \(value)")
  }
}

/// Finds daemons: those in the configuration, and the slaves that the master knows.
package struct DaemonDirectory: Sendable {
  package let cluster: ClusterConnection
  /// The timeout of calls that locate a daemon. It is at most 10 seconds, so that one silent daemon
  /// does not delay the result for long.
  package let timeout: Duration

  package init(_ cluster: ClusterConnection) {
    self.cluster = cluster
    timeout = min(cluster.timeouts.small, .seconds(10))
  }

  var configured: [DaemonTarget] {
    let configuration = cluster.configuration
    var named: [(Role, Address?)] = [(.keyControl, cluster.keyControls[0].address)]
    named += configuration.masters.map { (.master, $0.address) }
    named += configuration.imageOwners.map { (.imageOwner, $0.address) }
    named += configuration.imageUsers.map { (.imageUser, $0.address) }
    named += [(.gateway, configuration.gateway), (.web, configuration.web)]
    return named.compactMap { role, address in
      address.map {
        DaemonTarget(role: role, address: $0, channel: cluster.channel(to: $0, role: role))
      }
    }
  }

  /// The slaves that the master knows; empty if the configuration has no master.
  private func slaves() async throws(RPCError) -> [DaemonTarget] {
    guard let master = try? cluster.master() else { return [] }
    let state = try await master.unary(
      MasterCloudMethods.clusterStatus, Empty(), CallOptions(timeout: timeout))
    return state.slaves.compactMap { slave in
      guard let address = Address(slave.address), Identity.isNodeName(slave.node) else {
        return nil
      }
      return DaemonTarget(
        role: .slave, address: address, node: slave.node,
        channel: cluster.channel(to: address, role: .slave, node: slave.node))
    }
  }

  /// A channel to the daemon that the options name.
  package func channel(to options: DaemonOptions) async throws -> Channel {
    if let address = options.address.flatMap(Address.init),
      let role = options.role.flatMap(Role.init(rawValue:))
    {
      return cluster.channel(to: address, role: role)
    }
    let name = options.node ?? ""
    if let target = configured.first(where: { $0.role.rawValue == name }) { return target.channel }
    return try await node(name).channel
  }

  /// Finds a node by its certificate: calls each known address and expects that name.
  private func node(_ name: String) async throws -> DaemonTarget {
    let tried = await configured.concurrentMap { target -> DaemonTarget? in
      let channel = cluster.channel(to: target.address, role: target.role, node: name)
      do throws(RPCError) {
        _ = try await channel.unary(
          HealthMethods.check, HealthCheckRequest(), CallOptions(timeout: timeout))
      } catch {
        // Any other reply proves that the daemon has the expected certificate.
        let notFound: Set<StatusCode> = [.unauthenticated, .unavailable, .deadlineExceeded]
        if notFound.contains(error.code) { return nil }
      }
      return DaemonTarget(
        role: target.role, address: target.address, node: name, channel: channel)
    }
    if let found = tried.compactMap({ $0 }).first { return found }
    let slaves = (try? await slaves()) ?? []
    if let slave = slaves.first(where: { $0.node == name }) { return slave }
    throw CommandFailure(
      .notFound, "no daemon named '\(name)' replies",
      advice: "'sfmedir status' lists the nodes; --address and --role reach any daemon",
      code: "NO_SUCH_NODE")
  }
}
