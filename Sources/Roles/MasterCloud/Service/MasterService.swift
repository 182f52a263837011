import Audit
import Base
import Consensus
import Enrollment
import Keys
import Logging
import MasterState
import Messages
import RPC
import Raft

/// A master: the replicated state, the slaves, and the methods of the service MasterCloud.
///
/// It only connects the parts: `Calls/` has the methods, and `Leader/` the background jobs.
public final class MasterService: Sendable {
  let node: String
  let directory: String
  let configuration: MasterConfiguration
  /// Locks the state directory from before the first file is opened until the last one is closed.
  private let lock: any DiskLock
  let state: ClusterState
  let log: any ReplicatedLog
  let voter: ConsensusNode<ClusterState>
  private let consensus: ConsensusService<ClusterState>
  let leadership = LeadershipWatch()
  let comparison: StateComparison
  let slaves: SlaveDirectory
  let restores: RestoreGuard
  let journal: JournalKeeper
  let bad = BadShadows()
  let keys: KeySource
  private let keyControl: Channel?
  let reader: ShadowReader
  let survey: RepairSurvey
  let repair: ClusterRepair
  private let foreground = ForegroundGauge()
  private let activeUploads = ActiveSet<PendingUpload>()
  private let activeMoves = ActiveSet<PendingMove>()
  let uploads: UploadPipeline
  let fetches: FetchPipeline
  let sweeper: Sweeper
  var logger: Logger { workers.logger }
  let uploadsInMemory: AdmissionGate
  let fetchesInMemory: AdmissionGate
  /// Bounds concurrent queries of the state, because log entries are applied between their steps.
  let queries = AdmissionGate(
    name: "queries of the state", places: 16, bytes: 1, queueLimit: 4096)
  let upkeep: RecordUpkeep
  let expiry: Expiry
  let erasures: OrderedErasure
  private let closedAt = Locked<[KeyID: UInt64]>([:])
  private let foundTolerance = Locked<ToleranceSurvey.Finding?>(nil)
  private let growth = Forecast.Memory()
  private let removalAlarms: RemovalAlarms
  /// The last bulletin of the key control entity, or nil if there is none.
  let bulletin = Locked<Bulletin?>(nil)
  /// The group of this master's workers, which ``stop()`` stops.
  let workers: Workers
  private let leaderWorkers: Workers
  private let isChangingVoters = Locked(false)

  private static let maximumObjectsInMemory = 1024
  private static let maximumWaitingCalls = 1024

  /// Creates a master, and opens its state and its log in `directory`, which must exist.
  ///
  /// A master that is alone creates its log on the first start. The logs of several masters are
  /// created once, by ``ConsensusFolder/create(in:cluster:node:voters:)``.
  ///
  /// - Parameters:
  ///   - dialer: Connects to the slaves.
  ///   - peers: Connects to the other masters and the witness. If it is nil, `dialer` does that.
  ///   - keyControl: The channel to the KCE, from which the master fetches the root for the slaves.
  ///     If it is nil, the slaves get no root.
  ///   - audit: Records erasures and alarms.
  ///   - onHalt: Called with the reason when this master leaves the consensus for good and must be
  ///     restarted.
  public init(
    node: String, cluster: String, directory: String, configuration: MasterConfiguration,
    keys: KeySource, dialer: Dialer, peers: Dialer? = nil, keyControl: Channel? = nil,
    audit: (any AuditTrail)? = nil,
    workers: Workers, onHalt: @escaping @Sendable (String) -> Void = { _ in }
  ) async throws {
    self.node = node
    self.directory = directory
    self.configuration = configuration
    self.keys = keys
    self.keyControl = keyControl
    self.workers = workers.group()
    leaderWorkers = workers.group()
    let clock = workers.clock
    let logger = workers.logger
    uploadsInMemory = Self.gate("uploads", configuration.maximumUploadBytesInMemory)
    fetchesInMemory = Self.gate("objects being fetched", configuration.maximumFetchBytesInMemory)
    lock = try Self.lock(directory)
    let state = try await Self.openState(node, cluster, directory, configuration, audit)
    self.state = state
    // The guard holds the voter's log, so the voter must not hold the guard.
    let notifyGuard = Locked<@Sendable () -> Void>({})
    let voter = try await Self.openVoter(
      node, cluster, directory, configuration, keys: keys, state: state, dialer: peers ?? dialer,
      logger: logger, leadership: leadership, notifyGuard: notifyGuard, onHalt: onHalt)
    self.voter = voter
    comparison = StateComparison(logger: logger)
    slaves = SlaveDirectory(
      configuration.slaves, cluster: cluster, dialer: dialer,
      repairAfter: configuration.repair.repairAfter, bad: bad, clock: clock, logger: logger)
    let consensusLog = ConsensusLog(driver: voter.driver)
    let restores = RestoreGuard(log: consensusLog, state: state, slaves: slaves, logger: logger)
    self.restores = restores
    notifyGuard.withLock { $0 = { [weak restores] in restores?.leadershipChanged() } }
    let roots = RootSource(keyControl, dialer, cluster: cluster, keys: keys, bulletin: bulletin)
    let blocks = BlockSender(
      state: state, slaves: slaves, roots: roots, keys: keys, restores: restores,
      placement: configuration.placement)
    log = GuardedLog(
      log: consensusLog, groups: ProposalGroups(append: consensusLog.append), restores: restores,
      state: state, blocks: blocks, highestLevel: configuration.highestLevel)
    journal = JournalKeeper(
      RestoreCompletion(blocks, log: log, keys: keys, keyControl: keyControl, bulletin: bulletin),
      leadership: leadership, trail: audit, mastersFollow: voter.mastersFollow)
    let validator = Self.makeValidator(configuration, state, keys, bulletin, audit)
    consensus = Self.makeConsensus(
      configuration, voter, state, directory: directory, validator: validator, restores: restores,
      comparison: comparison, keys: keys)
    reader = ShadowReader(
      slaves: slaves, state: state, bad: bad, hedgeAfter: configuration.hedgeAfter, logger: logger)
    uploads = UploadPipeline(
      configuration: configuration, state: state, log: log, slaves: slaves, keys: keys,
      active: activeUploads, logger: logger)
    fetches = FetchPipeline(reader: reader, state: state, keys: keys)
    sweeper = Sweeper(
      state: state, log: log, slaves: slaves, active: activeUploads, activeMoves: activeMoves,
      logger: logger)
    survey = RepairSurvey(reader: reader, keys: keys)
    let reconciler = ShadowReconciler(
      state: state, log: log, slaves: slaves, bad: bad, trail: audit, logger: logger)
    repair = Self.makeRepair(
      configuration, reader, survey, reconciler, active: activeMoves, foreground: foreground, clock)
    expiry = Expiry(
      undoDays: configuration.undoDays, state: state, log: log, keys: keys, audit: audit,
      deletionLimit: DeletionLimit(state: state, slaves: slaves, bulletin: bulletin))
    upkeep = RecordUpkeep(configuration: configuration, state: state, log: log, keys: keys)
    erasures = OrderedErasure(upkeep: upkeep, reconciler: reconciler, journal: journal)
    removalAlarms = RemovalAlarms(undoDays: configuration.undoDays, audit: audit)
  }

  var poller: SlavePoller {
    SlavePoller(state: state, slaves: slaves, restores: restores)
  }

  private var forecast: Forecast { Forecast(state: state, memory: growth) }

  private var toleranceSurvey: ToleranceSurvey {
    ToleranceSurvey(
      configured: configuration.placement.leastTolerance, state: state, keys: keys,
      leadership: leadership, finding: foundTolerance)
  }

  private var voterCalls: VoterCalls {
    VoterCalls(
      node: node, configuration: configuration, state: state, log: log, voter: voter,
      keyControl: keyControl, bulletin: bulletin, logger: logger, isChangingVoters: isChangingVoters
    )
  }

  private var rosterCalls: RosterCalls {
    RosterCalls(
      state: state, log: log, slaves: slaves, bad: bad, bulletin: bulletin, logger: logger
    )
  }

  var duties: LeaderDuties {
    LeaderDuties(
      configuration: configuration, state: state, log: log, voter: voter, restores: restores,
      keys: keys, comparison: comparison, sweeper: sweeper, repair: repair, upkeep: upkeep,
      toleranceSurvey: toleranceSurvey, forecast: forecast, expiry: expiry,
      erasures: erasures, journal: journal,
      newcomers: Newcomers(roster: rosterCalls, voters: voterCalls),
      auditCollector: auditCollector, date: SteadyDate(folder: directory), workers: leaderWorkers,
      closedAt: closedAt)
  }

  private var auditCollector: AuditCollector {
    AuditCollector(
      keyControl: keyControl, bulletin: bulletin, state: state, log: log,
      rootSender: journal.rootSender, mastersFollow: voter.mastersFollow)
  }

  private static func lock(_ directory: String) throws -> any DiskLock {
    guard let lock = try Runtime.disk.lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "another master uses \(directory)")
    }
    return lock
  }

  private static func gate(_ name: String, _ bytes: Int) -> AdmissionGate {
    AdmissionGate(
      name: name, places: maximumObjectsInMemory, bytes: bytes, queueLimit: maximumWaitingCalls)
  }

  private static func voters(_ node: String, _ configuration: MasterConfiguration) -> [Voter] {
    configuration.voters.isEmpty
      ? [Voter(id: NodeID(node), role: .data)] : configuration.voters
  }

  private static func openState(
    _ node: String, _ cluster: String, _ directory: String, _ configuration: MasterConfiguration,
    _ audit: (any AuditTrail)?
  ) async throws -> ClusterState {
    try await blocking { try RecoveryFolder.finish(in: directory) }
    if configuration.voters.isEmpty && !ConsensusFolder.exists(in: directory)
      && !hasState(directory)
    {
      try await ConsensusFolder.create(
        in: directory, cluster: cluster, node: node, voters: voters(node, configuration))
    }
    return try await blocking {
      try ClusterState(
        path: directory + "/state.sqlite", keptChanges: configuration.keptChanges,
        highestLevel: configuration.highestLevel, audit: audit)
    }
  }

  private static func openVoter(
    _ node: String, _ cluster: String, _ directory: String, _ configuration: MasterConfiguration,
    keys: KeySource, state: ClusterState, dialer: Dialer, logger: Logger,
    leadership: LeadershipWatch, notifyGuard: Locked<@Sendable () -> Void>,
    onHalt: @escaping @Sendable (String) -> Void
  ) async throws -> ConsensusNode<ClusterState> {
    try await ConsensusNode(
      node: node, cluster: cluster, directory: directory, role: .data,
      voters: voters(node, configuration),
      configuration: configuration.consensus(tagging: keys),
      machine: state, state: try await state.base(), dialer: dialer, logger: logger,
      onLeadership: {
        leadership.set($0)
        notifyGuard.withLock { $0 }()
      },
      onHalt: leadership.ending(before: onHalt))
  }

  private static func makeConsensus(
    _ configuration: MasterConfiguration, _ voter: ConsensusNode<ClusterState>,
    _ state: ClusterState, directory: String, validator: EntryValidator, restores: RestoreGuard,
    comparison: StateComparison, keys: KeySource
  ) -> ConsensusService<ClusterState> {
    ConsensusService(
      driver: voter.driver, links: voter.links, highestLevel: configuration.highestLevel,
      directory: directory, marks: { await state.marks() },
      alarms: { [validator.alarm, restores.alarm, comparison.alarm, keys.alarm] },
      validator: validator.check)
  }

  private static func makeValidator(
    _ configuration: MasterConfiguration, _ state: ClusterState, _ keys: KeySource,
    _ bulletin: Locked<Bulletin?>, _ audit: (any AuditTrail)?
  ) -> EntryValidator {
    EntryValidator(
      keys: keys, bulletin: bulletin, undoDays: configuration.undoDays, audit: audit,
      applied: { try await state.read { try $0.appliedTime() } })
  }

  private static func makeRepair(
    _ configuration: MasterConfiguration, _ reader: ShadowReader, _ survey: RepairSurvey,
    _ reconciler: ShadowReconciler, active: ActiveSet<PendingMove>, foreground: ForegroundGauge,
    _ clock: any Clock
  ) -> ClusterRepair {
    let state = survey.state
    let log = reconciler.log
    let slaves = survey.slaves
    let bad = survey.bad
    let mover = ShadowMover(
      placement: configuration.placement, state: state, log: log, slaves: slaves,
      keys: survey.keys, reader: reader, bad: bad, active: active, progress: RepairProgress())
    return ClusterRepair(
      state: state, slaves: slaves, survey: survey,
      reconciler: reconciler,
      adoption: ShadowAdoption(
        state: state, log: log, slaves: slaves, keys: survey.keys, bad: bad, reader: reader,
        logger: survey.logger),
      mover: mover, pace: RepairPace(configuration.repair, foreground: foreground),
      configuration: configuration.repair, clock: clock, logger: survey.logger)
  }

  /// Returns the signed list of the cluster's keys from the master's state in `directory`, or nil
  /// if there is none. The daemon sends it with its first request to the key control entity.
  public static func storedInventory(in directory: String) async throws -> SignedInventory? {
    guard hasState(directory), try !RecoveryFolder.isPending(in: directory) else { return nil }
    return try await blocking {
      try StateMachine(path: directory + "/state.sqlite").keyTable.inventory()
    }
  }

  private static func hasState(_ directory: String) -> Bool {
    (try? Runtime.disk.open(directory + "/state.sqlite", mode: .readOnly)) != nil
  }

  // MARK: Start and stop

  /// Starts the master: it joins the consensus, polls the slaves once, and starts its workers.
  public func start() async {
    await startLog()
    try? await poller.poll()
    poller.start(on: workers, leadership: leadership)
    journal.start(on: workers, restores: restores)
    duties.follow(leadership, on: workers)
    FollowerChecks(reconciler: erasures.reconciler, leadership: leadership).start(
      on: workers)
    state.checkpointWhenQuiet(on: workers)
    // This runs on followers too, because the leader may be stolen.
    workers.start(Worker("removals", every: .seconds(10), priority: .utility, isLight: true)) {
      [self] in
      try await removalAlarms.check(state)
      return .idle
    }
  }

  /// Joins the consensus. A master that is alone leads when this returns.
  func startLog() async {
    voter.start()
    // An installed snapshot fills its own index. The later steps only retry after a failure.
    workers.start(Worker("search index", every: .seconds(5), isLight: true)) { [self] in
      let begin = workers.clock.now
      guard await !state.canSearch, try await state.fillIndex() else { return .idle }
      let milliseconds = (workers.clock.now - begin).wholeMilliseconds
      logger.notice("search index ready", metadata: ["after_milliseconds": "\(milliseconds)"])
      return .idle
    }
    guard await voter.isAlone else { return }
    await leadership.waitUntilLeading()
    try? await Backoff(first: .milliseconds(10), longest: .seconds(1)).run {
      try await log.readBarrier()
    } shouldRetry: {
      ($0 as? RPCError)?.reason != .logFailed
    }
  }

  public func follow(_ bulletin: Bulletin) { self.bulletin.withLock { $0 = bulletin } }

  /// Returns whether this master may tell the KCE that it has applied a bulletin, the KCE's
  /// published state. That is so once enough slaves store the version of the root that the bulletin
  /// names. Only then would a restore keep the bulletin's changes of keys, grants or members.
  public func confirms(_ bulletin: Bulletin) async -> Bool {
    // Readers that wait for changes must learn of new grants.
    state.news.signal()
    return await journal.rootSender.hasSent(serial: bulletin.rootSerial)
  }

  public func voters() async -> [String] { await voter.names }

  /// Returns what the leader reports to the key control entity: the voters, the slaves, how many
  /// records still need old keys, and the progress of erasures. `erasure` is the KCE's order to
  /// erase files that the leader must carry out now, if there is one.
  ///
  /// Returns nil unless this master leads, and the slaves have confirmed that its state is not an
  /// outdated copy.
  public func leaderReport(erasure: Erasure?) async -> LeaderReport? {
    await duties.report(erasure: erasure)
  }

  /// Transfers the leadership to another master before this one shuts down, so that clients need
  /// not wait for an election. Transfers nothing if this master is alone or does not lead.
  public func handOver() async {
    // The calls that wait for changes would delay the stop.
    defer { state.news.signal() }
    if leadership.period != nil, restores.isSound { await auditCollector.collectLast() }
    await poller.sendMark()
    await transferLeadership()
  }

  /// Lets another master lead, if this one leads and is not alone.
  func transferLeadership() async {
    guard await !voter.isAlone else { return }
    let driver = voter.driver
    guard await driver.status().leadership.role == .leader else { return }
    driver.transfer(to: nil)
    for _ in 0..<100 {
      try? await Runtime.clock.sleep(for: .milliseconds(10))
      if await driver.status().leadership.role != .leader { return }
    }
    logger.warning("no other master took over the leadership")
  }

  /// Stops the workers and closes all files. Call it after the server has drained: nothing
  /// can be proposed afterwards.
  public func stop() async {
    await poller.sendMark()
    leadership.end()
    await workers.stop()
    await leaderWorkers.stop()
    for slave in slaves.slaves.values { slave.channel.close() }
    await log.close()
    await state.close()
    lock.release()
  }

  public func register(on router: inout Router) {
    let queries = StateQueries(
      state: state, keys: keys, gate: queries, readFeatures: journal.sender.features.read)
    let served = CompleteLog(log: log, completion: journal.completion)
    UploadCalls(
      undoDays: configuration.undoDays, log: served, queries: queries, survey: survey,
      progress: repair.progress, uploads: uploads, uploadsInMemory: uploadsInMemory,
      foreground: foreground,
      deletionLimit: DeletionLimit(state: state, slaves: slaves, bulletin: bulletin)
    ).register(on: &router)
    ReadCalls(log: served, queries: queries, fetches: fetches, foreground: foreground).register(
      on: &router)
    FetchCalls(
      log: served, queries: queries, fetches: fetches, fetchesInMemory: fetchesInMemory,
      foreground: foreground
    ).register(on: &router)
    RowCalls(expiry: expiry, log: served, queries: queries).register(on: &router)
    AuditCalls(log: log, state: state, reader: journal.sender.audit).register(on: &router)
    CodeCalls(log: served, queries: queries).register(on: &router)
    OperatorCalls(
      node: node, configuration: configuration, state: state, log: log, slaves: slaves,
      journal: journal, keys: keys, survey: survey, toleranceSurvey: toleranceSurvey,
      forecast: forecast, repair: repair, logger: logger, poller: poller
    ).register(on: &router)
    ObjectExplanation(
      state: state, log: log, slaves: slaves, bad: bad, keys: keys, reader: reader, survey: survey,
      repair: repair
    ).register(on: &router)
    rosterCalls.register(on: &router)
    voterCalls.register(on: &router)
    consensus.register(on: &router)
  }
}
