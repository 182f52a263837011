import Base
import Consensus
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Raft

/// The background jobs that only the leader runs.
struct LeaderDuties: Sendable {
  let configuration: MasterConfiguration
  let state: ClusterState
  let log: any ReplicatedLog
  let voter: ConsensusNode<ClusterState>
  let restores: RestoreGuard
  let keys: KeySource
  let comparison: StateComparison
  let sweeper: Sweeper
  let repair: ClusterRepair
  let upkeep: RecordUpkeep
  let toleranceSurvey: ToleranceSurvey
  let forecast: Forecast
  let expiry: Expiry
  let erasures: OrderedErasure
  let journal: JournalKeeper
  let newcomers: Newcomers
  let auditCollector: AuditCollector
  /// Observes the date, by which the audit expires.
  let date: SteadyDate
  /// The group of the leader's workers. Only this type starts and stops it.
  let workers: Workers
  /// The end of the log when this master first saw each closed threshold key.
  let closedAt: Locked<[KeyID: UInt64]>

  /// Starts the jobs whenever this master becomes the leader, and stops them when it no longer
  /// leads. Stop `supervisor` before ``workers``.
  func follow(_ leadership: LeadershipWatch, on supervisor: Workers) {
    var period: Int? = nil
    var hasStarted = false
    let backoff = Backoff(first: .milliseconds(10), longest: .seconds(1))
    let worker = Worker(
      "leadership", every: .seconds(60), wakeOn: leadership.changes, backoff: backoff)
    supervisor.start(worker) {
      if case let current = leadership.period, current != period {
        await workers.stop()
        period = current
        hasStarted = false
        // Compare even while the state is refused: the voters may be restored from different
        // copies.
        if period != nil { startComparingStates() }
      }
      guard period != nil, !hasStarted else { return .idle }
      // The entries that earlier leaders committed must be applied first.
      try await log.readBarrier()
      await start()
      hasStarted = true
      return .idle
    }
  }

  private func start() async {
    startWhileSound("sweep", every: .seconds(5)) { try await sweeper.sweep() }
    startWhileSound("erasure") { try await erasures.carryOut() }
    journal.completion.start(on: workers) { restores.isSound }
    startWhileSound("expiry") { try await expiry.run() }
    startWhileSound("checkpoint") {
      try await journal.checkpointIfDue(at: workers.clock.wallTime())
    }
    let retries = Backoff(first: .seconds(1), longest: .seconds(5))
    workers.start(Worker("newcomers", every: .seconds(1), backoff: retries, isLight: true)) {
      // Only a slave can show that the state is sound.
      if restores.isSound || newcomers.roster.slaves.slaves.isEmpty { try await newcomers.add() }
      return .idle
    }
    startWhileSound("rewrap") { try await upkeep.rewrapThresholds() }
    workers.start(Worker("configured slaves", every: .milliseconds(100))) {
      try await recordConfiguredSlaves() ? .done : .idle
    }
    expiry.startTicking(on: workers) { restores.isSound }
    auditCollector.start(on: workers) { restores.isSound }
    let hour = Duration.hours(1)
    workers.start(Worker("expiry of kept audit", every: hour, after: hour)) {
      if restores.isSound { try await expiry.dropAudit(by: date, at: workers.clock.wallTime()) }
      return .idle
    }
    startStoringInventory()
    toleranceSurvey.start(on: workers)
    forecast.start(on: workers)
    await repair.start(on: workers)
  }

  private func startComparingStates() {
    let pause = Duration.seconds(5)
    workers.start(
      Worker("state comparison", every: pause, after: pause, priority: .utility, isLight: true)
    ) {
      comparison.compare(await state.marks(), with: await voter.marksOfOthers())
      return .idle
    }
  }

  /// Starts a worker that skips its step while the state may be an older copy.
  private func startWhileSound(
    _ name: String, every interval: Duration = .seconds(1),
    _ step: @escaping @Sendable () async throws -> Void
  ) {
    workers.start(Worker(name, every: interval, isLight: true)) {
      if restores.isSound { try await step() }
      return .idle
    }
  }

  /// Copies the slaves in this leader's configuration file to the log, so that other masters need
  /// no list. Returns false if it must wait until the slaves have confirmed the state.
  @discardableResult
  func recordConfiguredSlaves() async throws -> Bool {
    // New entries could make a restored state look as long as the one that it replaced.
    guard restores.isSound else { return false }
    for slave in try await state.roster().unrecorded(of: configuration.slaves) {
      try await log.propose(.addSlave(AddSlave(slave: slave.entry, configured: true))).check()
    }
    return true
  }

  private func startStoringInventory() {
    var isSent = false
    var stored: [UInt8]? = nil
    workers.start(Worker("key inventory", every: .seconds(1), priority: .utility, isLight: true)) {
      // The key control entity rotates keys only after a master has sent it the inventory.
      if !exchange(&isSent, with: true) {
        try await keys.refresh(inventory: try? await state.inventory())
      }
      let inventory = keys.ring.inventory?.inventory
      if inventory != stored { try await upkeep.storeInventory() }
      stored = inventory
      return .idle
    }
  }

  /// Returns the leader's report to the key control entity, or nil unless this master leads and the
  /// slaves have confirmed its state.
  func report(erasure: Erasure?) async -> LeaderReport? {
    let outcome = erasures.follow(erasure)
    let status = await voter.driver.status()
    guard status.leadership.role == .leader, restores.isSound, (try? await log.readBarrier()) != nil
    else { return nil }
    // A master needs the threshold key for the MACs of the entries that it lacks.
    let shared = status.peers.filter { $0.voter.role == .data }.map(\.match).min() ?? .max
    let closed = keys.ring.closed.filter { key in
      key.kind != .threshold
        || closedAt.withLock {
          $0[key.id] = $0[key.id] ?? status.last.index
          return $0[key.id]!
        } <= shared
    }
    let configured = configuration.slaves
    return try? await state.read { machine in
      // Only committed changes of the voters may revoke anybody.
      let base = try machine.base()
      let roster = try machine.slaveTable.roster()
      return LeaderReport(
        voters: base.membership.everyone.map(\.id.name).sorted(),
        slaves: roster.inUse + roster.unrecorded(of: configured).map(\.node),
        appliedIndex: base.position.index,
        usage: try machine.keyTable.usage(of: closed).map(machine.blockTable.adding),
        erasure: outcome, completedOrders: try machine.erasureTable.numbers(limit: 1000),
        level: try machine.level(), heldSites: try machine.heldSites())
    }
  }
}
