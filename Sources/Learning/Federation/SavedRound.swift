import Base
import LearningMessages
import Messages

/// The coordinator's state of a ``Round`` of training, in the form that is written to disk. It must
/// be saved in one write (invariant C1 of docs/design/federation.md). It never has the unmasked
/// training result of a single participant.
public struct SavedRound: Equatable, Sendable {
  public var state: StoredRound
  /// The sum of the participants' parameter changes so far, still hidden under their random masks;
  /// or the combined change once the round is done. It is kept apart from `state` because it is too
  /// large for a protobuf message.
  public var vector: [UInt8]

  public init(state: StoredRound, vector: [UInt8]) {
    self.state = state
    self.vector = vector
  }

  public init(_ round: Round) {
    let turns = round.invited.sorted { $0.key < $1.key }.map { name, key in
      StoredTurn(
        name: name, nodeKey: key, inSession: round.participants.contains(name),
        withdrawn: round.withdrawn.contains(name), judged: round.verdicts[name] != nil,
        objects: round.verdicts[name] == true)
    }
    let faults = round.faults.map {
      StoredFault(
        participant: $0.participant, reason: $0.reason.rawValue, reporter: $0.reporter ?? "")
    }
    state = StoredRound(
      order: round.order.bytes, turns: turns, mayRollBack: round.mayRollBack,
      session: UInt32(round.session), faults: faults, phase: round.phase.rawValue)
    vector = []
    if case .trimmed(let trim) = round.aggregation { state.trim = UInt32(trim + 1) }
    switch round.state {
    case .joining(let joins):
      for index in turns.indices { state.turns[index].join = joins[turns[index].name] ?? [] }
    case .summing(let sum): sum.save(to: &self)
    case .collecting, .ended(.rolledBack): break
    case .ended(.failed(let error)):
      state.failureReason = error.reason.rawValue
      state.failureText = error.text
    case .ended(.done(let aggregate)):
      state.counted = aggregate.counted
      aggregate.mean.withUnsafeBytes { vector += $0 }
      aggregate.statisticSums.withUnsafeBytes { vector += $0 }
    }
  }

  /// Rebuilds the coordinator's state machine for a round of training from this saved state. Throws
  /// if the state is inconsistent.
  public func restored() throws(FederationError) -> Round {
    let order = try Order(bytes: state.order)
    var round = try Round(
      order: order, invited: table(\.nodeKey) { _ in true },
      aggregation: state.trim > 0
        ? .trimmed(Int(state.trim) - 1) : order.mode == .secure ? .secure : .median,
      mayRollBack: state.mayRollBack)
    round.session = Int(state.session)
    round.participants = state.turns.filter(\.inSession).map(\.name)
    round.withdrawn = Set(state.turns.filter(\.withdrawn).map(\.name))
    round.verdicts = table(\.objects, where: \.judged)
    for fault in state.faults {
      let reporter = fault.reporter.isEmpty ? nil : fault.reporter
      round.faults.append(
        Fault(participant: fault.participant, reason: try word(fault.reason), reporter: reporter))
    }
    round.state = try restoredState(of: order)
    return round
  }

  private func restoredState(of order: Order) throws(FederationError) -> Round.State {
    let phase: Round.Phase = try word(state.phase)
    switch phase {
    case .ordered, .training, .joining:
      return .joining(table(\.join) { $0.join.count == Roster.Entry.joinBytes })
    case .sharing, .uploading, .agreeing, .opening:
      guard order.mode == .secure else { return .collecting(PlainUpdates()) }
      return .summing(try SumCoordinator(self, order: order, phase: phase))
    case .rolledBack: return .ended(.rolledBack)
    case .failed:
      return .ended(.failed(FederationError(try word(state.failureReason), state.failureText)))
    case .done:
      try require(vector.count == order.vectorBytes, .badState, "the result is missing")
      let mean = vector.withUnsafeBytes { raw in
        (0..<order.parameters).map { raw.load(fromByteOffset: 4 * $0, as: Float.self) }
      }
      let sums = order.statistics(in: vector)
      return .ended(.done(Aggregate(mean: mean, counted: state.counted, statisticSums: sums)))
    }
  }

  private func table<Value>(_ value: (StoredTurn) -> Value, where isIncluded: (StoredTurn) -> Bool)
    -> [String: Value]
  {
    Dictionary(state.turns.filter(isIncluded).map { ($0.name, value($0)) }) { $1 }
  }
}
