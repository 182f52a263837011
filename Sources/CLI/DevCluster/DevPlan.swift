import Base
import Enrollment
import Messages
import RPC

/// A daemon of a development cluster: its name, its role and its port on 127.0.0.1.
package struct DevNode: Sendable, Equatable {
  package let name: String
  package let role: Role
  let port: UInt16

  package var address: Address { Address(host: "127.0.0.1", port: port) }
  var executableName: String { role.profile.program }
  package var arguments: [String] { role.profile.arguments }
}

/// The number of shadows of each object, and the number needed to restore it.
package struct DevSharing: Sendable, Equatable {
  /// The number of shadows that restore an object (r). If this and `shadows` are 0, both are random
  /// for each object.
  package var threshold = 0
  package var shadows = 0

  package init() {}

  package var description: String {
    threshold == 0 ? "random per object" : "r = \(threshold), s = \(shadows)"
  }
}

/// The masters' settings for fault tolerance and the repair of shadows in a development cluster. A
/// property that is nil keeps the master's default.
package struct DevRepair: Sendable, Equatable {
  package var repairAfterSeconds: Int?
  package var spareSlaves: Int?
  /// The number of lost slaves that every object must survive: the smallest allowed s - r.
  package var tolerance: Int?
  package var isOff: Bool?

  package init() {}

  /// Overwrites the values that `settings` sets, and keeps the others.
  mutating func merge(_ settings: DevRepair) {
    repairAfterSeconds = settings.repairAfterSeconds ?? repairAfterSeconds
    spareSlaves = settings.spareSlaves ?? spareSlaves
    tolerance = settings.tolerance ?? tolerance
    isOff = settings.isOff ?? isOff
  }
}

/// The daemons and settings of a cluster on one machine, as stored in `DIR/cluster.json`.
package struct DevPlan: Sendable, Equatable {
  package static let cluster = "dev"
  /// The name of the cluster's only person, who has all roles but researcher.
  static let operatorNode = "operator-1"
  package static let dicomAddress = "127.0.0.1:11112"
  package static let hl7Address = "127.0.0.1:2575"
  package static let format: Int64 = 1

  package var nodes: [DevNode]
  package var sharing = DevSharing()
  package var repair = DevRepair()
  var modelPath: String
  /// The path of the encoder file, or an empty string if the cluster has no encoder.
  package var encoderPath = ""
  /// The folder of the text detector, an empty string for none, or nil if nobody has chosen.
  package var textDetectorFolder: String?
  /// Whether the owners mark new files as synthetic, so that their pixels are not checked.
  package var isSynthetic = false
  /// Whether the gateway takes HL7 messages from this machine.
  package var takesHL7 = false
  /// The port of the web server for browsers; 0 without one.
  var pagePort: UInt16 = 0
  /// Whether the key control entity has created its keys.
  var isInitialised = false

  /// Returns the names and roles of a new cluster's daemons in start order; each depends on the
  /// earlier ones.
  package static func names(
    slaves: Int, owners: Int, users: Int, masters: Int = defaultMasters
  ) -> [(name: String, role: Role)] {
    let counts: [Role: Int] = [
      .slave: slaves, .master: masters, .imageOwner: owners, .imageUser: users,
      // Two masters need a third voter for a quorum.
      .witness: masters == 2 ? 1 : 0,
      // Added on request.
      .gateway: 0, .web: 0, .coordinator: 0, .participant: 0,
    ]
    return Role.startOrder.joined().flatMap { role in
      (0..<counts[role, default: 1]).map { ("\(role)-\($0 + 1)", role) }
    }
  }

  /// The default number of masters. Two masters and a witness tolerate the loss of any one of them.
  static let defaultMasters = 2

  /// The smallest allowed number of slaves: two restore an object, and one more may fail.
  package static let fewestSlaves = 3

  /// The URL of the cluster's web page, or nil if it has no web server.
  package var pageURL: String? { pagePort == 0 ? nil : "http://127.0.0.1:\(pagePort)" }

  package func nodes(_ role: Role) -> [DevNode] { nodes.filter { $0.role == role } }

  package func node(_ name: String) -> DevNode? { nodes.first { $0.name == name } }

  /// The nodes in groups, in the order in which they stop. Owners and users stop before the slaves,
  /// so that no uploads run then.
  var stopOrder: [[DevNode]] {
    Role.startOrder.reversed().map { roles in nodes.filter { roles.contains($0.role) } }
  }

  package var json: JSONObject {
    [
      "format": .integer(Self.format), "cluster": .string(Self.cluster),
      "model": .string(modelPath), "encoder": .string(encoderPath),
      "text_detector": textDetectorFolder.map { .string($0) } ?? .null,
      "synthetic": .bool(isSynthetic), "hl7": .bool(takesHL7),
      "page_port": JSONValue(pagePort), "threshold": JSONValue(sharing.threshold),
      "shadows": JSONValue(sharing.shadows), "initialised": .bool(isInitialised),
      "repair_after_seconds": repair.repairAfterSeconds.map { JSONValue($0) } ?? .null,
      "spare_slaves": repair.spareSlaves.map { JSONValue($0) } ?? .null,
      "tolerance": repair.tolerance.map { JSONValue($0) } ?? .null,
      "repair_off": repair.isOff.map { JSONValue($0) } ?? .null,
      "nodes": .array(
        nodes.map { node in
          .object([
            "node": .string(node.name), "role": .string(node.role.rawValue),
            "port": JSONValue(node.port), "program": .string(node.executableName),
            "arguments": JSONValue(node.arguments),
          ])
        }),
    ]
  }

  init(nodes: [DevNode], modelPath: String) {
    self.nodes = nodes
    self.modelPath = modelPath
  }

  /// Reads a plan from JSON, or returns nil if the object is not a valid plan.
  init?(_ object: JSONObject) {
    guard object.integer("format") == Self.format, let model = object.string("model"),
      let threshold = object.integer("threshold"), let shadows = object.integer("shadows"),
      let initialised = object.bool("initialised"), let list = object.objects("nodes")
    else { return nil }
    var nodes: [DevNode] = []
    for entry in list {
      guard let name = entry.string("node"), Identity.isName(name),
        let role = entry.string("role").flatMap(Role.init(rawValue:)),
        let port = entry.integer("port").flatMap(UInt16.init(exactly:)), port > 0
      else { return nil }
      nodes.append(DevNode(name: name, role: role, port: port))
    }
    self.init(nodes: nodes, modelPath: model)
    encoderPath = object.string("encoder") ?? ""
    textDetectorFolder = object.string("text_detector")
    isSynthetic = object.bool("synthetic") ?? false
    takesHL7 = object.bool("hl7") ?? false
    pagePort = object.integer("page_port").flatMap(UInt16.init(exactly:)) ?? 0
    sharing.threshold = Int(threshold)
    sharing.shadows = Int(shadows)
    isInitialised = initialised
    repair.repairAfterSeconds = object.integer("repair_after_seconds").map(Int.init(clamping:))
    repair.spareSlaves = object.integer("spare_slaves").map(Int.init(clamping:))
    repair.tolerance = object.integer("tolerance").map(Int.init(clamping:))
    repair.isOff = object.bool("repair_off")
  }
}
