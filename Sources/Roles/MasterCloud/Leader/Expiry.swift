import Base
import Keys
import MasterState
import Messages
import RPC

/// Advances the cluster's running time, and deletes what can no longer be undone.
struct Expiry: Sendable {
  let undoDays: Int
  let state: ClusterState
  let log: any ReplicatedLog
  let keys: KeySource
  let audit: (any AuditTrail)?
  var deletionLimit: DeletionLimit?
  /// The limit of the last pass, if it may have left files. Held ones may stay for years, and the
  /// slaves need time to report deletions. So the next pass waits for a tick.
  let examined = Locked<RunningTime?>(nil)

  /// Whether an open alarm about loss stops all expiry.
  var isHeld: Bool { audit?.holdsExpiry == true }

  /// Starts the worker that advances the running time. A new leader waits a whole interval first,
  /// so the running time is never ahead.
  func startTicking(on workers: Workers, while isSound: @escaping @Sendable () -> Bool) {
    let interval = RunningTime.tick
    // A proposal that has failed may be applied, so its retry has the same time.
    var pending: Tick?
    workers.start(Worker("clock", every: interval, after: interval)) {
      guard isSound() else { return .idle }
      let now = try await state.read { try $0.runningTime() }
      let tick = pending ?? Tick(runningMilliseconds: (now + interval).milliseconds)
      pending = tick
      try await log.propose(.tick(tick)).check()
      pending = nil
      return .idle
    }
  }

  /// Erases removed files and former versions of rows, unless an alarm about loss is open.
  func run() async throws {
    let until = try await limit()
    if examined.withLock({ $0 }) != until { try await eraseFiles() }
    let expired = ForgetHistory(replacedUntilMilliseconds: until.milliseconds)
    for forget in [expired] + keys.ring.retiredHistory {
      while !isHeld, try await isDue(forget) {
        try await log.propose(.forgetHistory(forget)).check()
      }
    }
  }

  /// Returns whether there are versions to delete now. With `undo_days = 0`, they wait for the end
  /// of open imports, because an owner needs them to take an abandoned one back.
  private func isDue(_ forget: ForgetHistory) async throws -> Bool {
    let waitsForImports = undoDays == 0 && forget.retiredKey == nil
    return try await state.read { (reader) -> Bool in
      let history = reader.rowHistory
      if waitsForImports, try history.hasOpenImport() { return false }
      return try history.hasVersions(for: forget)
    }
  }

  /// Drops the expired audit from the journal, once the date has been steady for a week.
  ///
  /// - Parameter date: Observes this master's date. Call this each hour.
  func dropAudit(by date: SteadyDate, at now: Timestamp) async throws {
    guard await blocking({ date.observe(now) }) >= Duration.days(7) else { return }
    // The other masters check the limit against their own clocks.
    let limit = now - Duration.days(1)
    while !isHeld, try await !state.read({ try $0.auditTable.expired(before: limit).isEmpty }) {
      let keep = KeepAudit(expiredBeforeMilliseconds: limit.milliseconds)
      try await log.propose(.keepAudit(keep)).check()
    }
  }

  func eraseFiles() async throws {
    let until = try await limit()
    var place: FileTable.RemovalPlace?
    var hasLeftFiles = false
    // Without days for an undo, a removal is final at once.
    var room: UInt64 = .max
    if undoDays > 0, let deletionLimit { room = try await deletionLimit.expiringObjects() }
    let isPaced = room != .max
    while !isHeld {
      let (ids, last, taken) = try await state.read { [place, room] in
        try $0.fileTable.removedFiles(
          until: until, after: place, limit: ObjectLimits.files, replacedObjects: room)
      }
      guard let last else { return examined.withLock { $0 = hasLeftFiles ? until : nil } }
      place = last
      room -= taken
      if ids.isEmpty || isPaced && taken > 0 { hasLeftFiles = true }
      if ids.isEmpty { continue }
      let erase = EraseFiles(
        fileIDs: ids.map(\.bytes), removedUntilMilliseconds: until.milliseconds)
      try await log.propose(.eraseFiles(erase)).check()
    }
  }

  private func limit() async throws -> RunningTime {
    try await state.read { try $0.runningTime() }.expiry(undoDays: undoDays)
  }
}
