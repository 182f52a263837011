import Base
import Campaigns
import Federation
import LearningMessages
import Logging
import Messages
import RPC

/// A site's part in one campaign: follows the coordinator, and does what each view asks for.
///
/// One task changes the sum, and it saves each change before a message leaves. After an error or a
/// restart it asks for a fresh view, so no step has a recovery of its own.
actor Participant {
  /// The actor's own thread, because its work with files blocks.
  private let queue = BlockingQueue()
  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  let site: TrainingSite
  nonisolated let terms: CampaignTerms
  nonisolated let consent: ConsentRequest
  let link: CoordinatorLink
  let trainer: LocalTrainer
  let context: SumParticipant.Context
  private let files: ParticipantFiles
  private(set) var seed: UInt64
  var record: MembershipStatus
  /// Whether the masters have a record of all pictures that this campaign has learned from.
  private let isRecorded: Bool
  /// The state of the secure sum. Invariant: it equals the saved file (M4).
  private(set) var sum: SumParticipant
  var work = RoundWork()
  private let workers: Workers
  private var isStarted = false
  /// The sequence of the last view; 0 asks for a view at once.
  private var sequence: UInt64 = 0
  /// The last error, until a pass succeeds.
  private var problem = ""
  /// The part of the link's traffic that rounds have been charged with.
  private var charged: (sent: UInt64, received: UInt64) = (0, 0)

  static let backoff = Backoff(first: .milliseconds(80), longest: .seconds(5))
  /// The shortest time between two passes, so that a coordinator cannot make the participant spin.
  static let shortestPause = Duration.milliseconds(10)
  /// The size limit of the record of rounds, so that the status fits into one message.
  private static let maximumHistoryBytes = 768 << 10

  init(_ stored: StoredMembership, _ site: TrainingSite) throws {
    self.site = site
    workers = site.workers.group()
    terms = try CampaignTerms(parsing: stored.terms)
    consent = stored.consent ?? ConsentRequest()
    record = stored.status ?? MembershipStatus()
    seed = stored.seed
    isRecorded = stored.isRecorded
    link = CoordinatorLink(site.coordinator)
    trainer = LocalTrainer(site, site.settings.setup)
    guard let campaign = CampaignID(consent.campaign) else {
      throw TrainingError.jobFailed("the stored campaign has no id; accept it again")
    }
    files = ParticipantFiles(in: site.settings.folder, campaign: campaign)
    try files.prepare()
    sum = try files.loadSum()
    context = SumParticipant.Context(
      name: site.name, nodeSecret: site.nodeSecret,
      consent: Consent(
        campaign: campaign, termsDigest: terms.digest,
        mode: terms.aggregation == .secure ? .secure : .plain,
        minimumParticipants: terms.minimumParticipants(accepted: 0), weightCap: terms.weightCap,
        participants: consent.keys),
      entropy: site.entropy)
  }

  var status: MembershipStatus {
    var status = record
    status.step = sum.stage.rawValue
    status.activity = work.activity
    // A pass may last for hours. If the trainer makes progress, the retry has succeeded.
    if work.progress == nil { status.problem = problem }
    return status
  }

  var isActive: Bool { record.participation == .active }

  func start() {
    guard !exchange(&isStarted, with: true) else { return }
    if isActive, sum.stage != .idle { log(.notice, "participant resumes") }
    sequence = 0
    workers.start(Worker("campaign", every: Self.shortestPause, backoff: Self.backoff)) {
      try await self.passIfParticipant()
    }
  }

  func stop() async {
    await workers.stop()
    isStarted = false
    await trainer.stop()
  }

  /// Leaves the campaign, and returns when its files are wiped. If the coordinator cannot be
  /// reached, it is informed later.
  func leave() async throws {
    await stop()
    defer { start() }
    if isActive { try setParticipation(.leaving) }
    guard record.participation == .leaving else { return }
    try await wipe()
    try? await announceLeave()
  }

  // MARK: Following

  private func passIfParticipant() async throws -> Worker.Next {
    guard isActive || record.participation == .leaving else { return .done }
    do { sequence = try await pass(after: sequence) } catch {
      sequence = 0
      // A step may close while the participant's message is on its way.
      if [.otherOrder, .tooLate, .staleSession].contains((error as? RPCError)?.reason) {
        return .after(Self.backoff.delay(afterFailures: 2))
      }
      if !Task.isCancelled { problem = "\(error)".shortened(toBytes: 500) }
      throw error
    }
    problem = ""
    return .idle
  }

  /// Handles one view. Returns the sequence after which the next one is needed; 0: at once.
  private func pass(after sequence: UInt64) async throws -> UInt64 {
    if isActive, hasExpired || consent.keys[site.name] != site.nodeKey {
      log(.notice, hasExpired ? "the terms have expired" : "the consent is for another node key")
      try setParticipation(.leaving)
    }
    guard isActive else {
      try await wipe()
      try await announceLeave()
      return 0
    }
    let view = try await follow(after: sequence)
    if view.isOver {
      try await wipe()
      try setParticipation(.ended)
      return 0
    }
    if hasExpired { return 0 }
    if view.consentSignature != consent.signature {
      try await link.call(FederationMethods.consent, consent)
    }
    guard let offered = view.order else {
      try step(.wipe)
      return view.sequence
    }
    return try await serve(offered, view) ? 0 : view.sequence
  }

  var hasExpired: Bool { site.clock.wallMilliseconds() >= terms.endsAtMilliseconds }

  /// Gets a view, and records the rounds that it reports.
  func follow(after sequence: UInt64) async throws -> CampaignView {
    let view = try await link.call(
      FederationMethods.follow, FollowRequest(campaign: consent.campaign, sequence: sequence))
    if let summary = view.summary, summary.encodedByteCount <= 4096 { record.summary = summary }
    let news = view.rounds.suffix(8).filter { ended in
      record.rounds.last { $0.round == ended.round }?.record != ended
        && ended.encodedByteCount <= 20 << 10
    }
    for ended in news { update(round: ended.round) { $0.record = ended } }
    if !news.isEmpty { try save() }
    return view
  }

  private func announceLeave() async throws {
    do {
      try await link.call(
        FederationMethods.leave, LeaveRequest(campaign: consent.campaign), timeout: .seconds(5))
    } catch let error as RPCError
      where [.noSuchCampaign, .unknownParticipant].contains(error.reason)
    {
      // The coordinator has no consent to delete.
    }
    try setParticipation(.left)
    problem = ""
  }

  // MARK: State

  /// Steps the sum and saves it. Returns the messages that may now leave.
  @discardableResult func step(_ event: SumParticipant.Event) throws -> [SumParticipant.Action] {
    var next = sum
    let actions = try next.step(event, context)
    guard actions.contains(.save) else { return actions }
    try files.save(next)
    sum = next
    log(.info, "participant step saved")
    return actions
  }

  private func wipe() async throws {
    chargeTraffic()
    work = RoundWork()
    seed = 0
    try await trainer.wipe()
    try step(.wipe)
  }

  private func setParticipation(_ new: Participation) throws {
    let old = record.participation
    record.participation = new
    do { try save() } catch {
      record.participation = old
      throw error
    }
    if old == .active { log(.notice, "participation has ended") }
  }

  func update(round: UInt32, _ change: (inout ParticipantRound) -> Void) {
    let place = record.rounds.lastIndex { $0.round < round }.map { $0 + 1 } ?? 0
    if record.rounds.dropFirst(place).first?.round != round {
      record.rounds.insert(ParticipantRound(round: round), at: place)
    }
    change(&record.rounds[place])
  }

  /// Adds the bytes since the last call to the present round.
  func chargeTraffic() {
    let before = charged
    let now = link.traffic
    charged = now
    guard work.round > 0 else { return }
    update(round: work.round) {
      $0.sentBytes += now.sent - before.sent
      $0.receivedBytes += now.received - before.received
    }
  }

  func save() throws {
    chargeTraffic()
    record.rounds = record.rounds.suffix(2000)
    while !record.rounds.isEmpty, record.encodedByteCount > Self.maximumHistoryBytes {
      record.rounds.removeFirst(1 + record.rounds.count / 8)
    }
    try files.save(
      StoredMembership(
        status: record, terms: terms.bytes, consent: consent, seed: isActive ? seed : 0,
        isRecorded: isRecorded))
  }

  // MARK: Log

  func log(_ level: Logger.Level, _ message: Logger.Message, _ more: Logger.Metadata = [:]) {
    let place: Logger.Metadata = [
      "campaign": "\(terms.name)", "round": "\(sum.order?.round ?? Int(work.round))",
      "step": "\(sum.stage.rawValue)",
    ]
    site.workers.logger.log(level: level, message, metadata: place.merging(more) { $1 })
  }
}

extension ConsentRequest {
  /// The node key of each accepted participant.
  var keys: [String: [UInt8]] { Dictionary(participants.map { ($0.name, $0.nodeKey) }) { $1 } }
}

extension CampaignState {
  var isOver: Bool { self == .finished || self == .stopped }
}

extension CampaignView {
  var isOver: Bool { summary?.state.isOver == true }
}
