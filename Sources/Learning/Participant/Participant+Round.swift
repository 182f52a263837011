import Base
import Campaigns
import Federation
import Glibc
import LearningMessages
import Logging
import Messages
import RPC
import Similarity
import SiteMessages

/// What a participant knows about the present order. A restart may lose it.
struct RoundWork {
  var order: [UInt8] = []
  var round: UInt32 = 0
  /// The common model, kept until the update exists so that a retry does not fetch it again.
  var model: [UInt8]?
  var lostTrainers = 0
  /// The last prompt whose answer the coordinator has accepted.
  var answered: [UInt8] = []
  /// The reason for the coordinator, if the participant has declined.
  var refusal: String?
  /// The time by which the training must end, or nil until the coordinator has set it.
  var deadline: Instant?
  /// Whether the running job may use the processor now, or nil if no job runs.
  var pace: Pace?
  var progress: TrainerProgress?
  /// The time and the step since which the training has run without a pause.
  var mark: (at: Instant, step: Double)?

  var activity: String {
    switch pace {
    case nil: ""
    case .outsideHours: "paused outside the hours"
    case .yieldingToUploads: "paused for uploads"
    case .working: progress.map { "\($0.activity), \($0.done) of \($0.total)" } ?? "working"
    }
  }

  /// Estimates the seconds that the training still needs. Returns 0 until it has run for a minute.
  mutating func secondsNeeded(at now: Instant) -> Double {
    guard pace == .working, let progress, progress.activity == .training else {
      mark = nil
      return 0
    }
    let step = Double(progress.done)
    let total = Double(progress.total)
    let start = mark ?? (now, step)
    mark = start
    let seconds: Double = start.at.duration(to: now) / Duration.seconds(1)
    guard seconds >= 60, step > start.step else { return 0 }
    return (total - step) * seconds / (step - start.step)
  }
}

extension Participant {
  private static let trainersPerRound = 5

  /// Does what the order asks for now, or declines it. Returns whether the view is now outdated.
  func serve(_ offered: CampaignOrder, _ view: CampaignView) async throws -> Bool {
    if offered.order != work.order {
      chargeTraffic()
      let round = (try? Order(bytes: offered.order)).map { UInt32(clamping: $0.round) }
      work = RoundWork(order: offered.order, round: round ?? view.summary?.round ?? 0)
    }
    do {
      if work.refusal == nil { return try await obey(offered, view) }
    } catch let error as FederationError {
      try decline(error, saying: error.reason.rawValue)
    } catch let error as TrainingError {
      if case .trainerLost = error {
        await trainer.stop()
        site.counters.withLock { $0.lostTrainers += 1 }
        work.lostTrainers += 1
        if work.lostTrainers < Self.trainersPerRound { throw error }
      }
      try decline(error, saying: error.publicReason)
    }
    try await link.call(
      FederationMethods.decline,
      DeclineRequest(campaign: consent.campaign, round: work.round, reason: work.refusal ?? ""))
    return false
  }

  private func decline(_ error: any Error, saying reason: String) throws {
    log(.warning, "round declined", ["reason": "\(error)", "round": "\(work.round)"])
    site.counters.withLock { $0.declined += 1 }
    work.refusal = reason
    work.model = nil
    try step(.wipe)
    update(round: work.round) { $0.declined = "\(error)".shortened(toBytes: 500) }
    try save()
  }

  private func obey(_ offered: CampaignOrder, _ view: CampaignView) async throws -> Bool {
    let order = try Order(bytes: offered.order)
    let count = Int(view.summary?.parameterCount ?? 0)
    try check(order, offered, parameterCount: count)
    try step(.order(order))
    guard sum.stage == .ordered else { return try await answer(offered.prompt) }
    setDeadline(view)
    defer {
      work.pace = nil
      work.progress = nil
      work.mark = nil
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        guard let head = self.terms.head else {
          return try await self.train(order, offered, modelBytes: 4 * count)
        }
        try await self.pool(head, order, offered, view)
      }
      group.addTask { await self.waitForEnd(of: offered, after: view.sequence) }
      defer { group.cancelAll() }
      try await group.next()
    }
    return true
  }

  /// Checks the parts of an order that ``SumParticipant`` cannot know. The trainer compares the
  /// number of parameters with the network of the terms.
  private func check(_ order: Order, _ offered: CampaignOrder, parameterCount: Int) throws {
    guard let stage = terms.stages.dropFirst(Int(offered.stage)).first,
      offered.position <= stage.rounds, order.isClosing == (offered.position == stage.rounds)
    else { throw TrainingError.badOrder("the terms have no such round") }
    guard (1...CampaignTerms.maximumParameters).contains(parameterCount),
      order.isClosing || order.parameters == parameterCount,
      order.statistics == RoundStatistics.count(classes: terms.classes.count)
    else { throw TrainingError.badOrder("its sizes do not fit the terms") }
  }

  // MARK: Training

  /// Follows the campaign during the training, which continues while the coordinator is away.
  private func waitForEnd(of offered: CampaignOrder, after first: UInt64) async {
    var sequence = first
    var failures = 0
    while !hasExpired {
      if let view = try? await follow(after: sequence) {
        guard view.order?.order == offered.order, !view.isOver else { return }
        setDeadline(view)
        sequence = view.sequence
        failures = 0
      } else {
        sequence = 0
        failures = failures + 1
      }
      let pause = failures == 0 ? Self.shortestPause : Self.backoff.delay(afterFailures: failures)
      do { try await site.workers.clock.sleep(for: pause) } catch { return }
    }
  }

  private func setDeadline(_ view: CampaignView) {
    let seconds = min(Double(view.remainingMilliseconds) / 1000, terms.hours * 3600)
    work.deadline = site.clock.now + Duration.seconds(seconds)
  }

  private func supervise(_ progress: TrainerProgress?) async throws -> Pace {
    let now = site.clock.now
    let hours = site.settings.hours
    let time = DailyHours.localTime(site.clock.wallMilliseconds())
    var pace = Pace.outsideHours
    if hours.contains(time) { pace = await site.isUploading() ? .yieldingToUploads : .working }
    work.pace = pace
    work.progress = progress
    let left: Double = now.duration(to: work.deadline ?? now) / Duration.seconds(1)
    let available = hours.seconds(within: Int(max(0, left).rounded(.up)), after: time)
    // The factor allows for a machine that is busy now and idle later.
    guard !hasExpired, work.secondsNeeded(at: now) < 2 * Double(available) else {
      throw TrainingError.notInTime
    }
    return pace
  }

  private func job(_ request: TrainerRequest, _ model: [UInt8]) async throws -> (
    reply: TrainerReply, bulk: [UInt8]
  ) {
    try await trainer.run(request, bulk: model) { try await self.supervise($0) }
  }

  private func commonModel(_ order: Order, _ offered: CampaignOrder, sizeBytes: Int) async throws
    -> [UInt8]
  {
    if work.model == nil {
      work.model = try await link.model(
        CommonModelRequest(campaign: consent.campaign, round: work.round), sizeBytes: sizeBytes)
    }
    let model = work.model ?? []
    let digest = Order.digest(
      model: sha256(model), stage: offered.stage, position: offered.position)
    guard digest == order.modelDigest else {
      throw TrainingError.badOrder("its digest is for another model, stage or position")
    }
    return model
  }

  /// Contributes the sums for a head. In the closing order, validates the pooled sums instead.
  private func pool(
    _ head: CampaignTerms.Head, _ order: Order, _ offered: CampaignOrder, _ view: CampaignView
  ) async throws {
    var question = HeadQuestion(terms, head)
    let count = question.momentCount
    guard order.isClosing || order.parameters == count else {
      throw TrainingError.badOrder("its sizes do not fit the terms")
    }
    // The sums would be the same again, so two rounds that differ by one participant would reveal
    // its own.
    guard order.isClosing || record.spentRound == 0 else {
      throw TrainingError.badOrder("this site gives its sums only once; start a new campaign")
    }
    question.wantsMoments = !order.isClosing
    var pooled: [UInt8] = []
    if order.isClosing {
      pooled = try await commonModel(order, offered, sizeBytes: 4 * count)
      let applied = view.rounds.last { $0.result == .applied } ?? RoundRecord()
      question.pooled = PooledSums(
        pictures: UInt32(clamping: applied.weight),
        roundingError: terms.roundingError(
          counted: applied.counted.count, invited: Int(applied.invited)
        ).bitPattern,
        containsThisSite: applied.round == record.spentRound && applied.counted.contains(site.name))
    }
    let (answer, moments) = try await site.owner.head(question, pooled: pooled)
    guard answer.obstacle.isEmpty else { throw TrainingError.jobFailed(answer.obstacle) }
    if !offered.hasJudged {
      try await link.call(
        FederationMethods.judge, JudgeRequest(campaign: consent.campaign, round: work.round))
    }
    try step(.trained(update: moments, statistics: answer.statistics))
    work.model = nil
  }

  private func train(_ order: Order, _ offered: CampaignOrder, modelBytes: Int) async throws {
    _ = try await supervise(nil)
    let model = try await commonModel(order, offered, sizeBytes: modelBytes)
    let round = TrainerRound(
      terms: terms.bytes, seed: seed, number: order.round, stage: Int(offered.stage),
      position: Int(offered.position))
    guard case .judged(let verdict) = try await job(.judge(round), model).reply else {
      throw TrainingError.unexpectedReply
    }
    if !offered.hasJudged { try await send(verdict) }
    var result = TrainedRound(pictures: verdict.pictures, steps: 0, loss: 0)
    var delta: [Float] = []
    defer {
      delta.withUnsafeMutableBytes { bytes in
        if let start = bytes.baseAddress { explicit_bzero(start, bytes.count) }
      }
    }
    if !order.isClosing {
      log(.info, "training begins")
      var answer = try await job(.train(round), model)
      defer { zero(&answer.bulk) }
      guard case .trained(let trained) = answer.reply, answer.bulk.count == model.count else {
        throw TrainingError.unexpectedReply
      }
      result = trained
      delta = ParameterBytes.decode(answer.bulk) ?? []
      // The record comes before the last check, so an erasure finds it or stops the update.
      try await trainer.record(trained.files, for: terms)
    }
    if try await trainer.excludesMore() { throw TrainingError.picturesWithdrawn }
    try step(.trained(update: delta, statistics: statistics(result, verdict)))
    work.model = nil
  }

  private func send(_ verdict: Judgement) async throws {
    var figures: Logger.Metadata = ["objects": "\(verdict.objects)"]
    for (name, value) in verdict.figures.prefix(64)
    where name.utf8.count <= 40 && name.allSatisfy({ $0.isLowercase || $0.isNumber || $0 == "_" }) {
      figures[name] = "\(Float(value))"
    }
    log(verdict.objects ? .warning : .info, "common model judged", figures)
    update(round: work.round) { $0.objected = verdict.objects }
    try await link.call(
      FederationMethods.judge,
      JudgeRequest(campaign: consent.campaign, round: work.round, objects: verdict.objects))
    if verdict.objects { site.counters.withLock { $0.objections += 1 } }
  }

  private func statistics(_ result: TrainedRound, _ verdict: Judgement) throws -> [UInt32] {
    let counts = result.pictures + [result.steps, verdict.queries, verdict.attackedQueries]
    guard result.pictures.count == terms.classes.count,
      counts.allSatisfy((0..<1 << 32).contains)
    else { throw TrainingError.unexpectedReply }
    return RoundStatistics(
      weight: min(result.pictures.reduce(0, +), terms.weightCap), steps: result.steps,
      loss: result.loss, clean: .init(queries: verdict.queries, sum: verdict.precisionSum),
      attacked: .init(queries: verdict.attackedQueries, sum: verdict.attackedPrecisionSum),
      pictures: result.pictures
    ).words
  }

  // MARK: Session

  /// Answers the coordinator's request, and returns whether a message was sent.
  private func answer(_ prompt: [UInt8]) async throws -> Bool {
    if prompt.isEmpty { return false }
    // A restarted coordinator asks again, but a hostile one must not fill the site's uplink.
    if prompt == work.answered { try await Runtime.clock.sleep(for: .seconds(1)) }
    let actions = try step(.request(prompt))
    if terms.head != nil, sum.stage == .uploaded, sum.order?.isClosing == false {
      record.spentRound = work.round
      try save()
    }
    if let counted = sum.counted,
      record.rounds.last(where: { $0.round == work.round })?.signedSet != counted
    {
      log(.info, "counted set signed", ["counted": "\(counted.joined(separator: ","))"])
      update(round: work.round) { $0.signedSet = counted }
      try save()
    }
    for action in actions {
      switch action {
      case .save: continue
      case .send(let message):
        try await link.call(
          FederationMethods.answer,
          AnswerRequest(campaign: consent.campaign, round: work.round, answer: message))
      case .upload(let bytes):
        try await link.upload(bytes, campaign: context.consent.campaign, round: work.round)
        site.counters.withLock { $0.uploads += 1 }
        log(.info, "upload accepted")
      }
      work.answered = prompt
    }
    return !actions.isEmpty
  }
}
