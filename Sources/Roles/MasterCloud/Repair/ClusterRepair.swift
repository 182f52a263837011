import Base
import Enrollment
import Logging
import MasterState
import Messages
import RPC

/// Keeps every object at its full number of shadows, the most endangered objects first. Only the
/// leader runs it.
///
/// It has no persistent state. The work follows from the replicated placements, the operators'
/// decisions and the slaves' health, so a new leader continues where the last one stopped.
actor ClusterRepair {
  private let placement: PlacementPolicy
  private let state: ClusterState
  private let slaves: SlaveDirectory
  private let bad: BadShadows
  private let survey: RepairSurvey
  private let reconciler: ShadowReconciler
  private let adoption: ShadowAdoption
  private let mover: ShadowMover
  private let pace: RepairPace
  private let configuration: RepairConfiguration
  private let logger: Logger
  private let clock: any Clock
  nonisolated let progress: RepairProgress

  /// The facts on which a survey depends. A change makes a new survey worthwhile.
  private struct Situation: Equatable {
    /// Lost slaves and slaves that are being drained. They determine the order of repairs.
    var unusable: [String: SlaveAvailability]
    var away: Set<String>
    /// Slaves that accept shadows.
    var accepting: Set<String>
    var badInsertions: UInt64
  }

  private var surveyed: Situation?
  /// The monotonic time before which only a change in `unusable`, or the return of a slave while
  /// files are lost, starts a new survey. A survey of many objects is slow.
  private var surveyIsFreshUntil: Instant?
  /// When a survey is due even if the situation stays the same; nil for never.
  private var nextSurvey: Instant?
  private var logged: (objects: Int, lost: Int)?
  private var nextBalance: Instant?
  private var reconciliations: [String: (arrivals: UInt64, at: Instant)] = [:]
  private var listedBad: [String: (count: UInt64, at: Instant)] = [:]

  private static let pause = Duration.seconds(1)
  private static let balanceBatch = 64
  /// The number of pages of 256 shadows that are searched for one batch of balancing moves.
  private static let balancePages = 16

  init(
    state: ClusterState, slaves: SlaveDirectory, survey: RepairSurvey, reconciler: ShadowReconciler,
    adoption: ShadowAdoption, mover: ShadowMover, pace: RepairPace,
    configuration: RepairConfiguration,
    clock: any Clock, logger: Logger
  ) {
    placement = mover.placement
    self.state = state
    self.slaves = slaves
    bad = mover.bad
    self.survey = survey
    self.reconciler = reconciler
    self.adoption = adoption
    self.mover = mover
    self.pace = pace
    self.configuration = configuration
    self.clock = clock
    self.logger = logger
    progress = mover.progress
    nextSurvey = clock.now
  }

  /// Repairs, drains, balances and reconciles until the workers stop.
  func start(on workers: Workers) {
    // Forget earlier reconciliations: another leader may have found missing shadows and not
    // repaired them.
    reconciliations = [:]
    // The end of the last leadership may have cancelled repairs.
    surveyed = nil
    // Reconcile even if repair is off. Otherwise deleted shadows that objects need would expire.
    workers.start(Worker("slave audit", every: Self.pause, priority: .utility, isLight: true)) {
      await self.inspectSlaves(on: workers)
      return .idle
    }
    guard configuration.isOn else { return }
    workers.start(Worker("repair", every: Self.pause, priority: .utility, isLight: true)) {
      try await self.round()
      return .idle
    }
  }

  /// Inspects each slave in a worker of its own, so that a slow one delays no other.
  private func inspectSlaves(on workers: Workers) {
    let running = Set(workers.statuses.map(\.name))
    for slave in slaves.slaves.keys where !running.contains("audit of \(slave)") {
      workers.start(
        Worker("audit of \(slave)", every: Self.pause, priority: .utility, isLight: true)
      ) { [self] in
        guard slaves.slaves[slave] != nil else { return .done }
        if slaves.isReachable(slave) { await inspect(slave) }
        return .idle
      }
    }
  }

  /// Surveys the objects if the situation changed, repairs what the survey found, then balances.
  ///
  /// - Parameter isForced: Survey even if nothing changed.
  func round(isForced: Bool = false) async throws {
    do {
      let situation = situation
      let began = clock.now
      let isDue = nextSurvey.map { began >= $0 } ?? false
      if isForced || isStale(surveyed) || isDue {
        var findings = try await computeStream { [survey] in try await survey.run() }
        // Rebuilding a shadow that has only moved would cost more, and may be impossible.
        if try await adoption.adopt(for: findings.items.filter(\.hasLosses).map(\.id)) {
          findings = try await computeStream { [survey] in try await survey.run() }
        }
        surveyed = situation
        let ended = clock.now
        let rest = min(began.duration(to: ended) * 20, RepairPace.longestRest)
        let pause = max(configuration.retryAfter, rest)
        surveyIsFreshUntil = ended + max(Self.pause, rest)
        log(findings)
        // The status counts the lost files now, so the holes need not keep it unhealthy.
        bad.accept(findings.accepted)
        let (isDone, left) = try await computeStream { [findings] in
          await self.repair(findings.items)
        }
        // Survey again later if anything may change without an event: a failed repair may succeed,
        // an upload that chose a lost slave earlier may commit, a lost object may be deleted. Only
        // a survey forgets the bad shadows of a deleted object.
        let isFinal =
          left == 0 && findings.lostObjects == 0 && situation.unusable.isEmpty
          && situation.away.isEmpty && bad.all.isEmpty
        if isDone {
          nextSurvey = isFinal ? nil : clock.now + pause
          progress.endPass()
        } else {
          nextSurvey = ended
        }
      }
      if progress.status.pendingShadows == 0 { try await balanceIfDue() }
    } catch {
      nextSurvey = clock.now
      throw error
    }
  }

  private var situation: Situation {
    let availability = slaves.availability()
    let accepting = slaves.snapshots().filter { placement.accepts($0, for: .repair) }
    return Situation(
      unusable: availability.filter { $0.value == .lost || $0.value == .leaving },
      away: Set(availability.filter { $0.value == .away }.keys),
      accepting: Set(accepting.map(\.node)), badInsertions: bad.insertions)
  }

  /// Whether the repairs, or their order, may have changed since the survey.
  private func isStale(_ surveyed: Situation?) -> Bool {
    guard let surveyed else { return true }
    let now = situation
    if now.unusable != surveyed.unusable { return true }
    // The status and the alert must not keep showing files as lost that are back.
    if !surveyed.away.isSubset(of: now.away), progress.status.lostFiles > 0 { return true }
    guard let surveyIsFreshUntil else { return now != surveyed }
    return now != surveyed && clock.now >= surveyIsFreshUntil
  }

  private func log(_ findings: RepairSurvey.Findings) {
    let shadows = findings.items.reduce(0) { $0 + $1.shadows }
    progress.begin(
      files: findings.items.reduce(0) { $0 + $1.files }, shadows: shadows,
      bytes: findings.items.reduce(0) { $0 + $1.bytes },
      fewestLossesSurvived: findings.fewestLossesSurvived, lostFiles: findings.lostFiles)
    // Objects that cannot be repaired are in every survey. Log them once.
    let isNew = logged?.objects != findings.items.count || logged?.lost != findings.lostFiles
    logged = (findings.items.count, findings.lostFiles)
    if shadows > 0, isNew {
      logger.notice(
        "shadows need repair",
        metadata: [
          "objects": "\(findings.items.count)", "shadows": "\(shadows)",
          "lost_files": "\(findings.lostFiles)",
        ])
    }
  }

  // MARK: Repair and draining

  /// Repairs the objects, the last one first. Stops early if the situation changes, because the
  /// order may be wrong then.
  ///
  /// - Returns: Whether all objects were tried, and how many still need repair.
  private func repair(_ items: [RepairItem]) async -> (isDone: Bool, left: Int) {
    guard !items.isEmpty else { return (true, 0) }
    var left = 0
    var remaining = items[...]
    let mover = mover
    let pace = pace
    let progress = progress
    await withTaskGroup(of: Bool.self) { group in
      var running = 0
      while true {
        while running < configuration.parallel, !Task.isCancelled,
          !isStale(surveyed), let item = remaining.popLast()
        {
          running += 1
          group.addTask(priority: .utility) {
            // An object that survives no further loss is repaired without a rest.
            let outcome = await pace.work(rests: item.margin > 0 || !item.hasLosses) {
              let outcome = await mover.restore(item.id)
              return (outcome, outcome.bytes)
            }
            progress.finished(
              item.id, files: item.files, shadows: item.shadows, bytes: item.bytes,
              waiting: outcome.waiting, problem: outcome.problem)
            return outcome.problem == nil
          }
        }
        guard let isRepaired = await group.next() else { break }
        running -= 1
        if !isRepaired { left += 1 }
      }
    }
    let status = progress.status
    if remaining.isEmpty, left < items.count {
      logger.notice(
        "repair pass finished",
        metadata: [
          "shadows": "\(status.doneShadows)", "waiting": "\(status.waitingShadows)",
          "failed": "\(status.failedAttempts)", "lost_files": "\(status.lostFiles)",
        ])
    }
    return (remaining.isEmpty, left)
  }

  // MARK: Inspection of slaves

  /// Gets the slave's list of unreadable shadows. Reconciles the slave if it came back or if the
  /// last reconciliation is too old.
  func inspect(_ slave: String) async {
    let now = clock.now
    do {
      try await listBad(slave, now)
      let arrivals = slaves.arrivals(of: slave)
      let last = reconciliations[slave]
      guard
        last == nil || last!.arrivals != arrivals
          || now - min(now, last!.at) >= configuration.reconciliationInterval
      else { return }
      // There is no room for the findings of another reconciliation until repair makes some.
      guard !bad.isFull(for: slave) else { return }
      let result = try await computeStream { [reconciler] in try await reconciler.run(slave) }
      if result.isWhole { reconciliations[slave] = (arrivals, now) }
    } catch is CancellationError {
    } catch {
      logger.warning(
        "slave audit failed", metadata: ["slave": "\(slave)", "reason": "\(error)"])
    }
  }

  private func listBad(_ slave: String, _ now: Instant) async throws {
    let count = slaves.ownBadShadows(of: slave)
    guard count > 0 else {
      listedBad[slave] = nil
      return
    }
    if let last = listedBad[slave], last.count == count,
      now - min(now, last.at) < configuration.retryAfter
    {
      return
    }
    if try await reconciler.collectBadShadows(from: slave) { listedBad[slave] = (count, now) }
  }

  // MARK: Balance

  private func balanceIfDue() async throws {
    let now = clock.now
    let snapshots = slaves.snapshots()
    if let nextBalance, now < nextBalance { return }
    guard let step = placement.balanceStep(on: snapshots) else { return }
    nextBalance = now + configuration.retryAfter
    // Wait for the sweep: shadows that moved still count as stored on their old slave.
    guard try await state.garbage(on: step.source, limit: 1).isEmpty else { return }
    let chosen = try await chooseShadows(for: step, snapshots)
    guard !chosen.isEmpty else {
      // None of these shadows may go to the target: wait longer before the next search.
      nextBalance = now + configuration.retryAfter * 60
      return
    }
    logger.info(
      "shadows move for balance",
      metadata: [
        "from": "\(step.source)", "to": "\(step.target)", "shadows": "\(chosen.count)",
      ])
    progress.addBalancing(shadows: chosen.count, bytes: chosen.reduce(0) { $0 + $1.bytes })
    for item in chosen {
      var outcome = ShadowMover.Outcome()
      // Repairs come first: if the situation changed, skip the remaining moves.
      if !Task.isCancelled, !isStale(surveyed) {
        outcome = await pace.work { [mover] in
          let outcome = await mover.move(item.id, index: item.index, to: step.target)
          return (outcome, outcome.bytes)
        }
      }
      progress.finished(
        item.id, files: 0, shadows: 1, bytes: item.bytes, waiting: 0, problem: outcome.problem,
        isBalancing: true)
    }
  }

  private struct BalancedShadow {
    var id: ObjectID
    var index: UInt32
    /// The object's size. The shadow is smaller, so the batch cannot move too much.
    var bytes: UInt64
  }

  /// Chooses shadows that may move from the source to the target. The search begins at a random
  /// name, which selects objects at random.
  private func chooseShadows(
    for step: PlacementPolicy.BalanceStep, _ snapshots: [SlaveSnapshot]
  ) async throws -> [BalancedShadow] {
    let entropy = Runtime.entropy
    var chosen: [BalancedShadow] = []
    var bytes: UInt64 = 0
    var seen: Set<ObjectID> = []
    var after = entropy.bytes(16)
    for _ in 0..<Self.balancePages {
      let shadows = try await state.shadows(on: step.source, after: after, limit: 256)
      after = shadows.last?.name ?? []
      for sharing in try await state.sharings(of: shadows.map(\.objectID)) {
        guard chosen.count < Self.balanceBatch, bytes < step.bytes else { return chosen }
        let id = sharing.objectID
        guard seen.insert(id).inserted,
          let place = sharing.places.first(where: { $0.slave == step.source }),
          !ShadowName.hasHoles(place.name),
          !placement.places(
            for: [place.index], taken: TakenPlace.all(sharing.places), on: snapshots,
            purpose: .balance(target: step.target), entropy: entropy
          ).isEmpty
        else { continue }
        chosen.append(BalancedShadow(id: id, index: place.index, bytes: sharing.sealedBytes))
        bytes += sharing.sealedBytes
      }
    }
    return chosen
  }
}
