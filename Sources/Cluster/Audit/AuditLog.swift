import Base
import Messages
import Monitoring
import RPC

/// Keeps a daemon's audit journal: records calls and events in it, lets auditors read it, and
/// exports its entries.
public final class AuditLog: AuditTrail {
  let node: Identity
  let settings: AuditSettings
  let journal: AuditJournal
  let clock: any Clock
  let budgets: Locked<CallerBudgets>
  let callers = CallerNames()
  /// The end of this daemon's audit on the slaves, if the journal is known to have that entry.
  let keptEnd = Locked<AuditEnd?>(nil)
  /// Runs before a call is refused because the journal fails. It may throw a refusal that sends the
  /// caller to another daemon.
  public let beforeRefusal = Locked<@Sendable () async throws -> Void>({})
  private let export: SyslogExport?
  private let workers: Workers
  private let exporting: Workers

  static let unavailable = RPCError(
    .auditUnavailable, "the audit journal cannot be written; check the daemon's disk and its log")

  /// Creates the audit log of a daemon in `folder`, and starts the worker that retries failed
  /// writes.
  ///
  /// - Parameter workers: the group for the log's own background jobs. Only ``stop()`` may stop it,
  ///   because the daemon's other workers record events until they end.
  public init(_ folder: AuditFolder, node: Identity, settings: AuditSettings, workers: Workers) {
    let clock = workers.clock
    let logger = workers.logger
    self.node = node
    self.settings = settings
    self.workers = workers
    self.clock = clock
    exporting = workers.group()
    let journal = AuditJournal(folder, node: node.uri, clock: clock)
    self.journal = journal
    budgets = Locked(CallerBudgets(callsPerSecond: settings.callsPerSecond))
    export = settings.syslogSocket.map {
      SyslogExport(journal, to: $0, actions: settings.actions, logger: logger)
    }
    // Events before the start need their deadline too.
    let backoff = Backoff(first: .seconds(1), longest: .seconds(1))
    workers.start(
      Worker("audit journal", every: .seconds(1), backoff: backoff, severity: .error, isLight: true)
    ) {
      journal.maintain()
      if let problem = journal.status.problem { throw RPCError(.auditUnavailable, problem) }
      return .idle
    }
  }

  /// The hook with which the RPC server records its calls in the audit journal. It is this object
  /// itself, or nil if the configuration turns the recording of calls off.
  public var auditor: (any CallAuditor)? { settings.isEnabled ? self : nil }

  /// Records the daemon's start, and starts the workers that export and expire audit entries. A
  /// failing disk does not stop the daemon.
  public func start() async {
    await journal.append(AuditEntry(settings.isEnabled ? .started : .disabled), .flushed)
    // The worker reports a failure, and retries.
    try? await alarms.save()
    workers.start(Worker("alarms", every: .seconds(1), severity: .error, isLight: true)) {
      try await self.alarms.save()
      return .idle
    }
    workers.start(
      Worker("audit of refusals", every: .seconds(10), after: .seconds(10), isLight: true)
    ) {
      await self.summarizeRefusals()
      return .idle
    }
    workers.start(Worker("audit expiry", every: .seconds(3600), after: .seconds(3600))) {
      try await self.expire()
      return .idle
    }
    if case let bytes = settings.reserveMebibytes * AuditSegment.reserveStep, bytes > 0 {
      let folder = journal.folder
      try? await blocking { try folder.makeReserve(bytes: bytes) }
      workers.start(Worker("audit reserve", every: .seconds(60), after: .seconds(60))) {
        try await blocking { try folder.makeReserve(bytes: bytes) }
        return .idle
      }
    }
    guard let export else { return }
    exporting.start(Worker("audit export", every: .seconds(1), after: .seconds(1))) {
      await export.catchUp()
      return .idle
    }
  }

  /// Throws if the journal has a format that this version does not know. Blocks on the disk.
  public func checkFormat() throws { try journal.folder.checkFormat() }

  /// Flushes and closes the audit journal. Call it after the daemon's last call has ended.
  public func stop() async {
    await summarizeRefusals()
    if settings.isEnabled { await journal.append(AuditEntry(.stopped), .flushed) }
    try? await alarms.save()
    journal.close()
    // A syslog daemon that hangs must not delay the stop.
    Task { [exporting] in await exporting.stop() }
    await workers.stop()
  }

  public var alarms: AlarmBoard { journal.alarms }
  /// Whether deleted data must be kept beyond their usual time, because an alarm about a loss of
  /// data is open at this daemon or another one. It is also true at the daemon's start, until the
  /// daemon has read its alarms from disk.
  public var holdsExpiry: Bool { alarms.holdsExpiry }

  public func detail(ofAlarm action: String, withinDays days: Int) -> String? {
    alarms.recent(days: days).last { $0.action == action }?.detail
  }

  /// The reason why audit entries cannot be recorded now, or nil if they can.
  public var problem: String? { journal.status.problem }

  /// Whether the daemon refuses calls while it cannot record them.
  public var isRequired: Bool { settings.isRequired }

  /// Records an event durably. If the event is an alarm, it stays open until a person acknowledges
  /// it.
  public func record(_ event: AuditEvent) async throws {
    if event.isAlarm {
      alarms.raise(
        event.action.harmless(100), detail: event.detail.harmless(300), isLoss: event.isLoss)
      try? await alarms.save()
    }
    try await recordWithoutOpening(event)
  }

  /// Writes an event durably to the audit journal. Unlike ``record(_:)``, it opens no alarm that a
  /// person must acknowledge, even if the event is marked as an alarm.
  public func recordWithoutOpening(_ event: AuditEvent) async throws {
    let entry = AuditEntry(
      person: event.person.harmless(300), site: Identity(uri: event.person)?.site ?? "",
      action: event.action.harmless(100), detail: event.detail.harmless(2000),
      outcome: "\(event.outcome)",
      alarm: event.isAlarm)
    guard await append(entry, files: event.files, .flushed) else { throw Self.unavailable }
  }

  /// Closes the alarms that `person` acknowledges, and returns the closed ones. `seen` has the
  /// alarms as they were shown to the person; an alarm that has changed since stays open.
  ///
  /// This works on a full disk too, because an open alarm may keep the disk from being freed.
  public func acknowledge(_ seen: [RaisedAlarm], by person: Identity) async -> [RaisedAlarm] {
    let closed = alarms.close(seen, by: person.node)
    for alarm in closed {
      // After a failure the entry waits in memory.
      try? await record(
        AuditEvent(
          action: "acknowledged", person: person.uri, detail: "\(alarm.action): \(alarm.detail)"))
    }
    try? await alarms.save()
    return closed
  }

  /// Adds the audit's alarms, counters and failures to a page of metrics.
  public func collect(into page: inout MetricsPage) {
    for (action, kind) in Dictionary(grouping: alarms.shown, by: \.action) {
      page.time(
        "sfmedir_audit_alarm_timestamp_seconds", "The last audit alarm of a kind.",
        milliseconds: kind.map(\.atMilliseconds).max() ?? 0, [("alarm", action)])
      page.flag(
        "sfmedir_audit_alarm_open", "Whether an alarm waits for its acknowledgement.",
        kind.contains(where: \.isOpen), [("alarm", action)])
    }
    page.flag("sfmedir_expiry_held", "Whether an alarm about loss stops all expiry.", holdsExpiry)
    let status = journal.status
    page.counter("sfmedir_audit_entries_total", "Audit entries written.", status.entries)
    page.counter(
      "sfmedir_audit_lost_entries_total", "Audit entries lost while the disk failed.",
      status.lostEntries)
    page.flag(
      "sfmedir_audit_failing", "Whether the audit journal cannot be written.",
      status.problem != nil)
    guard let export else { return }
    page.flag(
      "sfmedir_audit_export_failing", "Whether the export to syslog fails.", export.isFailing)
  }

  /// Appends an entry with file ids, or several entries if the ids do not fit into one. Returns
  /// whether all were recorded.
  func append(
    _ entry: AuditEntry, files: [[UInt8]], _ durability: AuditJournal.Durability
  ) async -> Bool {
    var rest = files.filter { $0.count == FileID.byteCount }[...]
    var entry = entry
    var isRecorded = true
    repeat {
      entry.files = Array(rest.prefix(AuditEntry.maximumFiles))
      rest = rest.dropFirst(AuditEntry.maximumFiles)
      if await !journal.append(entry, durability) { isRecorded = false }
    } while !rest.isEmpty
    return isRecorded
  }

  private func summarizeRefusals() async {
    for (caller, count) in budgets.withLock({ $0.summarize(at: clock.now) }) {
      var entry = AuditEntry(.counted, "\(count) more calls were refused")
      entry.caller = caller.name
      if case .member(let identity) = caller {
        entry.site = identity.site
        if identity.role.isPerson { entry.person = identity.uri }
      }
      await journal.append(entry, .written)
    }
  }

  private func expire() async throws {
    let now = clock.wallTime()
    let date = SteadyDate(folder: journal.folder.path, disk: journal.folder.disk)
    // A daemon with a wrong date cannot call others, so operators notice it within a week.
    guard await blocking({ date.observe(now) }) >= Duration.days(7) else { return }
    try await journal.expire(
      before: now - .seconds(UInt64(settings.retentionDays) * 86_400),
      at: now, keeping: export?.cursor.segment ?? .max)
  }
}
