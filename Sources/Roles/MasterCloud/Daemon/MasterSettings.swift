import Base
import DaemonSupport
import Keys
import MasterState
import RPC
import Raft
import Shadows

/// The configuration file of a master or of the witness.
package struct MasterSettings: Sendable {
  package var common: CommonConfiguration
  package var master: MasterConfiguration
  var isWitness: Bool
  private let path: String
  /// The source of the key that seals the local copy of this master's keys. With that copy the
  /// master starts while the KCE is unreachable.
  var sealKey: SealKeySource?

  package init(path: String, isWitness: Bool) throws(ConfigurationError) {
    self.isWitness = isWitness
    self.path = path
    let file = try ConfigurationFile(path: path)
    common = try CommonConfiguration(file)
    sealKey = try file.optionalSealKey()
    master = MasterConfiguration(slaves: try Self.slaves(file))
    master.voters = try Self.voters(file, node: common.node, isWitness: isWitness)
    master.consensus = try Self.consensus(file)
    master.placement = try Self.placement(file)
    master.repair = try Self.repair(file)
    master.undoDays = try file.integer("undo_days", default: master.undoDays, in: 0...365)
    try file.finish()
  }

  private static func slaves(
    _ file: ConfigurationFile
  ) throws(ConfigurationError) -> [SlaveAddress] {
    var slaves: [SlaveAddress] = []
    for table in try file.tables("slaves") {
      let slave = SlaveAddress(
        node: try table.nodeName("node"), address: try table.address("address"),
        location: try location(table))
      guard !slaves.contains(where: { $0.node == slave.node }) else {
        throw file.invalid("slaves", "node '\(slave.node)' is listed twice")
      }
      slaves.append(slave)
    }
    return slaves
  }

  private static func location(
    _ table: ConfigurationTable
  ) throws(ConfigurationError) -> SlaveLocation {
    let node = try table.nodeName("node")
    let host = try table.optionalName("host")
    return SlaveLocation(
      host: host ?? node, rack: try table.optionalName("rack"),
      zone: try table.optionalName("zone"))
  }

  /// The masters and the witness that the file lists.
  private static func voters(
    _ file: ConfigurationFile, node: String, isWitness: Bool
  ) throws(ConfigurationError) -> [Voter] {
    var voters: [Voter] = []
    for (key, role) in [("masters", Voter.Role.data), ("witness", .witness)] {
      for table in try file.tables(key) {
        let id = NodeID(try table.nodeName("node"))
        guard !voters.contains(where: { $0.id == id }) else {
          throw file.invalid(key, "node '\(id)' is listed twice")
        }
        voters.append(
          Voter(id: id, role: role, address: "\(try table.address("address"))"))
      }
    }
    switch (voters.first { $0.id.name == node }?.role, isWitness) {
    case (nil, _), (.data, false), (.witness, true): return voters
    case (.witness, false):
      throw file.invalid("witness", "this node is the witness: start it with --witness")
    case (.data, true):
      throw file.invalid("masters", "this node is a master: start it without --witness")
    }
  }

  /// Checks the file's voters before a log begins with them. Afterwards the log says who votes.
  func checkFirstVoters(advice: String) throws(ConfigurationError) {
    guard master.voters.contains(where: { $0.id.name == common.node }) else {
      throw .invalid(
        path: path, key: isWitness ? "witness" : "masters", line: nil,
        reason: "does not list this node, '\(common.node)'; \(advice)")
    }
    let witnesses = master.voters.count { $0.role == .witness }
    let masters = master.voters.count - witnesses
    guard witnesses <= 1, masters >= 1, (masters + witnesses) % 2 == 1 else {
      throw .invalid(
        path: path, key: "masters", line: nil,
        reason: "\(masters) masters and \(witnesses) witnesses cannot vote;"
          + " use two masters and a witness, or an odd number of masters")
    }
  }

  private static func consensus(
    _ file: ConfigurationFile
  ) throws(ConfigurationError) -> RaftConfiguration {
    var consensus = RaftConfiguration()
    consensus.maximumAppendBytes = 256 << 10
    consensus.seed = UInt64.random(in: .min ... .max, using: &Runtime.random)
    let election = try file.integer("election_milliseconds", default: 200, in: 50...60_000)
    consensus.electionTicks = UInt64(election)
    consensus.electionSpreadTicks = UInt64(election / 2)
    consensus.heartbeatTicks = UInt64(election / 5)
    consensus.restsWhenIdle = true
    consensus.readsUseLease = try file.boolean("lease_reads", default: true)
    consensus.maximumWitnessLogBytes =
      UInt64(try file.integer("witness_log_mib", default: 256, in: 1...65_536)) << 20
    return consensus
  }

  private static func placement(
    _ file: ConfigurationFile
  ) throws(ConfigurationError) -> PlacementPolicy {
    var policy = PlacementPolicy()
    if file.has("minimum_tolerance") {
      policy.minimumTolerance = try file.integer("minimum_tolerance", default: 1, in: 1...250)
    }
    policy.maximumExpansionPercent = try file.integer(
      "maximum_expansion_percent", default: policy.maximumExpansionPercent, in: 100...25_500)
    policy.spareSlaves = try file.integer("spare_slaves", default: 1, in: 0...250)
    if !file.has("spare_slaves") { policy.fewestSlavesForSpares = 5 }
    policy.surviveLossOf = try file.choice("survive_loss_of", default: policy.surviveLossOf)
    policy.fixedSharing = try fixedSharing(file)
    return policy
  }

  private static func fixedSharing(
    _ file: ConfigurationFile
  ) throws(ConfigurationError) -> Sharing? {
    let threshold = try file.integer(
      "fixed_threshold", default: 0, in: 0...BaiScheme.maximumThreshold)
    let shadows = try file.integer("fixed_shadows", default: 0, in: 0...255)
    if threshold == 0 && shadows == 0 { return nil }
    guard threshold >= 2, shadows > threshold else {
      throw file.invalid(
        "fixed_shadows",
        "(r, s) = (\(threshold), \(shadows)) is invalid: 2 <= r < s is required"
      )
    }
    return Sharing(threshold: threshold, shadowCount: shadows)
  }

  private static func repair(
    _ file: ConfigurationFile
  ) throws(ConfigurationError) -> RepairConfiguration {
    var repair = RepairConfiguration()
    repair.isOn = try file.boolean("repair", default: true)
    repair.repairAfter = .seconds(
      try file.integer("repair_after_seconds", default: 600, in: 1...30 * 86400))
    repair.bytesPerSecond =
      try file.integer("repair_mib_per_second", default: 64, in: 0...4096) << 20
    return repair
  }

  /// Creates the replicated log of a new master or witness in its state directory. Throws if the
  /// node has a log or a state already.
  ///
  /// - Parameter joins: True if the node joins an existing cluster; false if it founds one with the
  ///   voters in its configuration file.
  package func initialize(joins: Bool) async throws {
    guard !master.voters.isEmpty else {
      throw ConfigurationError.invalid(
        path: path, key: "masters", line: nil,
        reason: joins || isWitness
          ? "is missing: add [[masters]] with node and address"
          : "is missing: a master that is alone creates its log itself, without --initialize")
    }
    if !joins {
      try checkFirstVoters(advice: "a node of an existing cluster needs --initialize --join")
    }
    _ = try Runtime.disk.createDirectory(common.stateDirectory)
    // A state without a log means that the disk with the log was lost. The node's votes are lost
    // with it, so it must not vote again under this name.
    if (try? Runtime.disk.open("\(common.stateDirectory)/state.sqlite", mode: .readOnly)) != nil {
      throw ConfigurationError.invalid(
        path: common.stateDirectory, key: "state_directory", line: nil,
        reason:
          "already has a master's state: a node is initialized once; if its log is lost, replace it"
      )
    }
    try await ConsensusFolder.create(
      in: common.stateDirectory, cluster: common.cluster, node: common.node,
      voters: joins ? [] : master.voters)
  }
}
