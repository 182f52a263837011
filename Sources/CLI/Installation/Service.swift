import Base
import DaemonSupport
import Enrollment
import Messages
import RPC
import Terminal

/// A daemon under systemd, with the unit, the user and the paths of cluster/packaging.
struct Service {
  var node: PlannedNode
  /// The part that the names of the user, the configuration and the state folder share.
  private let stem: String
  private let unit: String

  var configurationPath: String { "/etc/sfmedir/\(stem).toml" }
  var isConfigured: Bool { Runtime.disk.exists(configurationPath) }
  private var user: String { "sfmedir-\(stem)" }

  /// Describes a daemon. `instance` is the number of one of several slaves on this machine, from 1.
  init(_ name: String, _ role: Role, host: String, instance: Int? = nil, store: Store? = nil) {
    let program = role == .gateway ? "pacs" : role.rawValue
    let suffix = name.trimmingPrefix("scs-").replacing("/", with: "-")
    // The name of a user has at most 31 characters.
    let label = instance.map { suffix.count < 20 ? String(suffix) : "store-\($0)" }
    stem = program + (label.map { "-\($0)" } ?? "")
    unit = "sfmedir-" + program + (label.map { "@\($0)" } ?? "")
    let port = role.port + UInt16((instance ?? 1) - 1)
    node = PlannedNode(
      name, role, at: Address(host: host, port: port), stateDirectory: "/var/lib/sfmedir/\(stem)")
    node.store = store
  }

  /// Checks that the program is installed and can use its store. Changes nothing.
  func check() throws {
    let program = node.role.profile.program
    guard Runtime.disk.exists("/usr/bin/\(program)") else {
      throw CommandFailure(.notFound, "\(program) is not installed", advice: "install its package")
    }
    guard let folder = node.store?.folder else { return }
    // The unit hides these folders, or they do not outlast a boot.
    let hidden = ["home", "root", "run", "tmp", "var/tmp", "dev"].map { "/\($0)/" }
    guard !hidden.contains(where: folder.hasPrefix),
      folder.allSatisfy({ $0.isLetter || $0.isNumber || "/._-".contains($0) })
    else {
      throw CommandFailure(
        .usage, "a slave cannot use \(folder.parentFolder)",
        advice: "mount the disk below /srv or /mnt, with a name of letters, digits, _ and -")
    }
  }

  /// Whether a present configuration has this address and this store.
  func agrees(with file: ConfigurationFile) throws -> Bool {
    let store =
      try file.table("bucket").optionalString("url") ?? file.optionalString("data_directory")
    return try file.optionalAddress("public_address") == node.address
      && store == node.store.map { $0.folder.map { $0 + "/segments" } ?? $0.description }
  }

  /// Makes the user and the folders, and the files that the configuration names.
  func prepare() async throws {
    let state = node.stateDirectory
    try await SystemTool.run(
      "systemd-sysusers", "--inline", "u \(user) - \"SFMedIR \(stem)\" \(state)")
    try Runtime.disk.createDirectories(state)
    if node.role == .web {
      try await SystemTool.makeCertificate(for: node, host: node.address.host)
    }
    if case .bucket(let bucket) = node.store {
      try copy(bucket.credentialsFile, to: node.credentialsFile)
      try copy(bucket.authorityFile, to: node.authorityFile)
    }
    if let folder = node.store?.folder {
      let settings = "/etc/systemd/system/\(unit).service.d"
      try Runtime.disk.createDirectories(settings, mode: 0o755)
      let text = "[Unit]\nRequiresMountsFor=\(folder)\n\n[Service]\nReadWritePaths=\(folder)\n"
      try Runtime.disk.write(Array(text.utf8), to: settings + "/store.conf", mode: 0o644)
    }
    for folder in [state, node.store?.folder].compactMap({ $0 }) {
      try await SystemTool.run("chown", "-R", "\(user):", folder, timeout: .seconds(3600))
    }
  }

  private func copy(_ source: String?, to target: String) throws {
    guard let source else { return }
    var bytes = try Runtime.disk.read(source, maximumBytes: 1 << 20)
    defer { zero(&bytes) }
    try Runtime.disk.write(bytes, to: target)
  }

  /// Runs `body` as the daemon's user, so that the files which it makes belong to the daemon.
  func asUser<Value>(_ body: () async throws -> Value) async rethrows -> Value {
    let owner = FolderOwner.act(in: node.stateDirectory)
    defer { owner.stop() }
    return try await body()
  }

  /// Writes the daemon's configuration, unless it exists. From then on the unit can start at each
  /// boot.
  func configure(with planner: Planner) throws {
    if isConfigured { return }
    let comment =
      "/usr/share/doc/sfmedir*/examples has all settings. After a change: systemctl restart \(unit)"
    let text = planner.configuration(of: node, comment: comment)
    try Runtime.disk.write(Array(text.utf8), to: configurationPath, mode: 0o644)
  }

  /// Enables and restarts the unit, and returns when the daemon serves.
  func start() async throws {
    do {
      try await SystemTool.run("systemctl", "enable", unit)
      // A running daemon may have got a new key. A slave may have to list a large bucket.
      try await SystemTool.run("systemctl", "restart", unit, timeout: .seconds(7200))
    } catch let failure as CommandFailure {
      let log = try? await SystemTool.run("journalctl", "-q", "-o", "cat", "-n", "8", "-u", unit)
      throw CommandFailure(
        .unavailable, "\(node.name) does not start:\n    \(log ?? failure.message)",
        advice: "correct the cause or \(configurationPath), and run the same command again")
    }
  }
}
