import Base
import DicomNetwork
import Logging
import Messages
import RPC

/// The settings, spool, counters and tasks that the parts of the gateway share.
final class GatewayContext: Sendable {
  struct Counters {
    var received: UInt64 = 0
    var turnedAway: UInt64 = 0
    var stored: UInt64 = 0
    var answers: UInt64 = 0
    var rejectedAssociations: UInt64 = 0
    var rejectedHL7Connections: UInt64 = 0
  }

  let settings: GatewaySettings
  let spool: Spool
  let unkept: UnkeptObjects
  let disk: any Disk
  /// The folder with the progress of each mirror.
  let mirrorFolder: String
  let site: any Daemons
  let loop: EventLoop
  let logger: Logger
  let backoff: Backoff
  /// The time without another object after which a series is stored.
  let seriesPause: Duration
  let tls: (server: TLSContext, client: TLSContext)?
  /// The number of admitted callers.
  let associations = Locked(0)
  let counters = Locked(Counters())
  /// The reason why the last object or message could not be spooled, or nil if it could.
  let spoolProblem = Locked<String?>(nil)
  private let audit: any AuditTrail
  /// The running tasks, or nil after ``stop()``.
  private let tasks = Locked<[UInt64: Task<Void, Never>]?>([:])
  private let warnings = Locked<[String: TokenBucket]>([:])

  /// Reads the certificates, and opens the spool. Blocks on the disk.
  init(
    _ settings: GatewaySettings, folder: String, enrolment: [UInt8] = [],
    disk: any Disk = Runtime.disk, site: any Daemons, audit: any AuditTrail, loop: EventLoop,
    logger: Logger,
    backoff: Backoff = Backoff(first: .milliseconds(500), longest: .seconds(16)),
    seriesPause: Duration = .seconds(2)
  ) throws {
    self.settings = settings
    self.disk = disk
    mirrorFolder = folder + "-mirrors"
    self.site = site
    self.audit = audit
    self.loop = loop
    self.logger = logger
    self.backoff = backoff
    self.seriesPause = seriesPause
    tls = try (settings.tls?.read()).map {
      try (TLSContext.foreign($0, server: true), TLSContext.foreign($0, server: false))
    }
    spool = try Spool(
      folder, quotaBytes: settings.quotaBytes, reserveBytes: settings.reserveBytes,
      enrolment: enrolment, disk: disk)
    unkept = try UnkeptObjects(folder + "-unkept", disk: disk)
  }

  /// Runs work that ``stop()`` cancels and waits for. Returns nil after the stop.
  @discardableResult
  func spawn(_ work: @escaping @Sendable () async -> Void) -> Task<Void, Never>? {
    let id = UInt64.random(in: 0 ... .max, using: &Runtime.random)
    return tasks.withLock { running in
      guard running != nil else { return nil }
      let task = Task(executorPreference: loop) { [tasks] in
        await work()
        tasks.withLock { $0?[id] = nil }
      }
      running?[id] = task
      return task
    }
  }

  func stop() async {
    let running = tasks.withLock { $0.take() ?? [:] }.values
    for task in running { task.cancel() }
    for task in running { await task.value }
  }

  /// Logs a warning unless it was frequent, because peers and retries could flood the log.
  ///
  /// - Returns: whether it was logged.
  @discardableResult
  func warn(_ message: Logger.Message, _ metadata: Logger.Metadata) -> Bool {
    let now = Instant.now
    let isAllowed = warnings.withLock {
      $0["\(message)", default: TokenBucket(capacity: 10, perSecond: 0.1, at: now)].take(at: now)
    }
    if isAllowed { logger.warning(message, metadata: metadata) }
    return isAllowed
  }

  /// Writes an entry to the audit journal. Errors are ignored, because the audit itself reports and
  /// counts the entries that it cannot write.
  func record(
    _ action: String, _ detail: String, of member: Identity? = nil, outcome: StatusCode = .ok
  ) async {
    var event = AuditEvent(action: action, person: member?.uri ?? "", detail: detail)
    event.outcome = outcome
    try? await audit.record(event)
  }

  /// Runs the body with a new association to a PACS.
  func call<Value>(
    _ pacs: PACSPeer, proposing syntaxes: [Syntax], providing: [String] = [],
    onConnection: () async -> Void = {}, _ body: (Association) async throws -> Value
  ) async throws -> Value {
    try await open(pacs, proposing: syntaxes, providing: providing, onConnection: onConnection)
      .releasing(body)
  }

  /// Opens an association to a PACS. The caller must release or abort it.
  func open(
    _ pacs: PACSPeer, proposing syntaxes: [Syntax], providing: [String] = [],
    onConnection: () async -> Void = {}
  ) async throws -> Association {
    try await Association.open(
      Negotiation(
        from: settings.title, to: pacs.title, proposing: syntaxes, providing: providing),
      at: pacs.address, tls: pacs.caller.tlsName.flatMap { name in tls.map { ($1, name) } },
      loop: loop, timeout: settings.timeout, onConnection: onConnection)
  }
}

/// The SOP classes that the gateway treats specially.
enum SOPClass {
  static let verification = "1.2.840.10008.1.1"
  static let commitment = "1.2.840.10008.1.20.1"
  static let keyObjectSelection = "1.2.840.10008.5.1.4.1.1.88.59"
  static let find = "1.2.840.10008.5.1.4.1.2.2.1"
  static let move = "1.2.840.10008.5.1.4.1.2.2.2"
  static let videos = [1, 2, 4].map { "1.2.840.10008.5.1.4.1.1.77.1.\($0).1" }

  private static let standard = "1.2.840.10008."
  /// The standard's storage classes outside their usual branch.
  private static let others = [
    "1.27", "1.29", "1.30", "4.34.1", "4.34.7", "4.34.10", "4.38.1", "4.39.1", "4.43.1", "4.44.1",
    "4.45.1",
  ].map { standard + "5.1." + $0 }

  /// Whether the UID is that of a storage class. All private classes count as such.
  static func isStorage(_ uid: String) -> Bool {
    uid.hasPrefix(standard + "5.1.4.1.1.") || !uid.hasPrefix(standard) || others.contains(uid)
  }
}
