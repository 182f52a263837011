import Base
import Campaigns
import Federation
import LearningMessages
import Messages
import RPC

/// One campaign at the coordinator: its participants, its rounds and its common model.
///
/// It has no clock, disk or socket. The caller steps a copy, saves it, and only then shows it.
struct Campaign: Sendable {
  /// An input to the campaign. The caller has authenticated the participants' names.
  enum Event: Sendable {
    case consent(from: String, ConsentRequest)
    case leave(String)
    case judge(from: String, round: UInt32, objects: Bool)
    case decline(from: String, round: UInt32, reason: String)
    /// A participant's answer or upload in the round's session.
    case message(from: String, round: UInt32, [UInt8])
    case pause, resume
    case stop(by: String)
    /// The time limit of the present step has passed.
    case expired
    /// A regular check, at which only the time or the register may have changed.
    case tick
  }

  enum Action: Equatable, Sendable {
    case save
    /// Save the result of a stage in the same commit.
    case keep(stage: UInt32, [Float])
    case startTimer
    case entered(Round.Phase, round: UInt32)
    case fault(Fault, round: UInt32)
    case recorded(RoundRecord)
  }

  /// All that a rollback restores.
  struct Checkpoint: Equatable, Sendable {
    var facts: StoredModel
    /// The model's parameters, which are empty when the campaign has ended.
    var values: CommonModel
  }

  /// The largest network for a median or trimmed mean. The updates of 64 participants then take 1
  /// GiB.
  private static let maximumPlainParameters = 1 << 22
  private static let maximumReasonBytes = 200

  let terms: CampaignTerms
  var summary: CampaignSummary
  var participants = CampaignParticipants()
  var model: Checkpoint
  /// The model before the last applied round. Nil at the start of a stage and after a rollback.
  var previous: Checkpoint?
  /// The round in progress, if any. Invariant: it has not ended.
  var round: Round?
  /// What the participants have done in ``round``.
  var attendance = StoredOrder()
  var declines: [StoredDecline] = []
  var history: [RoundRecord] = []
  /// The number of rounds that have failed in a row.
  var failures: UInt32 = 0
  var rollbacks: UInt32 = 0

  /// The part of the state that is small and changes often, as it is saved.
  var stored: StoredCampaign {
    StoredCampaign(
      summary: summary, failures: failures, rollbacks: rollbacks, model: model.facts,
      previous: previous?.facts, order: attendance, declines: declines)
  }

  var hasEnded: Bool { summary.state == .finished || summary.state == .stopped }
}

extension Campaign {
  init(
    _ terms: CampaignTerms, id: CampaignID, parameters: [Float], startedBy officer: String,
    at now: UInt64
  ) throws(RPCError) {
    let most =
      terms.aggregation == .secure ? CampaignTerms.maximumParameters : Self.maximumPlainParameters
    guard (1...most).contains(parameters.count), parameters.allSatisfy(\.isFinite) else {
      throw RPCError(
        .badParameters,
        "the aggregation \(terms.aggregation.name) takes 1 to \(most) finite parameters")
    }
    guard now < terms.endsAtMilliseconds else {
      throw RPCError(.badTerms, "the terms ended on \(terms.ends)")
    }
    self.init(
      terms: terms,
      summary: CampaignSummary(
        id: id.bytes, name: terms.name, state: .registered,
        parameterCount: UInt32(parameters.count),
        startedBy: officer),
      model: Checkpoint(
        facts: StoredModel(normBound: terms.normBound.bitPattern),
        values: CommonModel(parameters: parameters)))
    summary.reason = obstacle(inviting: []) ?? ""
  }

  /// Applies an event, and returns the actions that the caller must perform. A repeated event gives
  /// no actions. If this throws, the caller must discard this value.
  ///
  /// `enrolled` has the participants with a valid key in the register. `now` is in milliseconds
  /// since 1970.
  mutating func step(_ event: Event, enrolled: NodeKeys, at now: UInt64) throws -> [Action] {
    let before = (stored, participants)
    var actions: [Action] = []
    if !hasEnded && now >= terms.endsAtMilliseconds {
      actions += stop(because: "its terms ended on \(terms.ends)", at: now)
    }
    for name in participants.names where !hasEnded && enrolled[name] != participants.key(of: name) {
      actions += try remove(name, at: now)
    }
    actions += try apply(event, enrolled: enrolled, at: now)
    guard !actions.isEmpty || before != (stored, participants) else { return [] }
    actions += try orderRound()
    summary.position = model.facts.position
    summary.step = round?.phase.rawValue ?? ""
    return [.save] + actions.filter { $0 != .save }
  }

  /// Returns the present round if it has this number and the participant takes part in it.
  @discardableResult
  func round(_ number: UInt32, of name: String) throws(FederationError) -> Round {
    guard let round, number == summary.round else {
      throw FederationError(.otherOrder, "round \(number) of \(terms.name) is not in progress")
    }
    guard round.invited[name] != nil, !attendance.gone.contains(name) else {
      throw FederationError(.unknownParticipant, "\(name) takes no part in round \(number)")
    }
    return round
  }

  private mutating func apply(_ event: Event, enrolled: NodeKeys, at now: UInt64) throws
    -> [Action]
  {
    switch event {
    case .consent(let name, let consent):
      try checkIsOpen()
      guard let key = enrolled[name] else {
        throw FederationError(.unknownParticipant, "\(name) is not in the register")
      }
      try participants.add(consent, of: name, key: key, to: terms)
    case .leave(let name): return try remove(name, at: now)
    case .judge(let name, let number, let objects):
      try round(number, of: name)
      if !attendance.judged.contains(name) { attendance.judged.append(name) }
      return try forward(.verdict(from: name, objects: objects), at: now)
    case .decline(let name, let number, let reason):
      if attendance.gone.contains(name) { break }
      try round(number, of: name)
      declines.removeAll { $0.name == name }
      declines.append(
        StoredDecline(name: name, reason: reason.shortened(toBytes: Self.maximumReasonBytes)))
      return try withdraw(name, at: now)
    case .message(let name, let number, let bytes):
      try round(number, of: name)
      guard attendance.judged.contains(name) else {
        throw FederationError(.wrongStage, "\(name) has not judged the model")
      }
      return try forward(.message(from: name, bytes), at: now)
    case .pause:
      try checkIsOpen()
      change(to: .paused)
    case .resume:
      try checkIsOpen()
      if summary.state != .running { change(to: .running) }
    case .stop(let officer):
      if summary.state == .stopped { break }
      try checkIsOpen()
      return stop(because: "\(officer) stopped it", at: now)
    case .expired:
      if let timer = round?.timer { return try forward(.expired(timer), at: now) }
    case .tick: break
    }
    return []
  }

  mutating func change(to state: CampaignState, because reason: String = "") {
    summary.state = state
    summary.reason = reason
  }

  private func checkIsOpen() throws(RPCError) {
    guard hasEnded else { return }
    throw RPCError(.campaignEnded, "the campaign \(terms.name) has ended")
  }

  private mutating func remove(_ name: String, at now: UInt64) throws -> [Action] {
    participants.remove(name)
    declines.removeAll { $0.name == name }
    return try withdraw(name, at: now)
  }

  private mutating func withdraw(_ name: String, at now: UInt64) throws -> [Action] {
    guard round?.invited[name] != nil, !attendance.gone.contains(name) else { return [] }
    attendance.gone.append(name)
    return try forward(.withdrew(name), at: now)
  }
}
