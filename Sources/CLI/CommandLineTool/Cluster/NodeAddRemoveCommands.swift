import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

/// The roles of nodes that the masters' log lists.
enum MemberRole: String, CaseIterable, ExpressibleByArgument { case scs, mcs, witness }

struct NodeAddCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "add",
    abstract: "Add a slave, a master or the witness, or put a slave back into service.",
    discussion: """
      Start the new node's daemon first. Prepare a master or the witness with 'sfmedir-mcs \
      --initialize --join' and a file that lists the present masters. No other node needs a new \
      configuration or a restart.

      A single master becomes one of two in two steps: add the witness, then the second master. \
      For a slave that was added before, the command changes address and failure domains.

      With only a name, the command puts a slave back into service: one that was drained, \
      declared lost or distrusted, or that has a new, empty disk. Repair fills a new disk. Shadows \
      that were rebuilt elsewhere in the meantime are deleted from the slave.

      EXAMPLE
        sfmedir admin node add scs-6 --role scs --address scs-6.example:7431 --rack b
        sfmedir admin node add witness-1 --role witness --address witness-1.example:7410
        sfmedir admin node add mcs-2 --role mcs --address mcs-2.example:7410
        sfmedir admin node add scs-3

      JSON: for a slave one line {"type":"slave"} with the keys of 'sfmedir status'; for a master \
      or the witness the lines about voters of 'sfmedir admin node list'.

      Exit codes: 0; 66 with only a name: no such slave; 69 the node cannot join, and nothing was \
      changed.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The node's name, as in its token.") var node: String
  @Option(help: "The node's role; a new node needs it.") var role: MemberRole?
  @Option(help: ArgumentHelp("The address at which others reach it.", valueName: "host:port"))
  var address: String?
  @Option(help: ArgumentHelp("A slave's machine (default: its own).", valueName: "name"))
  var host: String?
  @Option(help: ArgumentHelp("A slave's rack (default: its own).", valueName: "name"))
  var rack: String?
  @Option(help: ArgumentHelp("A slave's zone (default: its own).", valueName: "name"))
  var zone: String?

  func validate() throws {
    guard (role == nil) == (address == nil) else {
      throw ValidationError("--role and --address must be given together")
    }
    if let address, Address(address) == nil {
      throw ValidationError("--address must be host:port, not '\(address)'")
    }
    let domains = [host, rack, zone].compactMap { $0 }
    guard role == .scs || domains.isEmpty else {
      throw ValidationError("--host, --rack and --zone require --role scs")
    }
    for name in [node] + domains where !Identity.isNodeName(name) {
      throw ValidationError("invalid name '\(name)': \(Identity.nodeNameRule)")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard let role, let address else { return try await activate(node, output) }
    let cluster = try await connection.connect(output)
    if role == .scs {
      let master = try cluster.remote(.master)
      let entry = SlaveEntry(
        node: node, address: address, host: host ?? "", rack: rack ?? "", zone: zone ?? "")
      _ = try await master.call(
        MasterCloudMethods.changeSlave, ChangeSlaveRequest(change: .add(entry)),
        during: "adding \(node)")
      cluster.recordInDevFolder(node, isMember: true, output)
      let slave = try await master.slave(node)
      output.emit(ClusterReport.line(of: slave))
    } else {
      try await VoterReport.change(
        ChangeVotersRequest(newNode: node, address: address, witness: role == .witness),
        during: "adding \(node)", cluster, output)
    }
    output.print("\(node) is a member of the cluster, at \(address)")
    return .success
  }
}

struct NodeRemoveCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove",
    abstract: "Remove a slave, a master or the witness from the running cluster.",
    discussion: """
      A slave must be empty: run 'sfmedir admin node drain --wait' first, or 'sfmedir admin node \
      replace --wait' if it is lost. A master must not lead. The name of a master or witness can \
      never be used again. Stop the node's daemon afterwards.

      EXAMPLE
        sfmedir admin node drain scs-3 --wait && sfmedir admin node remove scs-3
        sfmedir admin node remove mcs-3

      JSON: for a slave one line {"type":"slave"} with node; for a master or the witness the lines \
      about voters of 'sfmedir admin node list'.

      Exit codes: 0; 66 no such node; 69 the cluster still needs it.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The node's name.") var node: String
  @Option(help: "The node's role, if a slave and a voter have this name.") var role: MemberRole?

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let master = try cluster.remote(.master)
    if try await findRole(cluster, master) == .scs {
      _ = try await master.call(
        MasterCloudMethods.changeSlave, ChangeSlaveRequest(change: .remove(node)),
        during: "removing \(node)")
      cluster.recordInDevFolder(node, isMember: false, output)
      output.emit(["type": "slave", "node": .string(node)])
      output.print("an officer should run 'sfmedir admin member revoke \(node)'")
    } else {
      try await VoterReport.change(
        ChangeVotersRequest(oldNode: node), during: "removing \(node)", cluster, output)
    }
    output.print("\(node) was removed; stop its daemon and wipe its state folder")
    return .success
  }

  private func findRole(_ cluster: ClusterConnection, _ master: Remote) async throws
    -> MemberRole
  {
    let voters = try await Leader.find(in: cluster).status.voters
    var roles: [MemberRole] = voters.filter { $0.node == node }.map { $0.witness ? .witness : .mcs }
    if try await master.clusterStatus().slaves.contains(where: { $0.node == node }) {
      roles.append(.scs)
    }
    if let role { roles.removeAll { $0 != role } }
    guard let found = roles.first else {
      throw CommandFailure(
        .notFound, "the cluster has no \(role?.rawValue ?? "slave, master or witness") '\(node)'",
        advice: "'sfmedir status' lists all nodes", code: "NO_SUCH_NODE")
    }
    guard roles.count == 1 else {
      throw CommandFailure(
        .usage, "a slave and a voter have the name '\(node)'", advice: "choose one with --role")
    }
    return found
  }
}
