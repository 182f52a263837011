import Base
import Enrollment
import Logging
import Messages
import RPC

/// Background tasks. Every master polls the slaves. Only the leader sweeps, repairs, compares the
/// masters' states and stores the inventory of keys.
extension MasterService {
  /// Slaves write the mark to disk, which delays shadows. A mark that is some seconds old is enough
  /// to detect a restored copy.
  static let pollsForEachMark = 10

  /// Reads the slaves from the state and requests the status of each.
  ///
  /// - Parameter sendsMark: Also send the slaves the position of the masters' state and the names
  ///   of replaced masters.
  func pollSlaves(
    timeout: Duration = SlaveDirectory.statusTimeout, sendsMark: Bool = true
  ) async {
    do {
      slaves.set(try await state.roster())
    } catch {
      logger.error("the state cannot be read", metadata: ["reason": "\(error)"])
    }
    // Compare the marks of the last poll once more: by now a follower has the entries that were
    // committed then.
    try? await restores.compare()
    await slaves.poll(timeout: timeout)
    try? await restores.compare()
    guard sendsMark, let mark = await restores.markForSlaves() else { return }
    let replaced = await voter.driver.status().membership.removed.map(\.name)
    await slaves.send(mark, replaced: replaced, timeout: timeout)
  }

  /// Starts the leader's tasks whenever this master becomes the leader and stops them when it no
  /// longer leads.
  func runLeaderTasks() async {
    var tasks: [Task<Void, Never>] = []
    func end() async {
      for task in tasks { task.cancel() }
      for task in tasks { await task.value }
      tasks = []
    }
    for await isLeading in leadership.changes {
      await end()
      if isLeading && !Task.isCancelled { tasks = startLeaderTasks() }
    }
    await end()
  }

  private func startLeaderTasks() -> [Task<Void, Never>] {
    let (repair, log) = (repair, log)
    let tasks = [
      Task { await sweepPeriodically() },
      Task { await recordConfiguredSlaves() },
      Task { await repeatWhileLeading("erasure") { try await carryOutOrder() } },
      Task {
        await repeatWhileLeading("expiry") {
          try await eraseExpired(at: SystemClock().wallMilliseconds())
        }
      },
      Task { await repeatWhileLeading("rewrapping") { try await rewrapThresholds() } },
      Task(priority: .utility) { await compareStatesPeriodically() },
      Task(priority: .utility) { await storeInventoryPeriodically() },
    ]
    guard configuration.repair.isOn else { return tasks }
    let repairing = Task(priority: .utility) {
      await Self.waitUntilCurrent(log)
      if !Task.isCancelled { await repair.run() }
    }
    return tasks + [repairing]
  }

  /// Waits until the entries that earlier leaders committed are applied.
  static func waitUntilCurrent(_ log: any ReplicatedLog) async {
    while !Task.isCancelled {
      do throws(RPCError) { return try await log.readBarrier() } catch {
        // The log has stopped for good: do not wait for it.
        if error.reason == .logFailed { return }
        // Calls are refused until an operator accepts the restored state, which takes time.
        if error.reason == .stateOutdated { try? await Task.sleep(for: .seconds(1)) }
      }
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  private func sweepPeriodically() async {
    await Self.waitUntilCurrent(log)
    while !Task.isCancelled {
      do {
        if restores.isSound { try await sweeper.sweep() }
      } catch {
        logger.warning("sweep interrupted", metadata: ["reason": "\(error)"])
      }
      try? await Task.sleep(for: .seconds(5))
    }
  }

  private func compareStatesPeriodically() async {
    while !Task.isCancelled {
      try? await Task.sleep(for: .seconds(5))
      if !Task.isCancelled {
        comparison.compare(await state.marks(), with: await voter.marksOfOthers())
      }
    }
  }

  private func storeInventoryPeriodically() async {
    await Self.waitUntilCurrent(log)
    // The key control entity rotates keys only after a master has sent it the inventory.
    let known = try? await state.inventory()
    do { try await keys.refresh(inventory: known) } catch {
      logger.warning("keys not refreshed", metadata: ["reason": "\(error)"])
    }
    var stored: [UInt8]?
    while !Task.isCancelled {
      let inventory = keys.ring.inventory?.inventory
      do {
        if inventory != stored { try await storeInventory() }
        stored = inventory
      } catch { logger.debug("key inventory not stored yet", metadata: ["reason": "\(error)"]) }
      try? await Task.sleep(for: .milliseconds(500))
    }
  }

  /// Stores the inventory of the cluster's keys in the replicated log. Masters then detect an older
  /// copy of the key store even if all daemons restart.
  func storeInventory() async throws {
    guard let inventory = keys.ring.inventory else { return }
    let isNews = try await state.read { machine in
      try inventory.revision > (machine.inventory()?.revision ?? 0)
        || inventory.keys.contains { try $0.state != .open && !machine.isClosed($0.id) }
    }
    if isNews { try await log.propose(.keepInventory(KeepInventory(inventory: inventory))).check() }
  }
}
