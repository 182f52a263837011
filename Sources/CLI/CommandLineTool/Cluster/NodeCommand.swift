import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct NodeCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node",
    abstract: "Manage slaves, masters and the witness.",
    discussion: """
      'drain' copies a slave's shadows to other slaves while it keeps serving. 'replace' declares \
      a slave lost and rebuilds its shadows from the others at once. Both decisions are stored in \
      the masters' log and survive restarts.

      Officers must agree before a master or the witness is removed, and before a slave is taken \
      out of service while another one is drained or lost and not removed yet. The command then \
      opens a decision and exits with 75.

      EXAMPLE
        sfmedir admin node list
        sfmedir admin node add scs-11 --role scs --address 10.0.0.11:7431
        sfmedir admin node drain scs-3 --wait
        sfmedir admin node replace scs-4 --with scs-11
        sfmedir admin node transfer mcs-2
      """,
    subcommands: [
      NodeListCommand.self, NodeAddCommand.self, NodeRemoveCommand.self, NodeDrainCommand.self,
      NodeReplaceCommand.self,
      NodeScrubCommand.self,
      NodeTransferCommand.self,
    ],
    defaultSubcommand: NodeListCommand.self)
}

struct NodeListCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "list",
    abstract: "List the slaves, the masters and the witness, as the leader sees them.",
    discussion: """
      EXAMPLE
        sfmedir admin node list

      JSON: a line {"type":"slave"} for each slave with the keys of 'sfmedir status'; a line \
      {"type":"voter"} for each master and the witness with node, role, address, leads, leaving, \
      durable_index, behind, silent_milliseconds; then one {"type":"consensus"} with leader, term, \
      commit_index, applied_index, log_bytes, alarm.

      Exit codes: 0; 69 no master leads.
      """)

  @OptionGroup var connection: ConnectionOptions

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    let leader = try await Leader.find(in: cluster)
    // The voters are shown even if the call for the slaves fails, because they may be the cause.
    defer { VoterReport.show(leader.status, to: output) }
    let state = try await cluster.remote(.master).clusterStatus()
    var table = Table([
      .init("slave"), .init("zone"), .init("rack"), .init("host"), .init("condition"),
      .init("shadows", .right), .init("stored", .right), .init("free", .right),
      .init("bad", .right), .init("last full scrub"),
    ])
    for slave in state.slaves {
      output.emit(ClusterReport.line(of: slave))
      table.add([
        slave.node, SlaveText.domain(slave.zone, unless: slave.rack),
        SlaveText.domain(slave.rack, unless: slave.host),
        SlaveText.domain(slave.host, unless: slave.node), SlaveText.condition(of: slave),
        "\(slave.shadows)", Units.bytes(slave.storedBytes), Units.bytes(slave.freeBytes),
        "\(slave.badShadows)", Units.time(milliseconds: slave.lastFullScrubMilliseconds),
      ])
    }
    output.print(table)
    output.print("")
    return .success
  }
}

struct NodeDrainCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "drain",
    abstract: "Move all shadows off a slave while it keeps serving.",
    discussion: """
      The slave gets no new shadows. When it is empty, you may remove it and stop it. \
      'sfmedir admin node add SLAVE' cancels the drain.

      EXAMPLE
        sfmedir admin node drain scs-3 --wait

      JSON: one line {"type":"slave"} as in 'sfmedir status'.

      Exit codes: 0; 66 no such slave; 75 with --wait: no other slave can take the remaining \
      shadows, or nothing has moved for ten minutes.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var options: DrainOptions

  @Argument(help: "The slave's node name.") var slave: String

  func execute(_ output: Output) async throws -> ExitStatus {
    try await options.apply(slave, .draining, connection, output)
  }
}

struct NodeReplaceCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "replace",
    abstract: "Declare a slave lost, or replace a lost master or witness.",
    discussion: """
      All shadows of a lost slave are rebuilt on other slaves at once, even if it still replies. \
      Add its replacement first, with 'sfmedir admin node add'.

      With --address, the lost node is a master or the witness. The new node needs a different \
      name and a log that was created with 'sfmedir-mcs --initialize --join', and it must be \
      running. It gets its state from the leader, and votes after both the old and the new \
      majority have agreed.

      EXAMPLE
        sfmedir admin node replace scs-4 --with scs-11 --wait
        sfmedir admin node replace mcs-1 --with mcs-3 --address 10.0.0.7:7070

      JSON: for a slave one line {"type":"slave"} as in 'sfmedir status'; for a master or the \
      witness the voters' lines of 'sfmedir admin node list'.

      Exit codes: 0; 66 no such node; 75 with --wait: the remaining shadows cannot be rebuilt.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var options: DrainOptions

  @Option(
    help: ArgumentHelp(
      "Address of the new master or witness, host:port.", valueName: "address"))
  var address: String?

  @Argument(help: "The lost node.") var node: String

  func validate() throws {
    guard let address else { return }
    guard Address(address) != nil else {
      throw ValidationError("--address must be host:port, not '\(address)'")
    }
    guard options.replacement != nil, !options.wait else {
      throw ValidationError("--address requires --with and excludes --wait")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    guard let address, let new = options.replacement else {
      return try await options.apply(node, .lost, connection, output)
    }
    let cluster = try await connection.connect(output)
    try await VoterReport.change(
      ChangeVotersRequest(oldNode: node, newNode: new, address: address),
      during: "replacing \(node) with \(new)", cluster, output)
    output.print("\(new) has replaced \(node)")
    return .success
  }
}

extension NodeAddCommand {
  /// Puts a slave back into service: one that was drained, lost or distrusted, or has a new disk.
  func activate(_ slave: String, _ output: Output) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let decision = SetSlaveConditionRequest(slave: slave, condition: .active)
    _ = try await master.call(
      MasterCloudMethods.changeSlave,
      ChangeSlaveRequest(change: .setCondition(decision)), during: "activating \(slave)")
    let state = try await master.slave(slave)
    output.emit(ClusterReport.line(of: state))
    output.print("\(slave) is active")
    return .success
  }
}

struct NodeScrubCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "scrub",
    abstract: "Start a full scrub: a slave reads and checks all its shadows.",
    discussion: """
      The scrub runs at the configured rate. The master rebuilds damaged shadows; 'sfmedir status' \
      shows both.

      EXAMPLE
        sfmedir admin node scrub scs-3

      JSON: one line {"type":"slave"} with node.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Argument(help: "The slave's node name.") var slave: String

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    guard let address = Address(try await cluster.remote(.master).slave(slave).address) else {
      throw CommandFailure(.unavailable, "\(slave) has no valid address")
    }
    _ = try await cluster.remote(
      .slave, at: cluster.channel(to: address, role: .slave, node: slave)
    )
    .call(
      SlaveCloudMethods.startScrub, StartScrubRequest(), during: "starting the scrub of \(slave)")
    output.emit(["type": "slave", "node": .string(slave)])
    output.print("\(slave): scrub started; see 'sfmedir admin node list'")
    return .success
  }
}

/// Options for the commands that move all shadows off a slave.
struct DrainOptions: ParsableArguments, Sendable {
  @Option(
    name: .customLong("with"),
    help: ArgumentHelp("The slave that should get its shadows if possible.", valueName: "slave"))
  var replacement: String?

  @Flag(help: "Wait until the slave is empty, and show progress.") var wait = false

  func apply(
    _ slave: String, _ condition: SlaveCondition, _ connection: ConnectionOptions,
    _ output: Output
  ) async throws -> ExitStatus {
    let master = try await connection.remote(.master, output)
    let decision = SetSlaveConditionRequest(
      slave: slave, condition: condition, replacement: replacement ?? "")
    try await TrustCalls(master.cluster, output).takeOutOfService(
      slave, by: MasterCloudMethods.changeSlave,
      ChangeSlaveRequest(change: .setCondition(decision)),
      during: "changing the condition of \(slave)")
    var state = try await master.slave(slave)
    if wait {
      state = try await waitUntilEmpty(slave, condition, master, output)
      output.emit(ClusterReport.line(of: state))
      output.print("\(slave) is empty")
      return .success
    }
    output.emit(ClusterReport.line(of: state))
    let left = Units.count(state.placedShadows, "shadow")
    output.print(
      "\(slave) is \(SlaveText.name(of: condition)), \(left) left; see 'sfmedir status'")
    return .success
  }

  /// The number of repair passes without progress after which the command stops waiting.
  private static let maximumIdlePasses: UInt64 = 3

  /// Waits until no object has a shadow on the slave, and until a reachable slave has deleted its
  /// data.
  private func waitUntilEmpty(
    _ slave: String, _ condition: SlaveCondition, _ master: Remote, _ output: Output
  ) async throws -> SlaveHealth {
    var least = UInt64.max
    var passesAtLeast: UInt64 = 0
    var latest = SlaveHealth()
    let advice = "the leader keeps trying; 'sfmedir status --workers' shows what it waits for"
    try await TrustCalls(master.cluster, output).wait(advice: advice) {
      let status = try await master.clusterStatus()
      guard let state = status.slaves.first(where: { $0.node == slave }),
        state.condition == condition
      else {
        throw CommandFailure(
          .temporary, "the condition of \(slave) was changed by someone else",
          advice: "'sfmedir admin node list' shows the current condition")
      }
      let garbage = state.reachable && condition == .draining ? state.garbageShadows : 0
      latest = state
      if state.placedShadows == 0, garbage == 0 { return nil }
      let repair = status.repair ?? RepairStatus()
      guard !repair.off else {
        throw CommandFailure(
          .temporary, "repair is disabled, so the shadows stay on \(slave)",
          advice: "enable it with 'repair = true' in the masters' configuration")
      }
      let left = state.placedShadows.addingClamped(garbage)
      if left < least {
        least = left
        passesAtLeast = repair.passes
      }
      if state.placedShadows > 0,
        repair.passes >= passesAtLeast.addingClamped(Self.maximumIdlePasses)
      {
        throw CommandFailure(
          .temporary,
          "\(Units.count(state.placedShadows, "shadow")) of \(slave) cannot be moved"
            + (repair.lastProblem.isEmpty ? "" : ": \(repair.lastProblem)"),
          advice:
            "'sfmedir admin why' lists the files; 'sfmedir admin why ID' shows what "
            + "one waits for"
        )
      }
      return "\(Units.count(left, "shadow")) left; \(repair.text)"
    }
    return latest
  }
}
