import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import Similarity
import Terminal

struct DevConfigurationText {
  let plan: DevPlan
  let folder: DevFolder

  private var keyControl: DevNode { plan.nodes(.keyControl)[0] }
  private var masters: [String] {
    plan.nodes(.master).flatMap { table("masters", $0) }
  }
  private var voters: [String] {
    plan.nodes(.master).count == 1
      ? [] : masters + plan.nodes(.witness).flatMap { table("witness", $0) }
  }

  private func table(_ name: String, _ node: DevNode) -> [String] {
    [
      "", "[[\(name)]]", "node = \(quoted(node.name))",
      "address = \(quoted("\(node.address)"))",
    ]
  }

  /// `DIR/config/NODE.toml`
  func daemon(_ node: DevNode) -> String {
    var lines = [
      "# \(node.name) of the cluster in \(printable(folder.path)). 'sfmedir dev up' "
        + "overwrites this file.",
      "cluster = \(quoted(DevPlan.cluster))",
      "node = \(quoted(node.name))",
      "listen = \(quoted("\(node.address)"))",
      "state_directory = \(quoted(folder.state(node.name)))",
      "shutdown_grace_seconds = \(Self.graceSeconds)",
    ]
    if node.role != .keyControl {
      lines.append("key_control = \(quoted("\(keyControl.address)"))")
      lines.append("join_file = \(quoted(folder.joinFile(node.name)))")
    }
    lines += node.role.profile.settings.flatMap { text($0, of: node) }
    if let own = try? Runtime.disk.read(folder.additions(node.role), maximumBytes: 1 << 16) {
      // A key after a table would belong to that table.
      let firstTable = lines.firstIndex { $0.hasPrefix("[") } ?? lines.endIndex
      lines.insert(String(decoding: own, as: UTF8.self), at: firstTable)
    }
    return lines.joined(separator: "\n") + "\n"
  }

  private func text(_ setting: RoleProfile.Setting, of node: DevNode) -> [String] {
    switch setting {
    case .sealKey: return ["seal_key_file = \(quoted(folder.sealKeyFile))"]
    case .codeSpaces:
      // If the model cannot be read, the daemons report why.
      guard let model = try? HashModel(path: plan.modelPath) else { return [] }
      return ["code_spaces = [\(quoted(model.codeSpace))]"]
    case .officers: return ["officers_needed = 1"]
    case .model:
      // Once the file is fetched, the new line restarts the daemon.
      let encoder =
        Runtime.disk.exists(plan.encoderPath) ? ["encoder = \(quoted(plan.encoderPath))"] : []
      return ["model = \(quoted(plan.modelPath))"] + encoder
    case .diskReserve: return ["reserve_free_mib = \(Self.reserveMebibytes)"]
    case .sharing: return sharing
    case .voters: return voters
    case .masters: return masters
    case .siteDaemons: return siteDaemons(preferring: 0)
    case .owner:
      return named("image_owner", .imageOwner, at: plan.nodes(node.role).firstIndex(of: node) ?? 0)
    case .dicom: return dicom
    case .http:
      return [
        "http_listen = \"127.0.0.1:\(plan.pagePort)\"", "url = \(quoted(plan.pageURL ?? ""))",
      ]
    case .pageURL: return plan.pageURL.map { ["page_url = \(quoted($0))"] } ?? []
    }
  }

  /// All owners and users, beginning with those at this index, or else with the last ones.
  private func siteDaemons(preferring index: Int) -> [String] {
    [("image_owner", Role.imageOwner), ("image_user", .imageUser)].flatMap { key, role in
      let all = plan.nodes(role).map { ServiceClient.Endpoint($0.address, node: $0.name) }
      let first = min(index, all.count - 1)
      return ClientConfiguration.lines(key, Array(all[first...] + all[..<first]))
    }
  }

  /// Address and name of one daemon of the role, if there is one at this index.
  private func named(_ key: String, _ role: Role, at index: Int = 0) -> [String] {
    plan.nodes(role).dropFirst(index).prefix(1).flatMap {
      ["\(key) = \(quoted("\($0.address)"))", "\(key)_node = \(quoted($0.name))"]
    }
  }

  /// The PACS has Orthanc's default port. Any program on this machine may send.
  private var dicom: [String] {
    [
      "dicom_listen = \(quoted(DevPlan.dicomAddress))", #"purpose = "research""#,
      "reserve_free_mib = \(Self.reserveMebibytes)",
      "", "[[pacs]]", #"title = "PACS""#, #"from = ["127.0.0.1"]"#, #"address = "127.0.0.1:4242""#,
      "", "[[senders]]", #"title = "*""#, #"from = ["127.0.0.1"]"#,
    ]
  }

  static let graceSeconds = 5
  private static let fewSlaves = 4
  /// All slaves share this machine's disk, which is also used for other things.
  private static let reserveMebibytes = 64

  private var sharing: [String] {
    let slaves = plan.nodes(.slave)
    var lines: [String] = []
    if plan.sharing.threshold > 0 {
      lines.append("fixed_threshold = \(plan.sharing.threshold)")
      lines.append("fixed_shadows = \(plan.sharing.shadows)")
    }
    if let spare = plan.repair.spareSlaves {
      lines.append("spare_slaves = \(spare)")
    } else if slaves.count <= Self.fewSlaves || plan.sharing.shadows == slaves.count {
      // With few slaves, a spare one would make uploads fail as soon as one slave is down.
      lines.append("spare_slaves = 0")
    }
    if let tolerance = plan.repair.tolerance { lines.append("minimum_tolerance = \(tolerance)") }
    if let seconds = plan.repair.repairAfterSeconds {
      lines.append("repair_after_seconds = \(seconds)")
    }
    if plan.repair.isOff == true { lines.append("repair = false") }
    return lines + slaves.flatMap { table("slaves", $0) }
  }

  /// `DIR/cli.toml` for 1, `DIR/cli-2.toml` which prefers the second owner and user, and so on.
  func client(_ number: Int) -> String {
    let owners = plan.nodes(.imageOwner)
    let lines =
      [
        "# Settings of the command line for the cluster in \(printable(folder.path)).",
        "cluster = \(quoted(DevPlan.cluster))",
        "state_directory = \(quoted(folder.state(DevPlan.operatorNode)))",
        "join_file = \(quoted(folder.joinFile(DevPlan.operatorNode)))",
        "key_control = \(quoted("\(keyControl.address)"))",
      ] + siteDaemons(preferring: number - 1) + named("gateway", .gateway) + named("web", .web)
    let participant = named("participant", .participant, at: min(number, owners.count) - 1)
    return (lines + participant + masters).joined(separator: "\n") + "\n"
  }

  /// A basic string in TOML, which has all escapes of JSON.
  private func quoted(_ text: String) -> String { JSONValue.string(text).text }
}
