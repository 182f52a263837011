import Base
import MasterState
import Messages
import RPC

/// Checks the slaves independently of the leader, because a stolen leader may delete or overwrite
/// slowly and report that all is well.
struct FollowerChecks: Sendable {
  let reconciler: ShadowReconciler
  let leadership: LeadershipWatch
  let watches = Locked<[String: Watch]>([:])
  /// Signalled if a slave has forgotten deletions that were not examined.
  let gaps = Wakeup()

  /// How far the deletions of one slave are examined.
  struct Watch {
    var position: [UInt8] = []
    /// Deleted shadows that were in use at the last check. The state may have been behind then.
    var suspects: [[UInt8]] = []
  }

  private static let page = 1000
  private static let pagesPerCheck = 100

  func start(on workers: Workers) {
    let pause = Duration.seconds(10)
    let day = Duration.seconds(86_400)
    // The leader watches too, because a thief may use its key from another machine.
    workers.start(Worker("deletions", every: pause, after: pause, isLight: true)) {
      await checkDeletions()
      return .idle
    }
    workers.start(
      Worker("second audit", every: day, after: day / 24, wakeOn: gaps, priority: .utility)
    ) {
      if leadership.period == nil { await reconcileSlaves() }
      return .idle
    }
  }

  func reconcileSlaves() async {
    var reconciler = reconciler
    reconciler.isReadOnly = true
    for (slave, availability) in reconciler.slaves.availability() where availability == .good {
      // The leader reports slaves that fail.
      _ = try? await reconciler.run(slave)
    }
  }

  /// Raises an alarm for shadows that are deleted, and still in use at the second check.
  func checkDeletions() async {
    await withTaskGroup(of: Void.self) { group in
      for slave in reconciler.slaves.slaves.keys {
        // The status names slaves and masters that do not answer.
        group.addTask { try? await checkDeletions(on: slave) }
      }
    }
  }

  private func checkDeletions(on slave: String) async throws {
    var watch = watches.withLock { $0[slave] } ?? Watch()
    defer { watches.withLock { $0[slave] = watch } }
    if !watch.suspects.isEmpty {
      try await reconciler.log.readBarrier(maximumAgeMilliseconds: 200)
      try await report(inUse(watch.suspects, on: slave), on: slave)
      watch.suspects = []
    }
    let deadline = Instant.now + .seconds(10)
    for _ in 0..<Self.pagesPerCheck where Instant.now < deadline {
      let reply = try await reconciler.slaves.channel(to: slave).unary(
        SlaveCloudMethods.listShadows,
        ListShadowsRequest(after: watch.position, limit: UInt32(Self.page), deleted: true),
        CallOptions(timeout: .seconds(5)))
      if reply.hasGap { gaps.signal() }
      watch.suspects += try await inUse(Array(reply.names.prefix(Self.page)), on: slave)
      watch.position = Array(reply.position.prefix(16))
      if !reply.more { return }
    }
  }

  private func inUse(_ names: [[UInt8]], on slave: String) async throws -> [[UInt8]] {
    var used: [[UInt8]] = []
    for name in names where try await reconciler.state.shadow(named: name, on: slave) != nil {
      used.append(name)
    }
    return used
  }

  private func report(_ names: [[UInt8]], on slave: String) async throws {
    if names.isEmpty { return }
    let detail = "\(slave) was told to delete \(names.count) shadows that are in use"
    // The alarm is open even if the journal fails.
    try? await reconciler.trail?.record(
      AuditEvent(action: "shadows missing", detail: detail, isAlarm: true, isLoss: true))
    guard leadership.period != nil else { return }
    for start in stride(from: 0, to: names.count, by: Self.page) {
      let page = Array(names[start...].prefix(Self.page))
      let restored = try await reconciler.slaves.channel(to: slave).unary(
        SlaveCloudMethods.restoreShadows, ShadowNames(names: page),
        CallOptions(timeout: .seconds(5)))
      // The others may have expired. A reconciliation hands those to repair.
      if restored.names.count < page.count { reconciler.slaves.requestReconciliation(of: slave) }
    }
  }
}
