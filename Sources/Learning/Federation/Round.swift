import Base

/// The coordinator's state machine for one round of federated training. It collects the
/// participants' objections to the present model, and combines their changes of the parameters into
/// one result. If a participant fails early, it starts another attempt without that participant.
///
/// It has no clock, disk or socket. The caller offers each participant ``request(for:)`` until the
/// participant has answered, so lost messages and restarts need no further handling.
public struct Round: Sendable {
  /// How the coordinator combines the participants' parameter changes in a round of federated
  /// training: by a secure sum, a median or a trimmed mean.
  public enum Aggregation: Equatable, Sendable {
    case secure, median
    /// Combines the participants' changes of each parameter by their mean, without this many of the
    /// largest and this many of the smallest changes.
    case trimmed(Int)

    public var mode: Order.Mode { self == .secure ? .secure : .plain }
  }

  /// The step that a round of federated training has reached at the coordinator.
  public enum Phase: String, Sendable {
    case ordered, training, joining, sharing, uploading, agreeing, opening
    case done, failed, rolledBack
  }

  /// How a round of federated training has ended.
  public enum Outcome: Equatable, Sendable {
    case done(Aggregate)
    case failed(FederationError)
    /// The round of training ends without a result, because enough participants object to the model
    /// with which it began. The campaign returns to an earlier model.
    case rolledBack
  }

  /// Names one wait for the participants' answers in a round of training: the step whose time limit
  /// applies, and the number of the attempt to sum their results. No two waits of a round have
  /// equal timers.
  public struct Timer: Hashable, Sendable {
    /// The steps of a round of training that each have a time limit: the training itself, and the
    /// five steps of summing the participants' results.
    public enum Limit: String, Sendable {
      case training, join, share, upload, agree, open
    }

    public let limit: Limit
    public let session: Int
  }

  /// An input to the coordinator's state machine for a round of federated training. The caller must
  /// have authenticated the names of the participants in it.
  public enum Event: Sendable {
    /// A participant has tested the model with which this round of training begins. `objects` is
    /// true if it finds that the model has become worse. Only a participant's first verdict counts.
    case verdict(from: String, objects: Bool)
    case message(from: String, [UInt8])
    /// The participant with this name has left the round of training, so the coordinator no longer
    /// waits for it. If it has uploaded its change of the parameters, that change stays in the sum.
    case withdrew(String)
    case expired(Timer)
  }

  /// Something that the coordinator's daemon must do after its state machine for a round of
  /// training has handled an event. The daemon performs the actions in their order.
  public enum Action: Equatable, Sendable {
    /// The coordinator's daemon must write the state of the round of training (a ``SavedRound``) to
    /// disk and flush it, before it sends anything more to a participant.
    case save
    case fault(Fault)
    case entered(Phase)
    /// The coordinator's daemon must start this timer for the participants' answers, in place of
    /// the previous one. When the time is over, it passes the event `expired` to the round of
    /// training.
    case startTimer(Timer)
    case ended(Outcome)
  }

  enum State: Sendable {
    /// The bodies of the join messages by name.
    case joining([String: [UInt8]])
    case summing(SumCoordinator)
    case collecting(PlainUpdates)
    case ended(Outcome)
  }

  public let order: Order
  /// The participants that the coordinator has invited to this round of training: the public
  /// signing key of each, by name.
  public let invited: [String: [UInt8]]
  public package(set) var session = 1
  public internal(set) var faults: [Fault] = []
  let aggregation: Aggregation
  let mayRollBack: Bool
  /// The participants of this session in order of names. Each further session has fewer.
  var participants: [String]
  var withdrawn: Set<String> = []
  /// The verdicts by name; true means that the participant objects.
  var verdicts: [String: Bool] = [:]
  var state = State.joining([:])
  package var cryptography: any SumCryptography = StandardCryptography()

  /// Starts a round of training with the `invited` participants, whose public signing keys are
  /// given by name. `order` is the coordinator's message that announces the round. Throws if the
  /// number of participants, a name or a key is invalid, or if the order's mode (masked or unmasked
  /// results) is not the one that `aggregation` needs.
  ///
  /// `mayRollBack` says whether an earlier model exists, to which the campaign can return if
  /// participants object to the present one. If not, their objections are only recorded.
  public init(
    order: Order, invited: [String: [UInt8]], aggregation: Aggregation, mayRollBack: Bool
  ) throws(FederationError) {
    try order.checkSum(of: invited.count)
    try require(order.mode == aggregation.mode, .badOrder, "the order has another aggregation")
    try require(
      invited.allSatisfy { Roster.isName($0.key) && $0.value.count == SumLength.nodeKey }, .badKey,
      "the name or the key of an invited participant is not valid")
    if case .trimmed(let trim) = aggregation {
      try require(
        (0...(invited.count - 1) / 2).contains(trim), .tooFewParticipants,
        "cannot trim \(trim) at each end of \(invited.count) participants")
    }
    self.order = order
    self.invited = invited
    self.aggregation = aggregation
    self.mayRollBack = mayRollBack
    participants = invited.keys.sorted()
  }

  public var phase: Phase {
    switch state {
    case .joining(let joins):
      session > 1 || !joins.isEmpty ? .joining : verdicts.isEmpty ? .ordered : .training
    case .summing(let sum): sum.phase
    case .collecting: .uploading
    case .ended(.done): .done
    case .ended(.failed): .failed
    case .ended(.rolledBack): .rolledBack
    }
  }

  /// The timer that limits the coordinator's present wait for the participants' answers, or nil if
  /// the round of training has ended.
  public var timer: Timer? {
    let limit: Timer.Limit? =
      switch phase {
      case .ordered, .training, .joining: session == 1 ? .training : .join
      case .sharing: .share
      case .uploading: .upload
      case .agreeing: .agree
      case .opening: .open
      case .done, .failed, .rolledBack: nil
      }
    return limit.map { Timer(limit: $0, session: session) }
  }

  public var outcome: Outcome? {
    if case .ended(let outcome) = state { outcome } else { nil }
  }

  public var objectors: [String] { verdicts.filter(\.value).keys.sorted() }

  /// The names of the participants whose answers the coordinator still awaits in the current step
  /// of the round.
  public var awaited: [String] { participants.filter(awaits) }

  /// Returns the coordinator's message that the participant `name` must answer now, or nil if the
  /// round of training does not wait for that participant.
  public func request(for name: String) -> [UInt8]? {
    guard participants.contains(name), awaits(name) else { return nil }
    let request: (kind: SumMessage.Kind, body: [UInt8])? =
      switch state {
      case .joining: (.join, [])
      case .summing(let sum): sum.request(for: name)
      case .collecting: (.upload, [])
      case .ended: nil
      }
    return request.map { SumMessage.bytes($0.kind, order: order, session: session, body: $0.body) }
  }

  /// Advances the coordinator's round of training by an event, such as a participant's answer, and
  /// returns the actions that the caller must perform. A repeated event gives no actions. If this
  /// throws, the round is unchanged.
  public mutating func step(_ event: Event) throws(FederationError) -> [Action] {
    let before = (phase: phase, timer: timer, faults: faults.count)
    let isChanged = try apply(event)
    while canClose { close() }
    var actions: [Action] = isChanged || timer != before.timer ? [.save] : []
    actions += faults[before.faults...].map { .fault($0) }
    if phase != before.phase { actions.append(.entered(phase)) }
    if timer != before.timer {
      if let timer { actions.append(.startTimer(timer)) }
      if let outcome { actions.append(.ended(outcome)) }
    }
    return actions
  }

  private func awaits(_ name: String) -> Bool {
    guard !withdrawn.contains(name) else { return false }
    return switch state {
    case .joining(let joins): joins[name] == nil
    case .summing(let sum): sum.awaits(name)
    case .collecting(let updates): updates.vectors[name] == nil
    case .ended: false
    }
  }

  private var canClose: Bool {
    if case .summing(let sum) = state, sum.hasEnough { return true }
    return timer != nil && !participants.contains(where: awaits)
  }

  private func nodeKey(of name: String) throws(FederationError) -> [UInt8] {
    guard let key = invited[name] else {
      throw FederationError(.unknownParticipant, "\(name) is not invited to round \(order.round)")
    }
    return key
  }

  /// Applies an event, and returns whether the state to save has changed.
  private mutating func apply(_ event: Event) throws(FederationError) -> Bool {
    switch event {
    case .verdict(let name, let objects):
      _ = try nodeKey(of: name)
      guard timer != nil, verdicts[name] == nil else { return false }
      verdicts[name] = objects
      if mayRollBack && objectors.count >= max(2, (invited.count + 2) / 3) {
        state = .ended(.rolledBack)
      }
      return true
    case .message(let name, let bytes):
      return try accept(SumMessage(bytes, order: order), from: name)
    case .withdrew(let name):
      return timer != nil && participants.contains(name) && withdrawn.insert(name).inserted
    case .expired(let expired):
      guard expired == timer else { return false }
      close()
      return true
    }
  }

  private mutating func accept(
    _ message: SumMessage, from name: String
  ) throws(FederationError) -> Bool {
    let nodeKey = try nodeKey(of: name)
    try require(message.session == session, .staleSession, "the round is in session \(session)")
    try require(participants.contains(name), .tooLate, "session \(session) began without \(name)")
    switch (state, message.kind) {
    case (.joining(var joins), .join):
      try require(!withdrawn.contains(name), .tooLate, "\(name) has withdrawn from this round")
      try message.requireBody(of: Roster.Entry.joinBytes)
      let entry = Roster.Entry(name: name, nodeKey: nodeKey, join: Array(message.body))
      if let first = joins[name] {
        try require(first == entry.join, .badKey, "\(name) has joined with another key")
        return false
      }
      try entry.checkSignature(order: order, session: session, cryptography)
      // An invalid KEM key would end the session for all.
      _ = try cryptography.seal([0], to: entry.kemKey, info: order.digest)
      joins[name] = entry.join
      state = .joining(joins)
      return true
    case (.summing(let sum), _): return try forward(.message(from: name, message), to: sum)
    case (.collecting(var updates), .upload):
      try updates.accept(message, from: name, order: order)
      state = .collecting(updates)
    case (.ended(.done(let aggregate)), .upload) where aggregate.counted.contains(name): break
    case (.ended, .upload): throw FederationError(.tooLate, "the round has ended")
    case (.ended, _), (.collecting, .join): break
    default: throw FederationError(.wrongStage, "\(message.kind) arrived while \(phase.rawValue)")
    }
    return false
  }

  private mutating func forward(
    _ event: SumCoordinator.Event, to sum: SumCoordinator
  ) throws(FederationError) -> Bool {
    var sum = sum
    let actions = try sum.step(event, cryptography)
    state = .summing(sum)
    for action in actions {
      switch action {
      case .save: break
      case .fault(let fault): faults.append(fault)
      case .restart(let names):
        try order.checkSum(of: names.count)
        participants = names
        session = session + 1
        state = .joining([:])
      case .end(let outcome): state = .ended(outcome)
      }
    }
    return !actions.isEmpty
  }

  /// Ends the current phase with the answers that have arrived.
  private mutating func close() {
    do {
      switch state {
      case .joining(let joins):
        let entries = participants.compactMap { name -> Roster.Entry? in
          guard !withdrawn.contains(name), let key = invited[name] else { return nil }
          return joins[name].map { Roster.Entry(name: name, nodeKey: key, join: $0) }
        }
        try order.checkSum(of: entries.count)
        participants = entries.map(\.name)
        let roster = Roster(order: order, session: session, entries: entries)
        state =
          aggregation == .secure
          ? .summing(SumCoordinator(order: order, roster: roster)) : .collecting(PlainUpdates())
      case .summing(let sum): _ = try forward(.close, to: sum)
      case .collecting(let updates):
        let count = updates.vectors.count
        try order.checkQuorum(count, of: participants.count)
        // A median keeps the one or two values in the middle.
        let trim = if case .trimmed(let trim) = aggregation { trim } else { (count - 1) / 2 }
        state = .ended(.done(try updates.aggregate(trim: trim, order: order)))
      case .ended: break
      }
    } catch {
      state = .ended(.failed(error))
    }
  }
}
