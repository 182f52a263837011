import Base
import Dispatch
import Logging
import Messages
import Monitoring
import RPC

/// The audit of a daemon: records calls and events, serves auditors, and exports the entries.
public final class AuditLog: AuditTrail {
  let settings: AuditSettings
  let journal: Journal
  let clock: any Clock
  let budgets: Locked<CallerBudgets>
  let callers = CallerNames()
  private let export: SyslogExport?
  private let logger: Logger
  private let tasks = Locked<[Task<Void, Never>]>([])

  static let unavailable = RPCError(
    .auditUnavailable, "the audit journal cannot be written; check the daemon's disk and its log")

  public init(
    _ folder: AuditFolder, node: Identity, settings: AuditSettings, logger: Logger,
    clock: any Clock = SystemClock()
  ) {
    self.settings = settings
    self.logger = logger
    self.clock = clock
    let journal = Journal(folder, node: node.uri, clock: clock)
    self.journal = journal
    budgets = Locked(CallerBudgets(callsPerSecond: settings.callsPerSecond))
    export = settings.syslog.map { SyslogExport(journal, to: $0, logger: logger) }
    let lastProblem = Locked<String?>(nil)
    // Events before the start need their deadline too.
    every(.seconds(1)) { log in
      journal.maintain()
      let problem = journal.status.problem
      guard lastProblem.withLock({ exchange(&$0, with: problem) }) != problem else { return }
      guard let problem else { return log.logger.notice("audit journal works again") }
      log.logger.error("audit journal cannot be written", metadata: ["reason": "\(problem)"])
    }
  }

  /// The auditor for the daemon's server; nil if calls are not recorded.
  public var auditor: (any CallAuditor)? { settings.isEnabled ? self : nil }

  /// Records the start, and begins export and expiry. A failing disk does not stop the daemon.
  public func start() async {
    await journal.append(AuditEntry(settings.isEnabled ? .started : .disabled), .flushed)
    let queue = DispatchQueue(label: "audit-expiry")
    every(.seconds(10)) { await $0.summarizeRefusals() }
    every(.seconds(3600)) { await $0.expire(on: queue) }
    if let export { every(.seconds(1)) { _ in await export.catchUp() } }
  }

  /// Flushes and closes the journal. Call it after the last call has ended.
  public func stop() async {
    await summarizeRefusals()
    if settings.isEnabled { await journal.append(AuditEntry(.stopped), .flushed) }
    for task in tasks.withLock({ $0 }) { task.cancel() }
    journal.close()
  }

  public func record(_ event: AuditEvent) async throws {
    let entry = AuditEntry(
      person: event.person.harmless(300), site: Identity(uri: event.person)?.site ?? "",
      action: event.action.harmless(100), detail: event.detail.harmless(2000), outcome: "OK",
      alarm: event.isAlarm)
    guard await append(entry, images: event.images, .flushed) else { throw Self.unavailable }
  }

  public func collect(into page: inout MetricsPage) {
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

  /// Writes several entries if the ids do not fit into one.
  func append(
    _ entry: AuditEntry, images: [[UInt8]], _ durability: Journal.Durability
  ) async -> Bool {
    var rest = images.filter { $0.count == ImageID.byteCount }[...]
    var (entry, isRecorded) = (entry, true)
    repeat {
      entry.images = Array(rest.prefix(AuditEntry.maximumImages))
      rest = rest.dropFirst(AuditEntry.maximumImages)
      if await !journal.append(entry, durability) { isRecorded = false }
    } while !rest.isEmpty
    return isRecorded
  }

  private func every(_ interval: Duration, _ work: @escaping @Sendable (AuditLog) async -> Void) {
    let task = Task { [weak self] in
      while (try? await Task.sleep(for: interval)) != nil, let self { await work(self) }
    }
    tasks.withLock { $0.append(task) }
  }

  private func summarizeRefusals() async {
    for (caller, count) in budgets.withLock({ $0.summarize(at: clock.monotonicNanoseconds()) }) {
      var entry = AuditEntry(.counted, "\(count) more calls were refused")
      entry.caller = caller.name
      if case .member(let identity) = caller {
        entry.site = identity.site
        if identity.role.isPerson { entry.person = identity.uri }
      }
      await journal.append(entry, .written)
    }
  }

  private func expire(on queue: DispatchQueue) async {
    let now = clock.wallMilliseconds()
    do {
      try await journal.expire(
        beforeMilliseconds: now - min(now, UInt64(settings.retentionDays) * 86_400_000),
        keeping: export?.cursor.segment ?? .max, on: queue)
    } catch {
      logger.warning("expired audit entries not deleted", metadata: ["reason": "\(error)"])
    }
  }
}
