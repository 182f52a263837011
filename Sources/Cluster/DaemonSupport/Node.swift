import Audit
import Base
import Enrollment
import Keys
import Logging
import Messages
import Monitoring
import RPC

/// This process as a node of the cluster: its settings, certificate and connections.
public final class Node: Sendable {
  public let settings: CommonConfiguration
  public let certificates: CertificateKeeper
  public let selfCheck: SelfCheck
  let auditLog: AuditLog
  private let context: DaemonContext
  private let tls: TLSContext
  /// The node's keys, or nil until the role has fetched them.
  let keySource = Locked<KeySource?>(nil)
  /// The last bulletin, which has the addresses of the other daemons.
  let bulletin = Locked(Bulletin())
  let yieldsJobsUntil = Locked<Instant?>(nil)
  private let sharedChannel = Locked<Channel?>(nil)
  private let closeActions = Locked<[@Sendable () -> Void]>([])

  /// The time between refreshes of the keys. Bulletins announce new keys, so the refresh only
  /// catches what they miss.
  private static let keyRefreshInterval = Duration.seconds(600)
  private static let mastersRefreshInterval = Duration.seconds(5)

  public init(
    _ settings: CommonConfiguration, _ certificates: CertificateKeeper, _ context: DaemonContext
  ) throws {
    self.settings = settings
    self.certificates = certificates
    self.context = context
    tls = try certificates.clientContext()
    auditLog = AuditLog(
      AuditFolder("\(settings.stateDirectory)/audit"), node: certificates.identity.identity,
      settings: settings.audit, workers: context.workers.group())
    selfCheck = SelfCheck(
      stateDirectory: settings.stateDirectory, audit: auditLog, workers: context.workers)
  }

  public var identity: Identity { certificates.identity.identity }
  public var logger: Logger { context.logger }
  public var group: EventLoopGroup { context.group }
  /// The node's background jobs. At a shutdown they are stopped after the last RPC call has ended,
  /// and before the role's ``NodeService`` stops.
  public var workers: Workers { context.workers }
  public var audit: any AuditTrail { auditLog }
  /// The hook with which an RPC server records its calls in this node's audit journal, or nil if
  /// the configuration turns the recording of calls off.
  public var auditor: (any CallAuditor)? { auditLog.auditor }

  /// Whether this daemon should run the background jobs that its site needs only once. It is false
  /// while another daemon of the same site and role runs them. While the KCE cannot be reached, all
  /// these daemons run them, which wastes work but harms no data.
  public var runsJobs: Bool { yieldsJobsUntil.withLock { $0 }.map { $0 <= .now } ?? true }

  /// Adds the metrics of the process, this build, the disk and the certificate.
  func collect(into page: inout MetricsPage) async {
    context.process.collect(into: &page)
    DaemonStatusReply(workers).collect(into: &page)
    if case let flushes = DurationHistogram.ofFlushes.withLock({ $0 }), flushes.sumNanoseconds > 0 {
      page.histogram(
        "sfmedir_fsync_seconds", "Flushes of the write-ahead log or of shadows.", flushes)
    }
    auditLog.collect(into: &page)
    page.flag(
      "sfmedir_daemon_failing", "Whether the daemon finds that it cannot do its work.",
      !selfCheck.verdict.problem.isEmpty)
    page.flag(
      "sfmedir_build_info", "The version and kind of this program.", true,
      [("version", Build.version), ("build", Build.kind)])
    // The call may block.
    let free = try? await blocking { [settings] in
      try Runtime.disk.freeSpaceBytes(settings.stateDirectory)
    }
    if let free {
      page.gauge(
        "sfmedir_disk_free_bytes", "Free space on the disk with the state folder.", free)
    }
    page.time(
      "sfmedir_certificate_expires_timestamp_seconds", "When this node's certificate expires.",
      milliseconds: certificates.identity.expiresAt.milliseconds)
  }

  /// Runs `body` before each call that this node refuses because its audit journal fails. `body`
  /// may throw a refusal that sends the caller to another daemon.
  public func beforeAuditRefusal(_ body: @escaping @Sendable () async throws -> Void) {
    auditLog.beforeRefusal.withLock { $0 = body }
  }

  /// Shuts the daemon down because of an error; see ``DaemonContext/fail(_:)``.
  public func fail(_ error: any Error) { context.fail(error) }

  // MARK: joining

  /// Loads the identity of an earlier start, or joins the cluster with a token.
  ///
  /// Retries until the key control entity can be reached, because it may start later than this
  /// node.
  public static func join(
    as role: Role, _ settings: CommonConfiguration, _ context: DaemonContext
  ) async throws -> Node {
    let keyControl = keyControl(of: settings)
    let enrollment = try settings.enrollment(as: role, context.group, context.logger)
    let identity = try await Backoff(first: .milliseconds(250), longest: .seconds(1)).run {
      try await enrollment.loadOrJoin(joinFile: settings.joinFile)
    } shouldRetry: {
      guard let cause = ($0 as? EnrollmentError)?.rpcError,
        cause.code == .unavailable || cause.code == .deadlineExceeded
      else { return false }
      context.logger.warning(
        "cannot join: the key control entity cannot be reached; retrying",
        metadata: ["address": "\(keyControl)", "reason": "\(cause.message)"])
      return true
    }
    let certificates = CertificateKeeper(identity, from: enrollment, workers: context.workers)
    let node = try Node(settings, certificates, context)
    let known = await blocking { enrollment.bulletin }
    node.bulletin.withLock { $0 = known }
    return node
  }

  fileprivate static func keyControl(of settings: CommonConfiguration) -> Address {
    guard let address = settings.keyControl else {
      preconditionFailure("\(settings.node) has no key_control: it cannot join")
    }
    return address
  }

  // MARK: connections

  /// Returns a factory of RPC channels to other nodes. The channels authenticate with this node's
  /// certificate.
  ///
  /// - Parameter loops: the event loops of the channels; by default all of ``group``.
  public func dialer(limits: ConnectionLimits = ConnectionLimits(), on loops: EventLoopGroup? = nil)
    -> Dialer
  {
    Dialer(tls: tls, group: loops ?? group, logger: logger, limits: limits)
  }

  /// A factory of RPC channels that notice soon when their server has gone or is back. They send a
  /// keepalive after 10 seconds, and wait at most 2 seconds between attempts to reconnect.
  public var followingDialer: Dialer { dialer(limits: Self.followingLimits) }

  private static var followingLimits: ConnectionLimits {
    var limits = ConnectionLimits()
    // A revocation must arrive soon after the key control entity is back.
    limits.maximumReconnectMilliseconds = 2000
    limits.keepaliveMilliseconds = 10_000
    limits.keepaliveTimeoutMilliseconds = 10_000
    return limits
  }

  /// Returns the node's channel to the key control entity. It is closed with the node.
  ///
  /// The whole daemon shares this channel. So if a bulletin announces new keys, they are fetched
  /// from the KCE that has sent that bulletin, and not from its standby.
  public func keyControlChannel() -> Channel {
    sharedChannel.withLock { shared in
      if let shared { return shared }
      let channel = dialer(limits: Self.followingLimits, on: context.lightGroup).keyControlChannel(
        cluster: settings.cluster, configured: Self.keyControl(of: settings)
      ) { [bulletin] in bulletin.withLock { $0 } }
      onClose { channel.close() }
      shared = channel
      return channel
    }
  }

  /// Fetches the keys of this node's role from the key control entity, and refreshes them while the
  /// node runs.
  ///
  /// Retries until the key control entity can be reached, unless an earlier run has stored the
  /// keys.
  ///
  /// - Parameters:
  ///   - inventory: the signed list of the cluster's keys that this node knew before its start, or
  ///     nil. A KCE that has lost a key of this list delivers no keys.
  ///   - sealKey: the source of the key that encrypts the stored keys, in the file `keys.sealed` of
  ///     the state folder. If it is nil, the keys stay in memory.
  public func keys(
    inventory: SignedInventory? = nil, sealedWith sealKey: SealKeySource?
  ) async throws -> KeySource {
    let address = Self.keyControl(of: settings)
    logger.notice(
      "fetching keys from the key control entity", metadata: ["address": "\(address)"])
    if sealKey == nil {
      logger.notice("no seal key: keys are not stored, so each start needs the key control entity")
    }
    let channel = keyControlChannel()
    let file = SealedKeyFile(
      path: "\(settings.stateDirectory)/keys.sealed", sealKey: sealKey, identity: identity,
      logger: logger)
    let keys = try await KeySource.open(
      channel, identity: identity, inventory: inventory, storedIn: file, logger: logger)
    // Stored keys may be old, so they are refreshed at once.
    workers.start(Worker("keys", every: Self.keyRefreshInterval)) { [logger] in
      try await keys.refresh()
      if !keys.alarm.isEmpty {
        logger.critical(
          "keys contradict the key control entity", metadata: ["reason": "\(keys.alarm)"])
      }
      return .idle
    }
    keySource.withLock { $0 = keys }
    return keys
  }

  /// Makes two RPC clients: `leader` calls the leading master, and `anyMaster` calls any master,
  /// for reads that may return outdated data. Both learn of new masters while the node runs.
  ///
  /// - Parameter named: the masters that the configuration names. If empty, those in the KCE's
  ///   bulletin are used.
  public func clients(
    of named: [ServiceClient.Endpoint]
  ) async throws -> (leader: ServiceClient, anyMaster: ServiceClient) {
    let configured = named.isEmpty ? try await listedMasters() : named
    let known = MasterList(configured: configured, stateDirectory: settings.stateDirectory)
    let leader = ServiceClient.masters(
      configured, tls: tls, cluster: settings.cluster, group: group, logger: logger)
    let anyMaster = ServiceClient.anyMaster(
      configured, tls: tls, cluster: settings.cluster, group: group, logger: logger)
    for client in [leader, anyMaster] { client.add(known.learned()) }
    workers.start(Worker("list of masters", every: Self.mastersRefreshInterval, isLight: true)) {
      [selfCheck, bulletin] in
      if named.isEmpty {
        for client in [leader, anyMaster] { client.add(bulletin.withLock { $0.daemons(.master) }) }
      }
      // The node's status reports masters that do not answer.
      let options = CallOptions(timeout: Self.mastersRefreshInterval)
      let list = try? await leader.unary(MasterCloudMethods.listMasters, Empty(), options)
      selfCheck.mastersProblem.withLock { $0 = list == nil ? "no leading master answers" : "" }
      guard let list else { return .after(.seconds(1)) }
      for client in [leader, anyMaster] { client.add(known.additions(in: list)) }
      try await blocking { try known.store(list) }
      return .idle
    }
    onClose {
      leader.close()
      anyMaster.close()
    }
    return (leader, anyMaster)
  }

  /// Waits for the first master of a new cluster.
  private func listedMasters() async throws -> [ServiceClient.Endpoint] {
    let enrollment = try settings.enrollment(as: identity.role, group, logger)
    for attempt in 0..<240 {
      let masters = await blocking { enrollment.bulletin.daemons(.master) }
      if !masters.isEmpty { return masters }
      if attempt > 0 { try await Runtime.clock.sleep(for: .milliseconds(250)) }
      await BlockingQueue().host { await enrollment.refreshBulletin(isUrgent: true) }
    }
    throw RPCError(.unavailable, "no master has reported to the key control entity")
  }

  private func onClose(_ body: @escaping @Sendable () -> Void) {
    closeActions.withLock { $0.append(body) }
  }

  /// Closes the node's connections. Its service must have stopped.
  public func close() {
    let actions = closeActions.withLock { actions in
      defer { actions = [] }
      return actions
    }
    for action in actions { action() }
  }
}

extension CommonConfiguration {
  /// Returns the `Enrollment` that obtains and renews the certificate of the node that these
  /// settings describe.
  public func enrollment(as role: Role, _ group: EventLoopGroup, _ logger: Logger)
    throws(EnrollmentError) -> Enrollment
  {
    guard let identity = Identity(cluster: cluster, role: role, node: node) else {
      throw .invalidName(node)
    }
    return Enrollment(
      stateDirectory: stateDirectory, keyControl: Node.keyControl(of: self), cluster: cluster,
      node: identity, group: group, logger: logger)
  }
}
