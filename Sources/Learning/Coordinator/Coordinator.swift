import Base
import Campaigns
import Federation
import Glibc
import LearningMessages
import Logging
import Messages
import Monitoring
import RPC

/// Runs campaigns with a clock and a disk. It has its own thread, because sums and writes block.
actor Coordinator {
  /// Encoded parameters to send to a caller, with their SHA-256.
  struct Download: Sendable {
    let bytes: [UInt8]
    let digest: [UInt8]
  }

  private struct Follower {
    let ticket: Int
    let sequence: UInt64
    let wait: AsyncStream<Void>.Continuation
  }

  private final class Entry {
    /// The campaign's state. Invariant: it is on the disk, except for the updates of a median.
    var campaign: Campaign
    let folder: CampaignFolder
    var deadline: Instant?
    var followers: [String: Follower] = [:]
    /// The encoded common model of this round, cached so that all participants get the same copy.
    var download: Download?
    var isWritable = true

    init(_ campaign: Campaign, _ folder: CampaignFolder) {
      self.campaign = campaign
      self.folder = folder
    }
  }

  private static let maximumOpenCampaigns = 4
  private static let maximumCampaigns = 64

  private let queue = BlockingQueue()
  private let path: String
  private let disk: any Disk
  private let register: @Sendable () -> NodeKeys?
  private let clock: any Clock
  private let logger: Logger
  /// Random bytes that change all sequence numbers of views at a restart, after which a prompt may
  /// need its answer again.
  private let salt = Runtime.entropy.bytes(16)
  private var entries: [String: Entry] = [:]
  /// For each campaign that cannot be read, the reason.
  private var unreadable: [String: String] = [:]
  private var isLoaded = false
  private var isStopped = false
  private var lastTicket = 0
  private let figures = Locked<[String: (summary: CampaignSummary, isHalted: Bool)]>([:])

  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  /// Creates a coordinator whose campaigns are stored below `path`. `register` returns the
  /// participants with a valid key, or nil while they are unknown.
  init(
    path: String, disk: any Disk, clock: any Clock, logger: Logger,
    register: @escaping @Sendable () -> NodeKeys?
  ) {
    self.path = path
    self.disk = disk
    self.clock = clock
    self.logger = logger
    self.register = register
  }

  /// Ends all waiting `follow` calls. The coordinator writes nothing afterwards.
  func stop() {
    isStopped = true
    for follower in entries.values.flatMap(\.followers.values) { follower.wait.finish() }
  }

  /// Applies time limits and revocations.
  func tick() {
    if isStopped { return }
    try? checkIsReady()
    for entry in entries.values where !entry.campaign.hasEnded {
      let isLate = entry.deadline.map { $0 <= clock.now } ?? false
      // A failed write is in the log and in the metrics.
      try? step(isLate ? .expired : .tick, entry)
    }
  }

  func start(terms text: [UInt8], parameters: [UInt8], by officer: String) throws -> CampaignSummary
  {
    try checkIsReady()
    let terms: CampaignTerms
    do { terms = try CampaignTerms(parsing: text) } catch {
      throw RPCError(.badTerms, "\(error)")
    }
    if let same = entries[terms.name]?.campaign, same.terms == terms, !same.hasEnded {
      return same.summary
    }
    guard Identity.isName(terms.name), terms.participants.allSatisfy(Identity.isNodeName) else {
      throw RPCError(.badTerms, "the terms have an invalid name; \(Identity.nodeNameRule)")
    }
    guard entries[terms.name] == nil, unreadable[terms.name] == nil else {
      throw RPCError(.campaignExists, "a campaign \(terms.name) exists")
    }
    guard entries.values.count(where: { !$0.campaign.hasEnded }) < Self.maximumOpenCampaigns,
      entries.count < Self.maximumCampaigns
    else {
      throw RPCError(
        .tooManyCampaigns,
        "at most \(Self.maximumOpenCampaigns) open campaigns, \(Self.maximumCampaigns) in all")
    }
    let campaign = try Campaign(
      terms, id: CampaignID(prefixOf: Runtime.entropy.bytes(16)),
      parameters: ParameterBytes.decode(parameters) ?? [],
      startedBy: officer, at: clock.wallMilliseconds())
    let entry = Entry(campaign, CampaignFolder("\(path)/\(terms.name)", disk: disk))
    try save(campaign, after: [], entry)
    entries[terms.name] = entry
    publish(entry)
    logger.info("campaign registered", metadata: ["campaign": "\(terms.name)"])
    return campaign.summary
  }

  @discardableResult
  func step(_ event: Campaign.Event, in id: CampaignID?) throws -> CampaignSummary {
    let entry = try entry(id)
    try step(event, entry)
    return entry.campaign.summary
  }

  func step(_ event: Campaign.Event, named name: String) throws -> CampaignSummary {
    try step(event, in: CampaignID(entry(named: name).campaign.summary.id))
  }

  func list() throws -> [CampaignSummary] {
    try checkIsReady()
    return figures.withLock { $0.values.map(\.summary) }.sorted { $0.name < $1.name }
  }

  func describe(_ name: String, for caller: Identity) throws -> CampaignDescription {
    let entry = try entry(named: name)
    var reply = try entry.campaign.description(for: caller, enrolled: enrolled())
    reply.remainingMilliseconds = remainingMilliseconds(entry)
    return reply
  }

  /// Returns the participant's view when its sequence differs from that of the request.
  func follow(
    _ request: FollowRequest, as name: String, atMost maximumWait: Duration
  ) async throws -> CampaignView {
    let entry = try entry(CampaignID(request.campaign))
    entry.followers.removeValue(forKey: name)?.wait.finish()
    let present = view(entry, for: name)
    guard present.sequence == request.sequence else { return present }
    lastTicket += 1
    let ticket = lastTicket
    let (ended, wait) = AsyncStream<Void>.makeStream()
    entry.followers[name] = Follower(ticket: ticket, sequence: request.sequence, wait: wait)
    let timer = Task {
      try await Runtime.clock.sleep(for: maximumWait)
      wait.finish()
    }
    for await _ in ended {}
    timer.cancel()
    if entry.followers[name]?.ticket == ticket { entry.followers[name] = nil }
    return view(entry, for: name)
  }

  func commonModel(_ request: CommonModelRequest, for name: String) throws -> Download {
    let entry = try entry(CampaignID(request.campaign))
    try entry.campaign.round(request.round, of: name)
    if let download = entry.download { return download }
    let bytes = ParameterBytes.encode(entry.campaign.orderedParameters)
    let download = Download(bytes: bytes, digest: sha256(bytes))
    entry.download = download
    return download
  }

  /// Checks an upload before its bytes take memory, and returns their number.
  func admit(_ header: UpdateHeader, from name: String) throws -> Int {
    let round = try entry(CampaignID(header.campaign)).campaign.round(header.round, of: name)
    let count = round.order.uploadBytes
    guard header.sizeBytes == count else {
      throw FederationError(.badLength, "an upload has \(count) bytes, not \(header.sizeBytes)")
    }
    guard round.timer?.limit != .training else {
      throw FederationError(.wrongStage, "the session has not begun")
    }
    return count
  }

  func export(_ request: ExportCampaignRequest) throws -> Download {
    let entry = try entry(named: request.name)
    let soFar = request.stage == entry.campaign.summary.stage ? entry.campaign.judgedResult : nil
    guard
      let bytes = try soFar.map(ParameterBytes.encode)
        ?? entry.folder.result(ofStage: request.stage)
    else {
      throw RPCError(.noResult, "the participants have judged no model of this stage")
    }
    return Download(bytes: bytes, digest: sha256(bytes))
  }

  nonisolated func collect(into page: inout MetricsPage) {
    for (name, (summary, isHalted)) in figures.withLock({ $0 }) {
      let labels = [("campaign", name)]
      page.flag(
        "sfmedir_campaign_halted", "Whether the campaign cannot continue until a person acts.",
        isHalted, labels)
      page.counter(
        "sfmedir_campaign_orders_total", "Rounds that were ordered.", UInt64(summary.round), labels)
      page.gauge("sfmedir_campaign_stages", "Finished stages.", UInt64(summary.stage), labels)
      page.gauge(
        "sfmedir_campaign_applied_rounds", "Rounds that are applied in the present stage.",
        UInt64(summary.position), labels)
    }
  }

  private func step(_ event: Campaign.Event, _ entry: Entry) throws {
    var changed = entry.campaign
    let actions = try changed.step(
      event, enrolled: enrolled(), at: clock.wallMilliseconds())
    if case .tick = event, actions.isEmpty { return }
    defer { publish(entry) }
    if actions.contains(.save) { try save(changed, after: actions, entry) }
    let before = entry.campaign.summary.state
    if changed.round?.order != entry.campaign.round?.order { entry.download = nil }
    entry.campaign = changed
    if actions.contains(.startTimer) || changed.round == nil { startTimer(entry) }
    log(actions, changed.summary, before: before)
    for (name, follower) in entry.followers
    where view(entry, for: name).sequence != follower.sequence {
      entry.followers.removeValue(forKey: name)?.wait.finish()
    }
  }

  private func save(_ campaign: Campaign, after actions: [Campaign.Action], _ entry: Entry) throws {
    do {
      try entry.folder.save(campaign, after: actions)
      entry.isWritable = true
    } catch {
      if entry.isWritable {
        logger.error(
          "campaign cannot be saved",
          metadata: ["campaign": "\(campaign.terms.name)", "reason": "\(error)"])
      }
      entry.isWritable = false
      // Participants must not miss a time limit because their answers were refused.
      startTimer(entry)
      throw RPCError(
        .campaignNotSaved, "the coordinator cannot save the campaign; its log has the reason")
    }
  }

  private func startTimer(_ entry: Entry) {
    entry.deadline = entry.campaign.timeLimit.map { clock.now + $0 }
  }

  private func remainingMilliseconds(_ entry: Entry) -> UInt64 {
    guard let deadline = entry.deadline else { return 0 }
    return clock.now.duration(to: deadline).wholeMilliseconds
  }

  private func view(_ entry: Entry, for name: String) -> CampaignView {
    var view = entry.campaign.view(for: name)
    view.sequence = sha256(salt + view.encoded()).prefix(7).reduce(1) { $0 << 8 | UInt64($1) }
    view.remainingMilliseconds = remainingMilliseconds(entry)
    return view
  }

  private func publish(_ entry: Entry) {
    let summary = entry.campaign.summary
    let isHalted = entry.campaign.needsHelp || !entry.isWritable
    figures.withLock { $0[summary.name] = (summary, isHalted) }
  }

  /// Returns the keys of the registered participants. Throws while they are unknown, because a step
  /// would then remove all participants.
  private func enrolled() throws -> NodeKeys {
    guard let enrolled = register() else {
      throw RPCError(.unavailable, "the coordinator waits for the key control entity")
    }
    return enrolled
  }

  /// Returns the campaign with this id. Nil stands for a malformed id, which no campaign has.
  private func entry(_ id: CampaignID?) throws -> Entry {
    try checkIsReady()
    if let entry = entries.values.first(where: { $0.campaign.summary.id == id?.bytes }) {
      return entry
    }
    // Participants give up a campaign that does not exist. This one may still be repaired.
    guard unreadable.isEmpty else { throw Self.cannotRead("a campaign") }
    throw RPCError(.noSuchCampaign, "the coordinator does not have this campaign")
  }

  private func entry(named name: String) throws -> Entry {
    try checkIsReady()
    if let entry = entries[name] { return entry }
    if let reason = unreadable[name] { throw Self.cannotRead("\(name): \(reason)") }
    throw RPCError(.noSuchCampaign, "there is no campaign '\(name.shortened(toBytes: 63))'")
  }

  private static func cannotRead(_ what: String) -> RPCError {
    RPCError(.campaignUnreadable, "the coordinator cannot read \(what)")
  }

  /// Reads the campaigns at the first call, so that they neither delay nor prevent the start.
  private func checkIsReady() throws {
    guard !isStopped else { throw RPCError(.unavailable, "the coordinator is stopping") }
    guard !isLoaded else { return }
    do throws(DiskError) {
      for name in try disk.listDirectory(path) where Identity.isName(name) { load(name) }
    } catch {
      guard error.code == ENOENT else { throw Self.cannotRead("its campaigns: \(error)") }
    }
    isLoaded = true
  }

  private func load(_ name: String) {
    let folder = CampaignFolder("\(path)/\(name)", disk: disk)
    do {
      guard let campaign = try folder.load() else { return }
      let entry = Entry(campaign, folder)
      let summary = campaign.summary
      entries[name] = entry
      // Participants could not answer during the restart, so the step gets its whole time again.
      startTimer(entry)
      publish(entry)
      guard campaign.round != nil else { return }
      logger.info(
        "campaign resumes",
        metadata: ["campaign": "\(name)", "round": "\(summary.round)", "step": "\(summary.step)"])
    } catch {
      unreadable[name] = "\(error)"
      let summary = CampaignSummary(name: name, state: .halted, reason: "its files cannot be read")
      figures.withLock { $0[name] = (summary, true) }
      logger.error(
        "campaign cannot be read", metadata: ["campaign": "\(name)", "reason": "\(error)"])
    }
  }

  private func log(
    _ actions: [Campaign.Action], _ summary: CampaignSummary, before: CampaignState
  ) {
    var logger = logger
    logger[metadataKey: "campaign"] = "\(summary.name)"
    for action in actions {
      switch action {
      case .entered(let phase, let round):
        logger.info(
          "campaign step saved", metadata: ["round": "\(round)", "step": "\(phase.rawValue)"])
      case .fault(let fault, let round):
        logger.warning(
          "participant broke the protocol",
          metadata: [
            "round": "\(round)", "participant": "\(fault.participant)",
            "reason": "\(fault.reason.rawValue)",
            "reporter": "\(fault.reporter ?? "coordinator")",
          ])
      case .recorded(let record) where record.result == .failed:
        logger.warning(
          "round failed", metadata: ["round": "\(record.round)", "reason": "\(record.reason)"])
      case .recorded(let record) where record.result == .rolledBack:
        let names = record.objectors.joined(separator: ",")
        logger.warning(
          "round rolled back", metadata: ["round": "\(record.round)", "objectors": "\(names)"])
      case .save, .keep, .startTimer, .recorded: break
      }
    }
    switch summary.state {
    case before: break
    case .halted: logger.error("campaign halted", metadata: ["reason": "\(summary.reason)"])
    case .stopped: logger.warning("campaign stopped", metadata: ["reason": "\(summary.reason)"])
    case .finished: logger.info("campaign finished")
    default: break
    }
  }
}
