import Base
import Enrollment
import Logging
import Messages
import RPC

/// The services of the KCE: certificates and keys (Protos/kce.proto); members, decisions and
/// erasures (Protos/trust.proto). `PermissionTable.cluster` has the roles that may call a method.
final class KeyControlService: Sendable {
  /// The burst and the rate of failed joins and renewals of one network that are audited.
  static let failedJoins = 20
  static let failedJoinsPerSecond = 1.0
  /// The number of newest revocations in a bulletin. More do not fit a message.
  private static let publishedRevocations = 6000

  static let endOfFirstDay = AuditEvent(
    action: "revoked the first person",
    detail: "\(FirstPerson.name), because two officers have joined")

  private struct Published {
    var bulletin = Bulletin()
    var keys: [KnownKey] = []
    var grants: [Grant] = []
  }

  let configuration: KeyControlConfiguration
  let store: KeyStore
  let standby: StandbyGate
  let farewells: Farewells
  let auditRelay: AuditRelay
  let lease: PrimaryLease
  let clock: any Clock
  let limiter: FailureLimiter
  /// Limits how often a daemon changes its address, because each change makes a new root.
  let moves: FailureLimiter
  /// The keys that nodes have shown to exist, and that the store lacked.
  let lost = Locked<[KnownKey]>([])
  /// The last sealed root. It is kept so that all masters get the same bytes.
  let root = Locked<SealedBlock?>(nil)
  /// Whether a master has compared its inventory with the key store since the start.
  ///
  /// Masters have the inventory of all keys in their log, so they detect an older copy of the key
  /// store even after a restart of the whole cluster.
  let isConfirmed = Locked(false)
  let audit: any AuditTrail
  let logger: Logger
  private let certificates: CertificateKeeper
  private let published = Locked(Published())
  private let nodeReports = Locked(NodeReports())

  /// Creates the service, and publishes its first bulletin.
  ///
  /// - Parameter certificates: those of this daemon's server, which follows its own bulletins.
  init(
    _ configuration: KeyControlConfiguration, store: KeyStore, certificates: CertificateKeeper,
    audit: any AuditTrail, clock: any Clock, logger: Logger
  ) throws {
    self.configuration = configuration
    self.store = store
    standby = StandbyGate(store)
    farewells = Farewells(clock: clock)
    auditRelay = AuditRelay(store)
    lease = PrimaryLease(of: configuration.common.node, clock: clock)
    self.certificates = certificates
    self.audit = audit
    self.clock = clock
    self.logger = logger
    moves = FailureLimiter(capacity: 20, perSecond: 1 / 600, clock: clock)
    limiter = FailureLimiter(
      capacity: Self.failedJoins, perSecond: Self.failedJoinsPerSecond, clock: clock)
    try publish()
  }

  func register(on router: inout Router) {
    registerMemberMethods(on: &router)
    registerKeyMethods(on: &router)
    registerReportMethods(on: &router)
    router.unary(TrustMethods.relayAudit) { [auditRelay] request, context in
      try await auditRelay.relay(request, from: context.identity)
    }
  }

  var now: Timestamp { clock.wallTime() }
  var policy: TrustPolicy { configuration.inheriting(from: store.contents.state).policy }
  var tokens: JoinTokens { configuration.tokens }
  var bulletin: Bulletin { published.withLock { $0.bulletin } }
  var reports: NodeReports { withReports { $0 } }

  func withReports<Value>(_ body: (inout NodeReports) -> Value) -> Value {
    nodeReports.withLock { reports in
      reports.now = clock.now
      return body(&reports)
    }
  }

  /// Changes the store durably and publishes the result. ``KeyStore/change(for:mayWait:_:)``
  /// explains `mayWait`.
  func change<Value: Sendable>(
    _ context: CallContext?, mayWait: Bool = false,
    _ body: @escaping @Sendable (inout KeyStoreContents, _ now: Timestamp) throws -> Value
  ) async throws -> Value {
    // A delayed request must not undo the later changes of the same person.
    if let role = context?.caller?.role, Role.people.contains(role) {
      try await context?.confirmCallerWaits()
    }
    let value: Value
    do {
      value = try await store.change(for: context?.caller, mayWait: mayWait) { [self] in
        try body(&$0, now)
      }
    } catch KeyStoreError.file(let error) {
      throw RPCError(.unavailable, "the key control entity \(error)")
    }
    try publish()
    return value
  }

  /// Makes a change for an officer. Throws FAILED_PRECONDITION with the id of a ``Decision`` while
  /// signatures are missing.
  func decide<Value: Sendable>(
    _ proposal: Proposal, _ context: CallContext,
    _ act: @escaping @Sendable (inout KeyStoreContents, Decision, _ now: Timestamp) throws -> Value
  ) async throws -> Value {
    context.audit(detail: proposal.statement.shortened(toBytes: 300))
    let verdict = try await change(context) { [policy] contents, now in
      try contents.decide(proposal, by: context.identity, policy, at: now) { try act(&$0, $1, now) }
    }
    switch verdict {
    case .done(let value, let decision):
      if proposal.needsSignatures { context.audit(detail: "signed by \(decision.signers)") }
      return value
    case .pending(let decision):
      throw RPCError(.signaturesNeeded, "decision \(decision.id.hex) waits for signatures")
        .with(Decision(id: decision.id))
    }
  }

  /// Makes a new bulletin if its content has changed. Sequence numbers start from the time, so that
  /// every node takes the first bulletin after a start.
  func publish() throws {
    try published.withLock { published in
      let contents = store.contents
      let old = published.bulletin
      let state = contents.state
      var new = Bulletin(
        sequence: old.sequence, keysSequence: old.keysSequence,
        authorities: contents.trustedAuthorities,
        revocations: state.revocations.suffix(Self.publishedRevocations), alarms: state.alarms,
        voters: state.voters, purge: state.purge, released: state.releases.map(\.node))
      new.holdsExpiry = audit.holdsExpiry || !reports.holding(contents).isEmpty
      new.rootSerial = state.rootSerial
      new.directory = contents.directory
      new.keysSerial = state.keysSerial
      new.promotion = state.promotion
      new.keepsAudit = contents.auditKeyVersion != nil
      new.isOfStandby = state.isStandby
      new.coordinator = reports.coordinatorAddress(contents)
      new.participants = contents.participantKeys(reusing: old.participants)
      // A standby has odd numbers, so a node that moves to the primary always notices that.
      func next(after last: UInt64) -> UInt64 {
        let number = max(now.milliseconds, last + 1)
        return number.isMultiple(of: 2) == state.isStandby ? number + 1 : number
      }
      if state.keys != published.keys || state.grants != published.grants
        || state.isStandby != old.isOfStandby
      {
        new.keysSequence = next(after: old.keysSequence)
      }
      guard new != old else { return }
      new.sequence = next(after: old.sequence)
      try certificates.follow(farewells.sparing(new))
      published = Published(bulletin: new, keys: state.keys, grants: state.grants)
    }
  }

  /// Closes the connections of the officers who have revoked their own key some seconds ago.
  func endFarewells() throws {
    let overdue = farewells.overdue
    if overdue.isEmpty { return }
    try published.withLock { try certificates.follow(farewells.sparing($0.bulletin)) }
    farewells.end(overdue)
  }

  /// Becomes a standby if the promotion proves that another daemon has replaced this one.
  func yield(to promotion: Promotion?) async throws {
    guard let promotion, store.contents.isReplaced(by: promotion) else { return }
    logger.warning("another key control entity was promoted or restored; this one is a standby now")
    try await change(nil) { [tokens] contents, _ in
      contents.state.isStandby = true
      _ = try tokens.removeAll()
    }
    try await audit.record(AuditEvent(action: "became a standby", detail: "term \(promotion.term)"))
  }

  /// Advances the succession of authorities, and ends the first day of an upgraded installation.
  func maintain() async throws {
    guard !store.contents.state.isStandby else { return }
    let before = bulletin.authorities
    let date = SteadyDate(folder: configuration.common.stateDirectory)
    let endsFirstDay = try await change(nil) { [self] contents, now in
      try contents.maintain(policy, at: now, steady: date.observe(now))
      configuration.record(in: &contents.state)
      return try contents.endFirstDay(joiner: nil, policy, at: now)
    }
    if endsFirstDay { try await audit.record(Self.endOfFirstDay) }
    guard bulletin.authorities != before else { return }
    try await audit.record(
      AuditEvent(
        action: "changed the authorities", detail: "\(bulletin.authorities.count) are trusted"))
  }
}
