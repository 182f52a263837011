import Base
import Enrollment
import Logging
import Messages
import RPC

/// Reports to the key control entity each second and applies its bulletins: revocations,
/// authorities, alarms, new keys and purges (docs/design/trust.md).
actor TrustWatch {
  private let node: Node
  private let service: any NodeService
  private let channel: Channel
  private let file: BulletinFile
  private let purges: PurgeSchedule
  private let purgeRequests = Wakeup()
  /// The node's certificate in both forms. Parsing it again would take most of the time of a
  /// report.
  private var parsed: (pem: String, der: [UInt8]) = ("", [])
  /// The last bulletin, with the revocations of earlier bulletins that it lacks.
  private var bulletin: Bulletin
  /// The sequence number of the last bulletin that is applied completely. It is 0 at the start, so
  /// that the first bulletin is fetched.
  private var sequence: UInt64 = 0
  /// The sequence number of the last bulletin from which ``lostRevocations`` were computed.
  private var comparedSequence: UInt64 = 0
  private var keysSequence: UInt64 = 0
  private var lastAlarm: UInt64
  private var lostRevocations: [Revocation] = []
  private var erasure: Erasure?
  private var isRevoked = false

  private static let returnedAtOnce = 100

  /// Loads and applies the stored bulletin. Returns nil for the key control entity itself. Blocks
  /// on the disk.
  init?(_ node: Node, _ service: any NodeService) {
    let settings = node.settings
    guard settings.keyControl != nil, node.identity.role != .keyControl else { return nil }
    self.node = node
    self.service = service
    channel = node.keyControlChannel()
    file = BulletinFile(stateDirectory: settings.stateDirectory)
    let stored = file.load()
    bulletin = stored
    node.bulletin.withLock { $0 = stored }
    lastAlarm = stored.alarms.last?.atMilliseconds ?? 0
    purges = PurgeSchedule(
      stateDirectory: settings.stateDirectory, isSlave: node.identity.role == .slave,
      clock: node.workers.clock, logger: node.logger,
      purge: { logIndex, sites in
        try await computeStream {
          sites.isEmpty
            ? try await service.purge(through: logIndex)
            : try await service.purge(erasuresOf: sites, through: logIndex)
        }
      })
    node.auditLog.alarms.follow(stored)
    service.follow(stored)
  }

  nonisolated func start(at address: Address) {
    // A revocation must arrive soon after the key control entity is back.
    let backoff = Backoff(first: .seconds(1), longest: .seconds(1))
    node.workers.start(Worker("bulletins", every: .seconds(1), backoff: backoff, isLight: true)) {
      try await self.exchange(at: address)
    }
    let retries = Backoff(first: .milliseconds(500), longest: .seconds(5))
    node.workers.start(
      Worker(
        "purge", every: .seconds(5), after: .milliseconds(500), wakeOn: purgeRequests,
        backoff: retries, isLight: true)
    ) {
      try await self.purges.purgeIfDue()
      return .idle
    }
  }

  private func exchange(at address: Address) async throws -> Worker.Next {
    do {
      // Confirm a new bulletin at once, because an officer may wait for that.
      if try await report(from: address) { _ = try await report(from: address) }
      isRevoked = false
      return .idle
    } catch let error as RPCError where error.isCallerRevoked {
      refuseOwnKey()
      return .after(.seconds(30))
    }
  }

  private var certificate: Certificate? {
    Certificate(pem: node.certificates.identity.credentials.certificatePEM)
  }

  /// Adds this node's own key to the revoked keys. A revoked node gets no bulletin any more, but
  /// must not serve the attacker who has its key.
  private func refuseOwnKey() {
    guard !isRevoked, let key = certificate?.publicKey else { return }
    isRevoked = true
    node.logger.critical("this node's key was revoked; see the runbook key-stolen")
    var own = bulletin
    own.revocations.append(Revocation(keyDigest: key.digest))
    try? node.certificates.follow(own)
  }

  /// Sends one report and applies the reply. Returns whether the reply had a new bulletin.
  private func report(from address: Address) async throws -> Bool {
    let (purged, purgeProblem) = await purges.status
    let pem = node.certificates.identity.credentials.certificatePEM
    if pem != parsed.pem { parsed = (pem, Certificate(pem: pem)?.der ?? []) }
    let report = NodeReport(
      sequence: sequence,
      certificate: parsed.der,
      lostRevocations: Array(lostRevocations.prefix(Self.returnedAtOnce)),
      address: "\(address)", purge: purged,
      purgeProblem: purgeProblem, leader: await service.leaderReport(erasure: erasure),
      voters: await service.voters(), isPublic: node.settings.publicAddress != nil,
      url: service.url,
      promotion: bulletin.promotion, comparedSequence: comparedSequence,
      keysSerial: bulletin.keysSerial,
      verdict: node.selfCheck.verdict, highestLevel: ClusterLevel.highest)
    let reply = try await channel.unary(
      TrustMethods.report, report, CallOptions(timeout: .seconds(10)))
    lostRevocations.removeFirst(report.lostRevocations.count)
    // The KCE may not have accepted the lost revocations. Its next bulletin shows whether it has.
    if !report.lostRevocations.isEmpty { comparedSequence = 0 }
    erasure = reply.erasure
    node.yieldsJobsUntil.withLock { $0 = reply.yieldsJobs ? .now + .seconds(10) : nil }
    guard let new = reply.bulletin else { return false }
    try await apply(new)
    return true
  }

  /// Applies a new bulletin. Revocations come first, so that no failure of a later step delays
  /// them.
  private func apply(_ new: Bulletin) async throws {
    let now = node.workers.clock.wallTime()
    lostRevocations = bulletin.revocations(missingIn: new, at: now)
    comparedSequence = new.sequence
    guard !new.isBehind(bulletin) else {
      sequence = new.sequence
      return
    }
    bulletin = bulletin.followed(by: new, at: now)
    node.bulletin.withLock { [bulletin] in $0 = bulletin }
    try node.certificates.follow(bulletin)
    node.auditLog.alarms.follow(bulletin)
    service.follow(bulletin)
    // Store the bulletin and refresh the keys independently: a failure of one must not stop the
    // other.
    async let stored: Void = store()
    var failure: (any Error)?
    if new.keysSequence != keysSequence {
      do {
        try await node.keySource.withLock { $0 }?.refresh()
        keysSequence = new.keysSequence
      } catch { failure = error }
    }
    try await stored
    if let failure { throw failure }
    // Purge after the keys are refreshed, so that a purge also confirms that retired keys are gone.
    await purges.request(new.purge ?? PurgeRound())
    purgeRequests.signal()
    if await service.confirms(new) { sequence = new.sequence }
  }

  /// Whether an alarm of the bulletin must be acknowledged at this node. That excludes alarms older
  /// than a day, which a new node gets too, and at a site's daemon the alarms about officers of
  /// other sites.
  private func mustAcknowledge(_ alarm: Alarm) -> Bool {
    let isOwn = Identity(uri: alarm.person)?.site == node.identity.site
    return (isOwn || !node.identity.role.servesOneSite)
      && alarm.atMilliseconds.addingClamped(86_400_000) > node.workers.clock.wallMilliseconds()
  }

  private func store() async throws {
    for alarm in bulletin.alarms where alarm.atMilliseconds > lastAlarm {
      if mustAcknowledge(alarm) {
        try await node.audit.record(AuditEvent(alarm))
      } else {
        try await node.auditLog.recordWithoutOpening(AuditEvent(alarm))
      }
      lastAlarm = alarm.atMilliseconds
    }
    try await blocking { [file, bulletin] in if file.load() != bulletin { try file.store(bulletin) }
    }
  }
}

extension AuditEvent {
  public init(_ alarm: Alarm) {
    self.init(
      action: alarm.isAppointment ? "officer appointed" : "emergency access", person: alarm.person,
      detail: "since \(timeText(milliseconds: alarm.atMilliseconds)): \(alarm.reason)",
      isAlarm: true)
  }
}
