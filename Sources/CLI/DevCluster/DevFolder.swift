import Base
import Glibc
import Messages
import Terminal

/// The folder of a development cluster, and the paths of the files in it.
package struct DevFolder: Sendable, Equatable {
  /// The absolute path of the development cluster's folder.
  package let path: String

  package init(_ path: String) { self.path = path.absolutePath }

  var planFile: String { "\(path)/cluster.json" }
  var recoverySheet: String { "\(path)/secrets/recovery-sheet.txt" }
  var sealKeyFile: String { "\(path)/secrets/kce-1.seal" }
  package func configuration(_ node: String) -> String { "\(path)/config/\(node).toml" }
  /// Returns the path of the file with settings that a person adds to all nodes of a role.
  func additions(_ role: Role) -> String { "\(path)/config/\(role).add.toml" }
  package func state(_ node: String) -> String { "\(path)/state/\(node)" }
  func joinFile(_ node: String) -> String { "\(path)/join/\(node).join" }
  /// Returns the path of the certificate that a member stores when it has joined.
  func certificate(_ node: String) -> String { "\(state(node))/identity/certificate.pem" }
  package func log(_ node: String) -> String { "\(path)/logs/\(node).log" }
  func processFile(_ node: String) -> String { "\(path)/run/\(node).json" }
  /// Returns the path of an empty file that exists while the node is removed from the cluster.
  private func removalMark(_ node: String) -> String { "\(path)/run/\(node).removed" }
  /// Returns the path of a copy of the node's configuration as `dev up` last wrote it.
  private func writtenCopy(_ node: String) -> String { "\(path)/run/\(node).written" }
  /// Returns the path of a configuration file for `sfmedir`: `cli.toml` for number 1, otherwise
  /// `cli-NUMBER.toml`. A development cluster numbers its owner and user daemons from 1, and
  /// commands that use this file try the daemons with this number first.
  package func client(_ number: Int) -> String {
    number == 1 ? "\(path)/cli.toml" : "\(path)/cli-\(number).toml"
  }

  static let subfolders: [(name: String, mode: mode_t)] = [
    ("config", 0o755), ("logs", 0o755), ("run", 0o755), ("state", 0o700), ("join", 0o700),
    ("secrets", 0o700),
  ]

  func create() throws(DiskError) {
    try Runtime.disk.createDirectories(path, mode: 0o755)
    for (name, mode) in Self.subfolders {
      try Runtime.disk.createDirectories("\(path)/\(name)", mode: mode)
    }
  }

  /// Reads the cluster's plan from `cluster.json`, or returns nil if the folder has no cluster.
  package func loadPlan() throws -> DevPlan? {
    guard Runtime.disk.exists(planFile) else { return nil }
    let bytes = try Runtime.disk.read(planFile, maximumBytes: 1 << 20)
    guard let value = try? JSONValue(parsing: String(decoding: bytes, as: UTF8.self)),
      case .object(let object) = value, let plan = DevPlan(object)
    else {
      throw CommandFailure(
        .badInput, "\(planFile) is damaged or has another version",
        advice: "remove the folder \(path) and create a new cluster")
    }
    return plan
  }

  func save(_ plan: DevPlan) throws(DiskError) {
    try Runtime.disk.write(Array((plan.json.line + "\n").utf8), to: planFile)
  }

  /// Returns the nodes of the plan that no operator has removed from the cluster.
  ///
  /// Removed nodes stay in the plan, so that `dev down` stops them and no new node gets their name.
  package func members(of plan: DevPlan) -> [DevNode] {
    plan.nodes.filter { !Runtime.disk.exists(removalMark($0.name)) }
  }

  /// Records that an operator has added the named node to the development cluster (`isMember` is
  /// true), or has removed it. Does nothing unless this folder's `cluster.json` lists that node.
  package func record(_ node: String, isMember: Bool) throws {
    guard try loadPlan()?.node(node) != nil else { return }
    if isMember {
      try Runtime.disk.removeTree(removalMark(node))
    } else {
      try Runtime.disk.write([UInt8](), to: removalMark(node))
    }
  }

  /// Whether the file that the node read at its start differs from the plan.
  func isOutdated(_ node: DevNode, _ plan: DevPlan) -> Bool {
    let text = DevConfigurationText(plan: plan, folder: self).daemon(node)
    return (try? Runtime.disk.read(configuration(node.name), maximumBytes: 1 << 20))
      != Array(text.utf8)
  }

  func writeConfigurations(_ plan: DevPlan) throws(DiskError) {
    let text = DevConfigurationText(plan: plan, folder: self)
    for node in plan.nodes { try write(Array(text.daemon(node).utf8), for: node) }
    for number in 1...max(plan.nodes(.imageOwner).count, plan.nodes(.imageUser).count) {
      try Runtime.disk.write(Array(text.client(number).utf8), to: client(number))
    }
  }

  /// Rewrites a node's configuration file with the settings that follow from `plan`, unless
  /// somebody has edited the file by hand.
  ///
  /// - Returns: false if the file needs new settings but was left alone because it was edited.
  package func refreshConfiguration(of node: DevNode, _ plan: DevPlan) throws(DiskError) -> Bool {
    let planned = Array(DevConfigurationText(plan: plan, folder: self).daemon(node).utf8)
    let written = try? Runtime.disk.read(writtenCopy(node.name), maximumBytes: 1 << 20)
    let present = try? Runtime.disk.read(configuration(node.name), maximumBytes: 1 << 20)
    if planned == written || planned == present { return true }
    guard present == written else { return false }
    try write(planned, for: node)
    return true
  }

  private func write(_ text: [UInt8], for node: DevNode) throws(DiskError) {
    try Runtime.disk.write(text, to: configuration(node.name))
    try Runtime.disk.write(text, to: writtenCopy(node.name))
  }

  /// Removes the files that `sfmedir dev` created, and the cluster's folder if it is then empty.
  package func wipe() throws(DiskError) {
    let names = try Runtime.disk.names(in: path)
    for (name, _) in Self.subfolders { try Runtime.disk.removeTree("\(path)/\(name)") }
    for name in names where name == "lock" || name == "cli.toml" || Self.isClientFile(name) {
      try Runtime.disk.removeTree("\(path)/\(name)")
    }
    // Remove this file last, so that an interrupted wipe can be repeated.
    try Runtime.disk.removeTree(planFile)
    do { try Runtime.disk.removeDirectory(path) } catch {
      guard error.code == ENOTEMPTY || error.code == EEXIST else { throw error }
    }
  }

  static func isClientFile(_ name: String) -> Bool {
    guard name.hasPrefix("cli-"), name.hasSuffix(".toml") else { return false }
    return Int(name.dropFirst(4).dropLast(5)) != nil
  }

  package func lastLogLines(_ node: String, count: Int) -> [String] {
    var bytes = [UInt8](repeating: 0, count: 64 << 10)
    guard let file = try? Runtime.disk.open(log(node), mode: .readOnly),
      let size = try? file.sizeBytes(),
      let got = try? bytes.withUnsafeMutableBytes({
        try file.read(into: $0, at: size - min(size, UInt64($0.count)))
      })
    else { return [] }
    let lines = String(decoding: bytes[..<got], as: UTF8.self).split(separator: "\n")
    return lines.suffix(count).map { printable(String($0)) }
  }

  /// Locks the folder against other `dev` commands until the lock is released.
  package func lock() throws -> any DiskLock {
    let file = "\(path)/lock"
    let lock: (any DiskLock)?
    do throws(DiskError) { lock = try Runtime.disk.lock(file) } catch {
      throw DiskError(.create, file, code: error.code)
    }
    guard let lock else {
      throw CommandFailure(
        .temporary, "another 'sfmedir dev' command is using \(path)",
        advice: "wait until it has finished, then run the command again")
    }
    return lock
  }
}
