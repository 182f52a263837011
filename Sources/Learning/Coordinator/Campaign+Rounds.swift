import Base
import Campaigns
import Federation
import LearningMessages
import Messages

/// How rounds begin and end.
extension Campaign {
  private static let failuresToHalt: UInt32 = 2
  private static let rollbacksToHalt: UInt32 = 3
  /// The size limit of the history, which must fit one message together with the terms and the
  /// participants.
  static let maximumHistoryBytes = 512 << 10

  /// The participants of the next round.
  var invitation: [String] {
    participants.invitation(
      preferring: summary.round == 0 ? terms.participants : participants.invited)
  }

  /// The model that the participants judge in the present round.
  var orderedParameters: [Float] { isClosing ? model.values.average : model.values.parameters }

  /// The result that this stage would have without the model that is not judged yet.
  var judgedResult: [Float]? {
    let judged = (previous ?? model).values
    return judged.rounds > 0 ? judged.average : nil
  }

  /// The time limit of the present step.
  var timeLimit: Duration? {
    guard let timer = round?.timer else { return nil }
    let seconds =
      switch timer.limit {
      case .training: terms.hours * 3600
      case .join: terms.limits.joinSeconds
      case .share: terms.limits.shareSeconds
      case .upload: terms.limits.uploadSeconds
      case .agree: terms.limits.agreeSeconds
      case .open: terms.limits.openSeconds
      }
    return .seconds(seconds)
  }

  private var stage: CampaignTerms.Stage { terms.stages[Int(summary.stage)] }
  private var isClosing: Bool { model.values.rounds == stage.rounds }

  /// Returns why no round can begin with these participants, or nil if one can.
  func obstacle(inviting names: [String]) -> String? {
    if summary.state == .registered {
      if terms.participants.isEmpty { return "it begins when an officer resumes it" }
      let missing = terms.participants.count { !names.contains($0) }
      if missing > 0 {
        return "it waits for \(missing) of the \(terms.participants.count) participants"
      }
    }
    let needed = terms.minimumParticipants(accepted: names.count)
    if names.count >= needed { return nil }
    return "it needs \(needed) participants that accept one another, and has \(names.count)"
  }

  mutating func orderRound() throws(FederationError) -> [Action] {
    guard round == nil, [.registered, .running].contains(summary.state) else { return [] }
    let names = invitation
    if let obstacle = obstacle(inviting: names) {
      summary.reason = obstacle
      return []
    }
    let aggregation: Round.Aggregation =
      switch terms.aggregation {
      case .secure: .secure
      case .median: .median
      case .trimmed(let trim): .trimmed(trim)
      }
    change(to: .running)
    summary.round += 1
    participants.invited = names
    let digest = Order.digest(
      model: Order.digest(of: orderedParameters), stage: summary.stage,
      position: model.facts.position)
    guard let id = CampaignID(summary.id) else {
      throw FederationError(.badOrder, "an id has the wrong length")
    }
    let order = try Order(
      mode: aggregation.mode, minimumParticipants: terms.minimumParticipants(accepted: names.count),
      invited: names.count, campaign: id, round: Int(summary.round),
      parameters: isClosing ? 0 : Int(summary.parameterCount),
      statistics: RoundStatistics.count(classes: terms.classes.count), weightCap: terms.weightCap,
      normBound: Float(bitPattern: model.facts.normBound),
      modelDigest: digest, termsDigest: terms.digest)
    let keys = names.reduce(into: NodeKeys()) { $0[$1] = participants.key(of: $1) }
    round = try Round(
      order: order, invited: keys, aggregation: aggregation, mayRollBack: previous != nil)
    return [.entered(.ordered, round: summary.round), .startTimer]
  }

  mutating func forward(_ event: Round.Event, at now: UInt64) throws(FederationError) -> [Action] {
    var actions: [Action] = []
    for action in try round?.step(event) ?? [] {
      switch action {
      case .save: actions.append(.save)
      case .fault(let fault): actions.append(.fault(fault, round: summary.round))
      case .entered(let phase): actions.append(.entered(phase, round: summary.round))
      case .startTimer:
        if attendance.trainedAtMilliseconds == 0 { attendance.trainedAtMilliseconds = now }
        actions.append(.startTimer)
      case .ended(.done(let aggregate)): actions += complete(with: aggregate, at: now)
      case .ended(.failed(let error)): actions += fail(error, at: now)
      case .ended(.rolledBack): actions += rollBack(at: now)
      }
    }
    return actions
  }

  mutating func stop(because reason: String, at now: UInt64) -> [Action] {
    var actions: [Action] = []
    if round != nil {
      actions.append(record(closeRound(.cancelled, "the campaign was stopped", at: now)))
    }
    if let judgedResult { actions.append(.keep(stage: summary.stage, judgedResult)) }
    end(as: .stopped, because: reason)
    return actions
  }

  private mutating func end(as state: CampaignState, because reason: String = "") {
    change(to: state, because: reason)
    model.values = CommonModel(parameters: [])
    previous = nil
  }

  private mutating func complete(with aggregate: Aggregate, at now: UInt64) -> [Action] {
    var entry = closeRound(isClosing ? .checked : .applied, at: now)
    entry.add(aggregate)
    failures = 0
    declines.removeAll { aggregate.counted.contains($0.name) }
    guard !isClosing else {
      let result = model.values.average
      model.values = CommonModel(parameters: result)
      model.facts = StoredModel(
        round: summary.round, normBound: terms.normBound.bitPattern, pictures: model.facts.pictures)
      previous = nil
      let actions = [.keep(stage: summary.stage, result), record(entry)]
      summary.stage += 1
      if summary.stage == terms.stages.count { end(as: .finished) }
      return actions
    }
    let stage = stage
    let statistics = aggregate.statistics
    previous = model
    model.values.apply(
      mean: aggregate.mean, steps: statistics.steps, momentum: stage.serverMomentum,
      averageDecay: stage.averageDecay)
    let bound = aggregate.nextNormBound(after: Float(bitPattern: model.facts.normBound))
    model.facts = StoredModel(
      round: summary.round, position: UInt32(model.values.rounds), normBound: bound.bitPattern,
      pictures: statistics.pictures.map { UInt64($0) })
    return [record(entry)]
  }

  private mutating func fail(_ error: FederationError, at now: UInt64) -> [Action] {
    failures += 1
    if failures >= Self.failuresToHalt {
      change(to: .halted, because: "\(failures) rounds in a row failed")
      failures = 0
    }
    return [record(closeRound(.failed, "\(error)", at: now))]
  }

  private mutating func rollBack(at now: UInt64) -> [Action] {
    let entry = closeRound(
      .cancelled, "participants objected to round \(model.facts.round)", at: now)
    var actions: [Action] = []
    if let place = placeOfModel {
      history[place].result = .rolledBack
      actions.append(.recorded(history[place]))
    }
    if let restored = previous.take() { model = restored }
    rollbacks += 1
    if rollbacks >= Self.rollbacksToHalt {
      change(to: .halted, because: "\(rollbacks) rounds were rolled back")
      rollbacks = 0
    }
    return actions + [record(entry)]
  }

  /// The index in `history` of the round that made the current model.
  private var placeOfModel: Int? { history.lastIndex { $0.round == model.facts.round } }

  private mutating func closeRound(
    _ result: RoundResult, _ reason: String = "", at now: UInt64
  ) -> RoundRecord {
    if let place = placeOfModel, let objectors = round?.objectors {
      history[place].objectors = Set(history[place].objectors + objectors).sorted()
    }
    let began = attendance.trainedAtMilliseconds
    let invited = UInt32(round?.invited.count ?? 0)
    round = nil
    attendance = StoredOrder()
    return RoundRecord(
      round: summary.round, stage: summary.stage, position: model.facts.position, result: result,
      reason: reason, endedAtMilliseconds: now,
      sessionMilliseconds: began == 0 ? 0 : now - min(now, began), invited: invited)
  }

  private mutating func record(_ entry: RoundRecord) -> Action {
    var entry = entry
    entry.modelDigest = Order.digest(of: model.values.parameters)
    history.append(entry)
    if StoredHistory(rounds: history).encodedByteCount > Self.maximumHistoryBytes {
      // Closing orders stay, because they have the figures of the stages' results.
      let oldest = history[history.count / 4].round
      history.removeAll { $0.round < oldest && $0.result != .checked }
    }
    return .recorded(entry)
  }
}

extension RoundRecord {
  fileprivate mutating func add(_ aggregate: Aggregate) {
    func figure(_ precision: RoundStatistics.Precision) -> HeldOutPrecision? {
      precision.mean.map {
        HeldOutPrecision(queries: UInt64(precision.queries), mean: $0.bitPattern)
      }
    }
    let statistics = aggregate.statistics
    counted = aggregate.counted
    clipped = UInt32(aggregate.clipped)
    weight = UInt64(statistics.weight)
    steps = UInt64(statistics.steps)
    norm = aggregate.meanNorm.bitPattern
    loss = statistics.loss.bitPattern
    clean = figure(statistics.clean)
    attacked = figure(statistics.attacked)
  }
}
