import Base
import DaemonSupport
import Enrollment
import Logging
import Messages
import RPC
import SiteClient
import Terminal

/// The connection to a cluster: a person's identity, and one channel for each daemon.
package final class ClusterConnection: Sendable {
  package let configuration: ClientConfiguration
  package let enrollment: Enrollment
  package let timeouts: CallTimeouts
  /// The id of the running command. All changes through this connection carry it, so that one undo
  /// takes them back.
  package let command = CommandID(marking: Runtime.entropy.bytes(CommandID.byteCount))
  /// The KCE's bulletin, with its directory of daemons, as it was at the start of the command.
  package let bulletin: Bulletin
  private let certificates: CertificateKeeper
  private let group: EventLoopGroup
  private let tls: TLSContext
  private let workers: Workers
  private var logger: Logger { workers.logger }
  private let interceptors: [any ClientInterceptor]
  private enum Key: Hashable {
    case daemon(Address, node: String?)
    case anyDaemon(Role)
  }
  private let channels = Locked<[Key: Channel]>([:])
  private let masterClient = Locked<ServiceClient?>(nil)

  deinit { close() }

  package var person: Identity { certificates.identity.identity }
  package var certificateExpiresAt: Timestamp { certificates.identity.expiresAt }

  /// Connects to the cluster as a person. Loads the person's certificate and key, or first joins
  /// the cluster with the token in `join_file`.
  ///
  /// - Parameter interceptors: Observe every call to a daemon, except for joining.
  /// - Parameter refreshesDirectory: Fetch the KCE's list of daemons even if the stored copy is
  ///   recent. This applies only if the configuration relies on that list or the KCE has a standby.
  package init(
    _ configuration: ClientConfiguration, timeouts: CallTimeouts = CallTimeouts(), logger: Logger,
    interceptors: [any ClientInterceptor] = [], refreshesDirectory: Bool = false
  ) async throws {
    var configuration = configuration
    self.timeouts = timeouts
    self.interceptors = interceptors
    group = EventLoopGroup(count: 1)
    workers = Workers(logger: logger)
    enrollment = configuration.enrollment(on: group, logger: logger)
    do {
      let loaded = try await enrollment.loadOrJoin(joinFile: configuration.joinFile)
      let known = enrollment.bulletin
      await enrollment.refreshBulletin(
        isUrgent: refreshesDirectory && known.daemons(.keyControl).count > 1
          || configuration.learnedRoles.contains { refreshesDirectory || known.daemons($0).isEmpty }
      )
      bulletin = enrollment.bulletin
      configuration.learn(from: bulletin)
      self.configuration = configuration
      let emergency = enrollment.emergencyIdentity
      // The credentials contain the authorities and revocations of the bulletin.
      let isCurrent = bulletin == known
      certificates = CertificateKeeper(
        try emergency ?? (isCurrent ? loaded : enrollment.load()), from: enrollment,
        workers: workers)
      tls = try certificates.clientContext()
      // An upload may take longer than a certificate is valid.
      if emergency == nil { certificates.start(after: .seconds(60)) }
    } catch let error as TLSError {
      throw CommandFailure(.notPermitted, "\(error)", advice: Self.joiningAdvice)
    } catch let error as EnrollmentError {
      throw Self.failure(error)
    }
  }

  /// Converts an error of joining or logging in to a failure with advice for the person.
  package static func failure(_ error: EnrollmentError) -> CommandFailure {
    var failure = CommandFailure(error.rpcError, during: "your identity")
    if error.suggestsWrongClock {
      failure.status = .notPermitted
      failure.advice =
        "this machine's clock says \(timeText(Runtime.clock.wallTime())); set it, or that of the"
        + " key control entity, and then run 'sfmedir login'"
      return failure
    }
    guard !failure.isUnanswered || error.rpcError.code == .failedPrecondition else {
      return failure
    }
    failure.status = .notPermitted
    failure.advice =
      [.loginNeeded, .wrongPassphrase].contains(error) ? "run 'sfmedir login'" : joiningAdvice
    return failure
  }

  private static let joiningAdvice =
    "an officer makes a join file with 'sfmedir admin member add'; use it with 'sfmedir login FILE'"

  /// Throws a permission error unless the person who is logged in has this role. The command line
  /// calls it first, so that it does not report a separate refusal from each daemon.
  package func require(_ role: Role) throws {
    guard !person.roles.contains(role) else { return }
    var failure = CommandFailure(RPCError(.permissionDenied, ""), during: "")
    failure.message = "this command needs the role \(role)"
    throw failure
  }

  package var dialer: Dialer { Dialer(tls: tls, group: group, logger: logger) }

  /// The executor of the event loop that serves this connection's channels. A task that mostly
  /// makes RPC calls is fastest if it runs on this executor.
  package var executor: any TaskExecutor { group.nextLoop() }

  /// Returns the site's daemons, as the person calls them for the care of patients. Throws if no
  /// daemon of this role is known.
  package func site(_ needed: Role) throws -> Site {
    let channel: @Sendable (Role) throws -> Channel = { [self] in
      try $0 == .imageOwner ? imageOwner() : imageUser()
    }
    _ = try channel(needed)
    return Site(of: person, timeouts: timeouts, channel: channel)
      .with(purpose: .care).with(command: command)
  }

  /// Returns a ``Remote`` for calls to the daemon of this role that the configuration names. For
  /// the role of a master, the calls go to the leader. Throws if no such daemon is known.
  ///
  /// `role` must not be that of a slave, a witness, a coordinator or a person.
  package func remote(_ role: Role) throws -> Remote {
    switch role {
    case .master: Remote(cluster: self, role: role, route: .leader(try master()))
    case .imageOwner: remote(role, at: try imageOwner())
    case .imageUser: remote(role, at: try imageUser())
    case .gateway: remote(role, at: try gateway())
    case .web:
      remote(role, at: try channel(configuration.web, "web", role, node: configuration.webNode))
    case .participant:
      remote(
        role,
        at: try channel(
          configuration.participant, "participant", role, node: configuration.participantNode))
    case .keyControl: remote(role, at: keyControl())
    default: preconditionFailure("the configuration names no \(role)")
    }
  }

  package func remote(_ role: Role, at channel: Channel) -> Remote {
    Remote(cluster: self, role: role, route: .channel(channel))
  }

  package func imageOwner() throws -> Channel {
    try channel(firstOf: configuration.imageOwners, "image_owner", .imageOwner)
  }

  package func imageUser() throws -> Channel {
    try channel(firstOf: configuration.imageUsers, "image_user", .imageUser)
  }

  package func gateway() throws -> Channel {
    try channel(configuration.gateway, "gateway", .gateway, node: configuration.gatewayNode)
  }

  /// Returns the RPC client that sends calls to the leading master. Throws if no master is known.
  ///
  /// - Parameter limits: the limits of the client's network connections. Only the first use of this
  ///   function creates the client; later uses return the same client and ignore `limits`.
  package func master(limits: ConnectionLimits = ConnectionLimits()) throws -> ServiceClient {
    guard !configuration.masterList.configured.isEmpty else {
      throw unknown(.master, "[[masters]]")
    }
    return masterClient.withLock { client in
      if let client { return client }
      let made = ServiceClient.masters(
        configuration.masterList.configured, tls: tls, cluster: configuration.cluster, group: group,
        logger: logger, limits: limits, interceptors: interceptors)
      made.add(configuration.masters)
      client = made
      return made
    }
  }

  /// Saves the addresses of those masters among `voters` that `cli.toml` lacks, so that later
  /// commands find them. A failure is only logged.
  package func remember(_ voters: [VoterHealth]) {
    let masters = voters.filter { !$0.witness }.map {
      MasterEntry(node: $0.node, address: $0.address)
    }
    do { try configuration.masterList.store(ListMastersReply(masters: masters)) } catch {
      logger.warning("list of masters not stored", metadata: ["reason": "\(error)"])
    }
  }

  /// The addresses of the key control entities: first the primary, then its standbys.
  package var keyControls: [ServiceClient.Endpoint] {
    bulletin.keyControls(or: configuration.keyControl)
  }

  package func keyControl() -> Channel { channel(firstOf: keyControls, .keyControl) }

  private func unknown(_ role: Role, _ key: String) -> CommandFailure {
    CommandFailure(
      .configuration,
      "\(configuration.path) has no \(key), and the cluster lists no \(role.profile.title) for you",
      advice: "a daemon is listed within 30 seconds after 'sfmedir join'")
  }

  private func channel(firstOf daemons: [ServiceClient.Endpoint], _ key: String, _ role: Role)
    throws -> Channel
  {
    guard !daemons.isEmpty else { throw unknown(role, key) }
    return channel(firstOf: daemons, role)
  }

  private func channel(firstOf daemons: [ServiceClient.Endpoint], _ role: Role) -> Channel {
    let node = daemons.count == 1 ? daemons[0].node : nil
    var expectation = PeerExpectation(cluster: configuration.cluster, role: role, node: node)
    expectation.needsOwnVersion = role == .imageOwner || role == .imageUser
    guard daemons.count > 1 || expectation.needsOwnVersion else {
      return channel(to: daemons[0].address, role: role, node: node)
    }
    let dialer = Dialer(tls: tls, group: group, logger: logger, interceptors: interceptors)
    return channels.withLock { channels in
      if let channel = channels[.anyDaemon(role)] { return channel }
      // The daemons return to the primary KCE, and a standby then learns of no progress.
      let channel =
        daemons.count == 1
        ? dialer.channel(to: daemons[0].address, expecting: expectation)
        : dialer.channel(expecting: expectation, returnsToFirst: role == .keyControl) { daemons }
      channels[.anyDaemon(role)] = channel
      return channel
    }
  }

  private func channel(
    _ address: Address?, _ key: String, _ role: Role, node: String?
  ) throws -> Channel {
    try channel(
      firstOf: address.map { [.init($0, node: node)] } ?? bulletin.daemons(role), key, role)
  }

  /// A channel to any daemon, for example to a slave of a cluster on this machine.
  ///
  /// - Parameter node: The node name that its certificate must have; nil accepts any node with the
  ///   role.
  package func channel(
    to address: Address, role: Role, node: String? = nil,
    limits: ConnectionLimits = ConnectionLimits()
  ) -> Channel {
    let key = Key.daemon(address, node: node)
    return channels.withLock { channels in
      if let channel = channels[key] { return channel }
      let channel = Channel(
        address: address, tls: tls,
        expecting: PeerExpectation(cluster: configuration.cluster, role: role, node: node),
        group: group, logger: logger, limits: limits, interceptors: interceptors)
      channels[key] = channel
      return channel
    }
  }

  package func close() {
    Task { [workers] in await workers.stop() }
    let open = channels.withLock { channels in
      defer { channels = [:] }
      return channels.values
    }
    for channel in open { channel.close() }
    masterClient.withLock { $0.take() }?.close()
  }
}
