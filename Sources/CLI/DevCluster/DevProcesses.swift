import Base
import Glibc
import Terminal

/// The processes of a cluster on one machine, recorded in `DIR/run`.
package struct DevProcesses: Sendable {
  package let folder: DevFolder
  package let executableDirectory: String

  func executable(_ node: DevNode) -> String { "\(executableDirectory)/\(node.executableName)" }

  /// Checks that the programs which these daemons need are executable, and throws if one is
  /// missing.
  package func checkExecutables(_ nodes: [DevNode]) throws {
    let hasReaders = nodes.contains { [.imageOwner, .imageUser].contains($0.role) }
    var programs = nodes.map(executable)
    if hasReaders { programs.append("\(executableDirectory)/sfmedir-reader") }
    if nodes.contains(where: { $0.role == .participant }) {
      programs.append("\(executableDirectory)/sfmedir-trainer")
    }
    let missing = Set(programs).filter { access($0, X_OK) != 0 }.sorted()
    guard let first = missing.first else { return }
    throw CommandFailure(
      .notFound, "\(missing.joined(separator: ", ")) missing or not executable",
      advice: "build the daemons into the same folder as sfmedir: "
        + "swift build --product \(first.lastPathPart)")
  }

  /// Returns the process of a node, or nil if the node does not run.
  package func running(_ node: DevNode) -> ProcessIdentity? {
    guard
      let bytes = try? Runtime.disk.read(folder.processFile(node.name), maximumBytes: 4096),
      let value = try? JSONValue(parsing: String(decoding: bytes, as: UTF8.self)),
      case .object(let object) = value, let process = ProcessIdentity(object),
      ProcessTable.isRunning(process)
    else { return nil }
    return process
  }

  package func start(_ node: DevNode) throws(DiskError) -> ProcessIdentity {
    let process = try Spawn.daemon(
      executable(node), ["--config", folder.configuration(node.name)] + node.arguments,
      log: folder.log(node.name))
    var object = process.json
    object["node"] = .string(node.name)
    try Runtime.disk.write(Array((object.line + "\n").utf8), to: folder.processFile(node.name))
    return process
  }

  /// Waits until the running daemons among `nodes` have stored their first certificates. Returns
  /// earlier if none of `keyControls` runs, or after `timeout`, by default that of a join.
  ///
  /// A daemon that is stopped during its join loses a key that may be registered already. Its next
  /// join would revoke that key, and each receipt of an erasure would list its disk as not reached.
  func waitForJoins(
    of nodes: [DevNode], keyControls: [DevNode], timeout: Duration = .seconds(30),
    clock: any Clock = Runtime.clock
  ) {
    func isJoining(_ node: DevNode) -> Bool {
      Runtime.disk.exists(folder.joinFile(node.name))
        && !Runtime.disk.exists(folder.certificate(node.name)) && running(node) != nil
    }
    let deadline = clock.now + timeout
    while clock.now < deadline {
      let canJoin = keyControls.contains { running($0) != nil }
      guard canJoin, nodes.contains(where: isJoining) else { return }
      clock.block(for: .milliseconds(20))
    }
  }

  /// How a daemon has ended when it was asked to stop.
  package enum StopOutcome: String, Sendable {
    case notRunning = "was not running"
    case stopped
    case killed
  }

  /// Sends SIGTERM to all nodes, and SIGKILL to those that still run after the grace period.
  ///
  /// Ignores cancellation of the task, because running daemons must be stopped.
  package func stop(
    _ nodes: [DevNode], grace: Duration
  ) throws(DiskError) -> [(node: DevNode, outcome: StopOutcome)] {
    let processes = nodes.map { ($0, running($0)) }
    for case (_, let process?) in processes { try ProcessTable.signal(process, SIGTERM) }
    let left = waitForEnd(processes.compactMap(\.1), timeout: grace)
    for process in left { try ProcessTable.signal(process, SIGKILL) }
    // A process that is blocked in a disk read ends only after that read.
    let stuck = waitForEnd(left, timeout: .seconds(10))
    if let stuck = stuck.first {
      throw DiskError(.end, "process \(stuck.pid)", code: ETIMEDOUT)
    }
    return processes.map { node, process in
      try? Runtime.disk.remove(folder.processFile(node.name))
      guard let process else { return (node, .notRunning) }
      return (node, left.contains(process) ? .killed : .stopped)
    }
  }

  /// Sends SIGKILL and waits for the end of the process. Returns false if it was not running.
  package func kill(_ node: DevNode) throws(DiskError) -> Bool {
    guard let process = running(node) else { return false }
    try ProcessTable.signal(process, SIGKILL)
    if !waitForEnd([process], timeout: .seconds(10)).isEmpty {
      throw DiskError(.end, "process \(process.pid)", code: ETIMEDOUT)
    }
    try? Runtime.disk.remove(folder.processFile(node.name))
    return true
  }

  /// Returns the processes that still run at the end of the time.
  private func waitForEnd(
    _ processes: [ProcessIdentity], timeout: Duration
  ) -> [ProcessIdentity] {
    var left = processes.filter(ProcessTable.isRunning)
    var waited = Duration.zero
    while !left.isEmpty, waited < timeout {
      let pause = min(Duration.milliseconds(10) + waited / 8, .milliseconds(100))
      Runtime.clock.block(for: pause)
      waited += pause
      left = left.filter(ProcessTable.isRunning)
    }
    return left
  }
}
