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
  /// Empty if only the role is known.
  package var node = ""
  package let channel: Channel
  /// The owner of the channel, which closes it when it is released.
  package var connection: ClusterConnection?

  /// For tables and messages.
  package var title: String { "\(node.isEmpty ? role.rawValue : node) \(address)" }

  /// Adds the members that identify the daemon to a JSON line.
  package func add(to line: inout JSONObject) {
    line["role"] = .string(role.rawValue)
    line["node"] = .string(node)
    line["address"] = .string("\(address)")
  }
}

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
    guard node == nil || address == nil else {
      throw ValidationError("--node and --address exclude each other")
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
  /// Throws a `ValidationError` if the option has a value outside this range.
  package func check(_ value: Int?, of option: String, unit: String = "") throws {
    guard let value, !contains(value) else { return }
    throw ValidationError("\(option) must be \(lowerBound) to \(upperBound)\(unit), not \(value)")
  }
}

/// Finds daemons: those in the configuration, and the slaves that the master knows.
package struct DaemonDirectory: Sendable {
  package let cluster: ClusterConnection
  /// The timeout of calls that locate a daemon. Limited, so that one silent daemon does not delay
  /// the result for long.
  package let timeout: Duration

  package static let longestSearch = Duration.seconds(10)

  package init(cluster: ClusterConnection, timeout: Duration) {
    self.cluster = cluster
    self.timeout = min(timeout, Self.longestSearch)
  }

  var configured: [DaemonTarget] {
    let configuration = cluster.configuration
    var named: [(Role, Address?)] = [(.keyControl, configuration.keyControl)]
    named += configuration.masters.map { (.master, $0.address) }
    named += [(.imageOwner, configuration.imageOwner), (.imageUser, configuration.imageUser)]
    named.append((.gateway, configuration.gateway))
    return named.compactMap { role, address in
      address.map {
        DaemonTarget(role: role, address: $0, channel: cluster.channel(to: $0, role: role))
      }
    }
  }

  /// The slaves that the master knows; empty if the configuration has no master.
  package func slaves() async throws(RPCError) -> [DaemonTarget] {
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

  /// The daemon that the options name; nil if they name none.
  func chosen(_ options: DaemonOptions) async throws -> DaemonTarget? {
    if let text = options.address, let address = Address(text),
      let role = options.role.flatMap(Role.init(rawValue:))
    {
      return DaemonTarget(
        role: role, address: address, channel: cluster.channel(to: address, role: role))
    }
    guard let name = options.node else { return nil }
    if let target = configured.first(where: { $0.role.rawValue == name }) { return target }
    return try await node(name)
  }

  /// Finds a node by its certificate: calls each known address and expects that name.
  private func node(_ name: String) async throws -> DaemonTarget {
    async let slaves = Self.outcome { () async throws(RPCError) in try await self.slaves() }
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
    let known = await slaves
    if case .success(let slaves) = known, let slave = slaves.first(where: { $0.node == name }) {
      return slave
    }
    var advice = "kce, mo, mcs and mu name the daemons in \(cluster.configuration.path)"
    switch known {
    case .success(let slaves) where !slaves.isEmpty:
      advice += "; the slaves are \(slaves.map(\.node).joined(separator: ", "))"
    case .failure(let error):
      advice += "; the slaves are unknown, because the master did not list them: \(error.message)"
    default: break
    }
    throw CommandFailure(
      .notFound, "no daemon named '\(name)' replies", advice: advice,
      code: "NO_SUCH_NODE")
  }

  package static func outcome<Value>(
    _ body: () async throws(RPCError) -> Value
  ) async -> Result<Value, RPCError> {
    do {
      return .success(try await body())
    } catch {
      return .failure(error)
    }
  }
}
