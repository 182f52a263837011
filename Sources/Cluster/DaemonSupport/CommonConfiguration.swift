import Audit
import Base
import Enrollment
import Glibc
import Logging
import RPC

/// The settings that all daemons have in common.
public struct CommonConfiguration: Sendable, Equatable {
  public var cluster: String
  public var node: String
  public var listen: Address
  /// The address that the node reports to the KCE. If nil, it reports the one at which it listens.
  public var publicAddress: Address?
  public var stateDirectory: String
  /// The address of the KCE; nil for the first KCE itself.
  public var keyControl: Address?
  public var joinFile: String?
  public var logLevel: Logger.Level
  public var shutdownGraceSeconds: Int
  /// The address at which the daemon serves GET /metrics, or nil if it serves no metrics.
  public var metrics: Address?
  public var audit = AuditSettings()
  public var permissions = PermissionTable.cluster

  public init(
    cluster: String, node: String, listen: Address, stateDirectory: String,
    keyControl: Address? = nil, joinFile: String? = nil, logLevel: Logger.Level = .info,
    shutdownGraceSeconds: Int = 20,
    metrics: Address? = nil
  ) {
    self.cluster = cluster
    self.node = node
    self.listen = listen
    self.stateDirectory = stateDirectory
    self.keyControl = keyControl
    self.joinFile = joinFile
    self.logLevel = logLevel
    self.shutdownGraceSeconds = shutdownGraceSeconds
    self.metrics = metrics
  }

  /// Reads the settings that all daemons have from a configuration file.
  ///
  /// - Parameters:
  ///   - needsKeyControl: whether the KCE's address `key_control` is required; false for the KCE
  ///     itself.
  ///   - credentials: the files that systemd passes to the service. A join file among them is used
  ///     instead of the configured one.
  public init(
    _ file: ConfigurationFile, needsKeyControl: Bool = true,
    credentials: ServiceCredentials = ServiceCredentials()
  ) throws(ConfigurationError) {
    cluster = try file.name("cluster")
    node = try file.nodeName("node")
    listen = try file.address("listen")
    publicAddress = try file.optionalAddress("public_address")
    stateDirectory = try file.absolutePath("state_directory")
    if needsKeyControl || file.has("key_control") {
      keyControl = try file.address("key_control")
      let configured = try file.optionalAbsolutePath("join_file")
      joinFile = credentials.path(of: "join-file") ?? configured
    }
    logLevel = try file.choice("log_level", default: .info)
    // systemd kills a stopping service after 90 seconds by default.
    shutdownGraceSeconds = try file.integer("shutdown_grace_seconds", default: 20, in: 0...80)
    metrics = try file.table("metrics").optionalAddress("listen")
    audit = try AuditSettings(file)
  }

  /// Returns the address at which other nodes call this one, given the port of its server.
  public func announcedAddress(port: UInt16) -> Address {
    let isAny = ["0.0.0.0", "::"].contains(listen.host)
    return publicAddress ?? Address(host: isAny ? Self.hostName : listen.host, port: port)
  }

  /// The name of this machine.
  public static var hostName: String {
    var name = [CChar](repeating: 0, count: 256)
    gethostname(&name, name.count - 1)
    return name.withUnsafeBufferPointer { String(cString: $0.baseAddress!) }
  }

  /// Returns the configuration of the daemon's RPC server: address, permissions and tracing.
  public func serverConfiguration(logger: Logger) -> ServerConfiguration {
    var server = ServerConfiguration(address: listen, cluster: cluster, permissions: permissions)
    // Voters must always be able to connect: without their quorum the cluster serves no calls.
    server.rolesWithReservedConnections = [.master, .witness]
    server.interceptors = [TracingInterceptor(logger: logger)]
    return server
  }
}
