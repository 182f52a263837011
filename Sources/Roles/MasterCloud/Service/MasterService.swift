import Base
import Consensus
import Enrollment
import Logging
import Messages
import RPC
import Raft

/// A master: the replicated state, the slaves, and the methods of the service MasterCloud.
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
  let leadership: LeadershipWatch
  let comparison: StateComparison
  let slaves: SlaveDirectory
  let restores: RestoreGuard
  let bad = BadShadows()
  let keys: KeySource
  let reader: ShadowReader
  let survey: RepairSurvey
  let repair: ClusterRepair
  private let foreground = ForegroundGauge()
  let uploads: UploadPipeline
  let fetches: FetchPipeline
  let sweeper: Sweeper
  let logger: Logger
  let uploadsInMemory: AdmissionGate
  let fetchesInMemory: AdmissionGate
  /// Bounds concurrent queries of the state, because log entries are applied between their steps.
  let queries = AdmissionGate(
    name: "queries of the state", places: 16, bytes: 1, queueLimit: 4096)
  /// One `SetCodes` is as much work as many uploads, so only a few are in the log at a time.
  let recodings = AdmissionGate(name: "new codes", places: 2, bytes: 1, queueLimit: 256)
  /// Whether the state is being copied for a backup.
  let isCopying = Locked(false)
  /// Whether the voters or the level are being changed.
  let isChangingVoters = Locked(false)
  let erasing = Locked(ErasureWork())
  private let background = Locked<[Task<Void, Never>]>([])

  private static let maximumImagesInMemory = 1024
  private static let maximumWaitingCalls = 1024

  /// Opens the state and the log in `directory`, which must exist.
  ///
  /// A master that is alone creates its log on the first start. The logs of several masters are
  /// created once, by ``ConsensusFolder/create(in:cluster:node:members:)``.
  ///
  /// - Parameters:
  ///   - dialer: Connects to the slaves.
  ///   - peers: Connects to the other masters and the witness; nil: `dialer` does.
  ///   - clock: Measures how long slaves are silent.
  ///   - onHalt: Called when this master leaves the consensus for good and must be restarted.
  public init(
    node: String, cluster: String, directory: String, configuration: MasterConfiguration,
    keys: KeySource, dialer: Dialer, peers: Dialer? = nil, clock: any Clock = SystemClock(),
    logger: Logger, onHalt: @escaping @Sendable (String) -> Void = { _ in }
  ) async throws {
    self.node = node
    self.directory = directory
    self.configuration = configuration
    self.keys = keys
    self.logger = logger
    uploadsInMemory = Self.gate("uploads", configuration.maximumUploadBytesInMemory)
    fetchesInMemory = Self.gate("images being fetched", configuration.maximumFetchBytesInMemory)
    guard let lock = try SystemDisk().lock(directory + "/master.lock") else {
      throw RPCError(.inUse, "another master uses \(directory)")
    }
    self.lock = lock
    let state = try await Self.openState(node, cluster, directory, configuration)
    self.state = state
    let leadership = LeadershipWatch()
    self.leadership = leadership
    // The guard needs the voter's log, and the voter reports to the guard.
    let reported = Locked<RestoreGuard?>(nil)
    let voter = try await ConsensusNode(
      node: node, cluster: cluster, directory: directory, role: .data,
      members: Self.members(node, configuration), configuration: configuration.consensus,
      machine: state, state: try await state.base(), dialer: peers ?? dialer, logger: logger,
      onLeadership: {
        leadership.set($0)
        reported.withLock { $0 }?.leadershipChanged()
      },
      onHalt: {
        // This master never leads again: release everything that waits for that.
        leadership.end()
        onHalt($0)
      })
    self.voter = voter
    let comparison = StateComparison(logger: logger)
    self.comparison = comparison
    let slaves = SlaveDirectory(
      configuration.slaves, cluster: cluster, dialer: dialer,
      repairAfter: configuration.repair.repairAfter, bad: bad, clock: clock, logger: logger)
    self.slaves = slaves
    let consensusLog = ConsensusLog(driver: voter.driver)
    let restores = RestoreGuard(log: consensusLog, state: state, slaves: slaves, logger: logger)
    self.restores = restores
    reported.withLock { $0 = restores }
    log = GuardedLog(log: consensusLog, restores: restores, state: state)
    consensus = ConsensusService(
      driver: voter.driver, links: voter.links, highestLevel: configuration.highestLevel,
      directory: directory, marks: { await state.marks() },
      alarm: {
        [restores.alarm, comparison.alarm, keys.alarm].filter { !$0.isEmpty }
          .joined(separator: "; ")
      })
    let (activeUploads, activeMoves) = (ActiveSet<PendingUpload>(), ActiveSet<PendingMove>())
    reader = ShadowReader(
      slaves: slaves, state: state, bad: bad, hedgeAfter: configuration.hedgeAfter, logger: logger)
    uploads = UploadPipeline(
      configuration: configuration, state: state, log: log, slaves: slaves, keys: keys,
      active: activeUploads, logger: logger)
    fetches = FetchPipeline(reader: reader, state: state, keys: keys)
    sweeper = Sweeper(
      state: state, log: log, slaves: slaves, active: activeUploads, activeMoves: activeMoves,
      logger: logger)
    survey = RepairSurvey(state: state, slaves: slaves, bad: bad, keys: keys, logger: logger)
    repair = Self.makeRepair(
      configuration, log, reader, survey, active: activeMoves, foreground: foreground)
  }

  private static func gate(_ name: String, _ bytes: Int) -> AdmissionGate {
    AdmissionGate(
      name: name, places: maximumImagesInMemory, bytes: bytes, queueLimit: maximumWaitingCalls)
  }

  private static func members(_ node: String, _ configuration: MasterConfiguration) -> [Member] {
    configuration.members.isEmpty
      ? [Member(id: NodeID(node), role: .data)] : configuration.members
  }

  private static func openState(
    _ node: String, _ cluster: String, _ directory: String, _ configuration: MasterConfiguration
  ) async throws -> ClusterState {
    try await offload { try RecoveryFolder.finish(in: directory) }
    if configuration.members.isEmpty && !ConsensusFolder.exists(in: directory)
      && !hasState(directory)
    {
      try await ConsensusFolder.create(
        in: directory, cluster: cluster, node: node, members: members(node, configuration))
    }
    return try await offload {
      try ClusterState(
        path: directory + "/state.sqlite", keptChanges: configuration.keptChanges,
        highestLevel: configuration.highestLevel)
    }
  }

  private static func makeRepair(
    _ configuration: MasterConfiguration, _ log: any ReplicatedLog, _ reader: ShadowReader,
    _ survey: RepairSurvey, active: ActiveSet<PendingMove>, foreground: ForegroundGauge
  ) -> ClusterRepair {
    let (state, slaves, bad) = (survey.state, survey.slaves, survey.bad)
    let mover = ShadowMover(
      placement: configuration.placement, state: state, log: log, slaves: slaves,
      keys: survey.keys, reader: reader, bad: bad, active: active, progress: RepairProgress())
    return ClusterRepair(
      state: state, slaves: slaves, survey: survey,
      audit: SlaveAudit(state: state, slaves: slaves, bad: bad, logger: survey.logger),
      adoption: ShadowAdoption(
        state: state, log: log, slaves: slaves, keys: survey.keys, bad: bad,
        logger: survey.logger),
      mover: mover, pace: RepairPace(configuration.repair, foreground: foreground),
      configuration: configuration.repair, logger: survey.logger)
  }

  /// The signed inventory of keys in the state in `directory`; nil if there is none. The daemon
  /// sends it with its first request to the key control entity.
  public static func storedInventory(in directory: String) async throws -> SignedInventory? {
    guard hasState(directory), try !RecoveryFolder.isPending(in: directory) else { return nil }
    return try await offload { try StateMachine(path: directory + "/state.sqlite").inventory() }
  }

  private static func hasState(_ directory: String) -> Bool {
    (try? SystemDisk().open(directory + "/state.sqlite", mode: .readOnly)) != nil
  }

  // MARK: Start and stop

  /// Joins the consensus, polls the slaves once, and starts the background tasks, which run until
  /// ``stop()``.
  public func start() async {
    await startLog()
    await pollSlaves()
    let polling = Task {
      for number in 1... {
        try? await Task.sleep(for: .seconds(1))
        if Task.isCancelled { return }
        await self.pollSlaves(sendsMark: number % Self.pollsForEachMark == 0)
      }
    }
    let leading = Task { await runLeaderTasks() }
    background.withLock { $0 += [polling, leading] }
  }

  /// Joins the consensus. A master that is alone leads when this returns.
  func startLog() async {
    voter.start()
    let indexing = Task { [state, logger] in await Self.fillIndex(of: state, logger) }
    background.withLock { $0.append(indexing) }
    guard await voter.isAlone else { return }
    await leadership.waitUntilLeading()
    await Self.waitUntilCurrent(log)
  }

  private static func fillIndex(of state: ClusterState, _ logger: Logger) async {
    let clock = SystemClock()
    let begin = clock.monotonicNanoseconds()
    guard await state.fillIndex() else { return }
    let milliseconds = (clock.monotonicNanoseconds() - begin) / 1_000_000
    logger.notice("search index ready", metadata: ["after_milliseconds": "\(milliseconds)"])
  }

  /// Transfers the leadership to another master before the server drains, so that clients need not
  /// wait for an election.
  public func handOver() async {
    guard await !voter.isAlone else { return }
    let driver = voter.driver
    guard await driver.status().leadership.role == .leader else { return }
    driver.transfer(to: nil)
    for _ in 0..<100 {
      try? await Task.sleep(for: .milliseconds(10))
      if await driver.status().leadership.role != .leader { return }
    }
    logger.warning("no other master took over the leadership")
  }

  /// Stops the background tasks and closes all files. Call it after the server has drained: nothing
  /// can be proposed afterwards.
  public func stop() async {
    let tasks = background.withLock { $0 }
    leadership.end()
    for task in tasks { task.cancel() }
    for task in tasks { await task.value }
    for slave in slaves.slaves.values { slave.channel.close() }
    await log.close()
    lock.release()
  }

  public func register(on router: inout Router) {
    router.streaming(MasterCloudMethods.putImage) { call in
      try await self.foreground.run { try await self.putImage(call) }
    }
    router.unary(MasterCloudMethods.hasImages) { try await self.hasImages($0, $1) }
    router.streaming(MasterCloudMethods.searchImages) { call in
      try await self.foreground.run { try await self.searchImages(call) }
    }
    router.streaming(MasterCloudMethods.fetchImage) { call in
      try await self.foreground.run { try await self.fetchImage(call) }
    }
    router.streaming(MasterCloudMethods.streamChanges) { try await self.streamChanges($0) }
    router.streaming(MasterCloudMethods.fetchRegions) { try await self.fetchRegions($0) }
    router.unary(MasterCloudMethods.reportResults) { try self.reportResults($0, $1) }
    router.unary(MasterCloudMethods.listImages) { try await self.listImages($0, $1) }
    router.unary(MasterCloudMethods.clusterStatus) { _, _ in try await self.status() }
    registerRecordMethods(on: &router)
    registerOperatorMethods(on: &router)
    registerSlaveMethods(on: &router)
    registerVoterMethods(on: &router)
    consensus.register(on: &router)
  }
}
