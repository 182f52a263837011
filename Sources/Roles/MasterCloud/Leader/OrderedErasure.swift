import Base
import MasterState
import Messages
import RPC

/// The leader's part in an erasure by officers (docs/design/archive.md, section 7). The key control
/// entity keeps the stage, and every step can be repeated.
struct OrderedErasure: Sendable {
  private struct Work {
    var erasure: Erasure?
    var outcome: ErasureOutcome?
  }

  /// The progress of the stage "deleting", after all objects are written anew.
  private struct Deletion {
    let journalPosition: UInt64
    /// The uploads that were pending at the start. One may be a refused rewrite that contains an
    /// erased file.
    let uploads: Set<PendingUpload>
    var done: [SlaveDeletion] = []
  }

  private let upkeep: RecordUpkeep
  let reconciler: ShadowReconciler
  private let journal: JournalKeeper
  private let work = Locked(Work())
  /// The progress of each order in the stage "deleting", by the number of the order.
  private let deletions = Locked<[UInt64: Deletion]>([:])

  private var state: ClusterState { reconciler.state }
  private var log: any ReplicatedLog { reconciler.log }
  /// The slaves that are not declared lost. They come from the directory, because a slave from a
  /// master's configuration file can have shadows before the roster has it.
  private var slaves: [SlaveHealth] {
    reconciler.slaves.summary([:]).filter { $0.condition != .lost }
  }

  init(upkeep: RecordUpkeep, reconciler: ShadowReconciler, journal: JournalKeeper) {
    self.upkeep = upkeep
    self.reconciler = reconciler
    self.journal = journal
  }

  /// Sets the erasure that the key control entity has assigned. Returns the outcome of its present
  /// stage, if there is one yet.
  func follow(_ erasure: Erasure?) -> ErasureOutcome? {
    work.withLock { work in
      if work.erasure != erasure { work = Work(erasure: erasure) }
      return work.outcome
    }
  }

  func carryOut() async throws {
    guard let erasure = work.withLock({ $0.erasure }), let order = erasure.order else { return }
    if erasure.stage != .deleting { deletions.withLock { $0[order.number] = nil } }
    var outcome = ErasureOutcome(number: order.number)
    if erasure.stage == .hiding {
      outcome = try await hide(order, isRepeated: erasure.outcome != nil)
    } else {
      outcome.awaitedObjects = try await state.read {
        try $0.erasureTable.objects(awaitedBy: order).map(\.bytes)
      }
      if erasure.stage == .waiting {
        let marks = erasure.outcome?.deletions ?? []
        outcome.deletions = await destroyed(marks)
        outcome.awaitedSlaves = marks.filter { !outcome.deletions.contains($0) }.map(\.slave)
          .filter(slaves.map(\.node).contains)
      } else if outcome.awaitedObjects.isEmpty {
        outcome.deletions = try await delete(order)
        outcome.awaitedSlaves = Set(slaves.map(\.node)).subtracting(outcome.deletions.map(\.slave))
          .sorted()
      }
    }
    outcome.stage = erasure.stage
    outcome.isRefused = try await state.read { try $0.erasureTable.isVoid(order) }
    outcome.generation = try await state.read { try $0.blockTable.position().generation }
    outcome.unknownShadows = slaves.reduce(0) { $0.addingClamped($1.unknownShadows) }
    let days = slaves.map {
      reconciler.slaves.status(of: $0.node)?.undoDays ?? UInt32(upkeep.configuration.undoDays)
    }
    outcome.undoDays = days.max() ?? 0
    // If a slave has not said how its bucket locks, assume the retention that the guide advises.
    outcome.lockDays =
      zip(slaves, days).compactMap { slave, undoDays in
        slave.bucket.map { $0.lockIsKnown ? $0.lockDays : max($0.lockDays, undoDays) }
      }.max() ?? 0
    work.withLock { if $0.erasure == erasure { $0.outcome = outcome } }
  }

  private func hide(_ order: ErasureOrder, isRepeated: Bool) async throws -> ErasureOutcome {
    try await log.readBarrier()
    if order.wholeSite {
      // Close the site's keys first, so that no upload in progress commits afterwards.
      try await upkeep.keys.refresh()
      try await upkeep.storeInventory()
    }
    let erase = EraseFiles(order, isRepeated: isRepeated, atLevel: try await state.level())
    while try await !state.read({ try $0.erasureTable.isSettled(order) }) {
      try await log.propose(.eraseFiles(erase)).check()
    }
    // A restore must keep the erasure, also if an earlier attempt has committed it.
    try await log.flushJournal()
    var outcome = try await state.read { try $0.erasureTable.outcome(of: order) }
    let isVoid = try await state.read { try $0.erasureTable.isVoid(order) }
    for slave in slaves where order.unknownShadows && !isVoid {
      do { try await deleteUnknownShadows(on: slave) } catch {
        outcome.awaitedSlaves.append(slave.node)
      }
    }
    return outcome
  }

  private func deleteUnknownShadows(on slave: SlaveHealth) async throws {
    guard slave.reachable else { throw RPCError(.unavailable, "\(slave.node) does not answer") }
    let found = try await reconciler.run(slave.node) { names in
      try await log.readBarrier()
      // A hold may have come while this slave was away.
      guard try await state.read({ try $0.heldSites() }).isEmpty else {
        throw RPCError(.underHold, "a site has a legal hold")
      }
      _ = try await reconciler.slaves.channel(to: slave.node).unary(
        SlaveCloudMethods.deleteShadows, ShadowNames(names: names),
        CallOptions(timeout: .seconds(30)))
    }
    // The second reconciliation corrects the count.
    if found.unknown > 0 { _ = try await reconciler.run(slave.node) }
  }

  /// Returns the slaves that have deleted all shadows and blocks with erased data.
  private func delete(_ order: ErasureOrder) async throws -> [SlaveDeletion] {
    let uploads = Set(try await state.pendingUploads())
    var deletion: Deletion
    if let known = deletions.withLock({ $0[order.number] }) {
      deletion = known
    } else {
      try await log.propose(.eraseFiles(EraseFiles(order: order, forgetsLists: true))).check()
      deletion = Deletion(journalPosition: try await journal.position(), uploads: uploads)
    }
    defer { deletions.withLock { $0[order.number] = deletion } }
    guard deletion.uploads.isDisjoint(with: uploads) else { return [] }
    let forgotten = try await journal.slaves(havingForgotten: deletion.journalPosition)
    for slave in forgotten.subtracting(deletion.done.map(\.slave)).sorted() {
      guard try await state.garbage(on: slave, limit: 1).isEmpty,
        let status = await status(of: slave)
      else { continue }
      deletion.done.append(SlaveDeletion(slave: slave, runningSeconds: status.runningSeconds))
    }
    return deletion.done
  }

  private func destroyed(_ marks: [SlaveDeletion]) async -> [SlaveDeletion] {
    var done: [SlaveDeletion] = []
    for mark in marks {
      guard let oldest = await status(of: mark.slave)?.oldestDeletionSeconds else { continue }
      if oldest == 0 || oldest > mark.runningSeconds { done.append(mark) }
    }
    return done
  }

  /// Asks a slave for its status, because its last poll may be older than its last deletion.
  private func status(of slave: String) async -> SlaveStatusReply? {
    guard reconciler.slaves.isReachable(slave) else { return nil }
    return try? await reconciler.slaves.channel(to: slave).unary(
      SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: SlaveDirectory.statusTimeout))
  }
}
