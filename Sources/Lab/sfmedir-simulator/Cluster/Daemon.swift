import Base
import DaemonSupport
import Gateway
import ImageOwner
import ImageUser
import KeyControl
import Logging
import MasterCloud
import Messages
import RPC
import SlaveCloud
import Transport
import WebServer

/// A node on a host of its own. Like systemd, it starts the node's process again after each end.
final class Daemon: @unchecked Sendable {
  static let port: UInt16 = 7400
  static let configuration = "/simulated/node.toml"
  static let state = "/simulated/state"

  let name: String
  let role: Role
  let host: Host
  /// The highest cluster level that a master's next process supports.
  var highestLevel = ClusterLevel.highest
  /// Whether the node should run. It is false while an administrator works on the machine, and
  /// faults then leave the machine alone.
  private(set) var isEnabled = false
  /// The scheduler's running time at which the daemon stopped serving; nil while it serves.
  private(set) var downSince: Duration? = .zero
  /// The error with which the daemon's last process has ended; empty if none has failed since
  /// `start`.
  private(set) var lastError = ""
  /// The HTTP port of a web server's latest process.
  private(set) var webPort: WebPort?
  private var supervisor: Task<Void, Never>?
  private var requestStop: () -> Void = {}

  private struct Terminated: Error {}

  init(_ name: String, _ role: Role) {
    self.name = name
    self.role = role
    host = Host(name.pathParts.joined(separator: "-"))
  }

  var address: Address { Address(host: host.name, port: Self.port) }

  /// The paths of a slave's segments with shadows.
  var shadowFiles: [String] {
    host.disk.paths.filter { $0.hasSuffix(".segment") && !$0.contains("/journal/") }
  }

  func start() {
    isEnabled = true
    lastError = ""
    supervisor = Task {
      while !Task.isCancelled {
        do { try await host.run(serve) } catch is Host.Killed {} catch {
          lastError = "\(error)"
          trace(host.name, "has ended: \(error)")
          if !Task.isCancelled { host.killProcesses() }
        }
        downSince = downSince ?? scheduler.runningTime
        await scheduler.sleep(for: .seconds(1))
      }
    }
  }

  /// Kills the process, and starts no further one.
  func stop() {
    trace(host.name, "is stopped")
    isEnabled = false
    downSince = downSince ?? scheduler.runningTime
    supervisor?.cancel()
    host.killProcesses()
    host.capacityBytes = Host.usualCapacity
    host.clockErrorMilliseconds = 0
    host.powerOn()
  }

  /// Shuts the process down in order, as SIGTERM does. A new process starts a second later.
  func restart() { requestStop() }

  @Sendable private func serve(in process: SimulatedProcess) async throws {
    let logger = Logger(label: name) { _ in
      LineLogHandler(logLevel: .info, forJournal: false) { [self] line in
        trace(host.name, line.drop { $0 != " " }.dropFirst().dropLast())
      }
    }
    let context = DaemonContext(logger: logger, group: EventLoopGroup(count: 1))
    let node = try await makeNode(context, in: process)
    downSince = nil
    requestStop = { scheduler.post(in: process) { context.fail(Terminated()) } }
    let failure = await context.failure()
    await node.shutdown(grace: .seconds(5))
    throw failure ?? Terminated()
  }

  private func makeNode(_ context: DaemonContext, in process: SimulatedProcess) async throws
    -> RunningNode
  {
    let path = Self.configuration
    switch role {
    case .keyControl:
      return try await KeyControlDaemon.start(KeyControlConfiguration(path: path), context)
    case .slave: return try await NodeDaemon.slave(path).start(context)
    case .imageOwner: return try await NodeDaemon.imageOwner(path).start(context)
    case .imageUser: return try await NodeDaemon.imageUser(path).start(context)
    case .gateway: return try await NodeDaemon.gateway(path).start(context)
    case .web:
      return try await NodeDaemon.webServer(path) { [self] handler in
        let port = WebPort(in: process, handler)
        webPort = port
        return port
      }.start(context)
    default:
      var loaded = try MasterSettings(path: path, isWitness: role == .witness)
      loaded.master.highestLevel = highestLevel
      let settings = loaded
      return try await NodeDaemon(role, settings.common) { try await settings.makeVoter($0, &$1) }
        .start(context)
    }
  }
}
