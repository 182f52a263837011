import Base
import Installation
import Messages
import RPC
import Similarity
import Terminal

/// Produces the texts of the configuration files for a cluster on this machine.
struct DevConfigurationText {
  let plan: DevPlan
  let folder: DevFolder

  /// Returns a planner that names all daemons in the files, because their ports may change while
  /// they are stopped.
  ///
  /// - Parameter index: the position of the owner, user and participant that come first.
  private func planner(preferring index: Int) -> Planner {
    var planner = Planner(cluster: DevPlan.cluster, keyControl: plan.nodes(.keyControl)[0].address)
    planner.isPublic = false
    // The person of a practice cluster keeps all powers, and decides alone.
    planner.policy = ["officers_needed = 1"]
    planner.sealKeyFile = folder.sealKeyFile
    planner.model = plan.modelPath
    // Once the encoder is fetched, the changed configuration makes `dev up` restart the daemon.
    planner.encoder = Runtime.disk.exists(plan.encoderPath) ? plan.encoderPath : nil
    planner.textDetector = TextDetectorSource.setting(for: plan.textDetectorFolder, in: folder.path)
    if plan.pagePort != 0 { planner.page = Address(host: "127.0.0.1", port: plan.pagePort) }
    for (role, nodes) in Dictionary(grouping: plan.nodes, by: \.role) {
      let all = nodes.map { ServiceClient.Endpoint($0.address, node: $0.name) }
      let first = role.servesOneSite ? min(index, all.count - 1) : 0
      planner.named[role] =
        role == .participant ? [all[first]] : Array(all[first...] + all[..<first])
    }
    return planner
  }

  /// Returns the text of a daemon's file `DIR/config/NODE.toml`.
  func daemon(_ node: DevNode) -> String {
    var planned = PlannedNode(
      node.name, node.role, at: node.address, stateDirectory: folder.state(node.name))
    if node.role != .keyControl { planned.joinFile = folder.joinFile(node.name) }
    planned.additions = ["shutdown_grace_seconds = \(Self.graceSeconds)"] + settings(of: node.role)
    let own = (try? Runtime.disk.read(folder.additions(node.role), maximumBytes: 1 << 16))
      .map { String(decoding: $0, as: UTF8.self) }
    let namesSealKey = own?.split(separator: "\n").contains { $0.hasPrefix("seal_key_") } == true
    planned.additions += [namesSealKey ? nil : planned.plainSealKeySetting, own].compactMap { $0 }
    if node.role == .gateway { planned.additions += dicomPeers + hl7Senders }
    var planner = planner(preferring: 0)
    if own?.split(separator: "\n").contains(where: { $0.hasPrefix("text_detector") }) == true {
      planner.textDetector = nil
    }
    if let place = plan.nodes(.participant).firstIndex(of: node) {
      planner.named[.imageOwner] = planner.named[.imageOwner].map {
        Array($0.dropFirst(place).prefix(1))
      }
    }
    return planner.configuration(
      of: planned,
      comment: "\(node.name) of the cluster in \(printable(folder.path)). 'sfmedir dev up' "
        + "overwrites this file.")
  }

  private func settings(of role: Role) -> [String] {
    let reserve = "reserve_free_mib = \(Self.reserveMebibytes)"
    switch role {
    case .keyControl:
      // If the model cannot be read, the daemons report why.
      guard let model = try? HashModel(path: plan.modelPath) else { return [] }
      return ["code_spaces = \(JSONValue([model.codeSpace]).text)"]
    case .slave: return [reserve]
    case .imageOwner: return plan.isSynthetic ? ["synthetic_pictures = true"] : []
    case .master: return sharing
    case .gateway:
      let hl7 = plan.takesHL7 ? ["hl7_listen = \"\(DevPlan.hl7Address)\""] : []
      return [#"purpose = "research""#, reserve] + hl7
    default: return []
    }
  }

  /// The gateway's DICOM peers: a PACS at Orthanc's default port, and any sender on this machine.
  private var dicomPeers: [String] {
    [
      "", "[[pacs]]", #"title = "PACS""#, #"from = ["127.0.0.1"]"#, #"address = "127.0.0.1:4242""#,
    ]
      // By its own title, the PACS may still store after it has been admitted to read.
      + ["*", "PACS"].flatMap {
        ["", "[[senders]]", "title = \"\($0)\"", #"from = ["127.0.0.1"]"#]
      }
  }

  private var hl7Senders: [String] {
    plan.takesHL7 ? ["", "[[hl7_senders]]", #"name = "ris""#, #"from = ["127.0.0.1"]"#] : []
  }

  static let graceSeconds = 5
  private static let fewSlaves = 4
  /// The free space that a daemon leaves on its disk. It is small because all slaves share this
  /// machine's disk, which is also used for other things.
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
    return lines
  }

  /// Returns the text of the command line's configuration: `DIR/cli.toml` for 1, `DIR/cli-2.toml`,
  /// which prefers the second owner and user, for 2, and so on.
  func client(_ number: Int) -> String {
    planner(preferring: number - 1).client(
      stateDirectory: folder.state(DevPlan.operatorNode),
      joinFile: folder.joinFile(DevPlan.operatorNode),
      comment: "Settings of the command line for the cluster in \(printable(folder.path)).")
  }
}
