import Base
import Federation

/// A simulation of the protocol by which a coordinator combines the participants' results in rounds
/// of federated training. Participants drop out, daemons restart, and the network loses, repeats
/// and reorders messages. For a quarter of the random seeds the coordinator is hostile.
public final class SumSimulation {
  enum Event {
    /// The participant calls the coordinator for its request.
    case follow(site: Int, round: Int)
    case request(site: Int, [UInt8])
    case message(site: Int, [UInt8])
    case expired(Round.Timer, epoch: Int)
  }

  /// How a participant behaves in one round.
  enum Conduct: Equatable {
    case honest
    case dies(at: SumParticipant.Stage)
    case withdraws(at: SumParticipant.Stage)
    case uploadsLate
    case givesWrongShares
  }

  struct Site {
    var memory = SumParticipant()
    var disk = SumParticipant()
    var conduct = Conduct.honest
    var objects = false
    var update: [Float] = []
    /// The upload that the participant has sent in this round, if any.
    var upload: [UInt8]?
    var signedSet: UInt64?
    var roster: Roster?
    /// The participant's last state in each stage. Injected bugs return to these states.
    var earlier: [SumParticipant.Stage: SumParticipant] = [:]
  }

  static let parameters = 4
  /// The time limit of each phase in milliseconds, which is enough for 30 attempts.
  static let timeLimit: UInt64 = 1500

  let seed: UInt64
  let mutant: Mutant?
  let log: ((String) -> Void)?
  let isHostile: Bool
  var random: SplitMix64
  var federation: SumSites
  var sites: [Site]
  var round: Round
  var savedRound: Round
  /// The sites whose uploads the coordinator has acknowledged in this round.
  var acknowledged: Set<Int> = []
  /// The number of participants when the upload began.
  var sessionSize = 0
  var counts: [String: Int] = [:]
  private var crashesLeft = 0
  /// A counter that invalidates the coordinator's earlier timers. It rises with each round and each
  /// restart of the coordinator.
  private var epoch = 0
  private var queue = EventQueue<Event>()
  private var now: UInt64 = 0

  init(seed: UInt64, mutant: Mutant?, log: ((String) -> Void)?) throws {
    self.seed = seed
    self.mutant = mutant
    self.log = log
    var random = SplitMix64(seed: SplitMix64.mixed(seed))
    isHostile = random.next() % 4 == 0
    let count = Int.random(in: 3...(random.next() % 8 == 0 ? 10 : 6), using: &random)
    let aggregations: [Round.Aggregation] = [.secure, .secure, .secure, .median, .trimmed(1)]
    federation = try SumSites(
      count: count + (isHostile ? 1 : 0),
      aggregation: aggregations[isHostile ? 0 : Int(random.next() % 5)],
      entropy: SimulatedEntropy(random: Locked(SplitMix64(seed: random.next()))),
      cryptography: ImitatedCryptography())
    self.random = random
    sites = federation.contexts.map { _ in Site() }
    round = try federation.round(federation.order(parameters: Self.parameters))
    savedRound = round
  }

  func run() throws {
    // Messages of the first round are still under way in the second one.
    for number in 1...(chance(4) ? 2 : 1) {
      try begin(round: number)
      if isHostile {
        try attack()
        continue
      }
      for site in sites.indices { plan(.follow(site: site, round: number), after: 0...200) }
      if let timer = round.timer { start(timer) }
      while round.outcome == nil, now < 100 * Self.timeLimit, let next = queue.next() {
        now = next.time
        try handle(next.event)
      }
      try checkOutcome()
    }
  }

  /// Returns true in one of `oneIn` calls on average.
  func chance(_ oneIn: UInt64) -> Bool { random.next() % oneIn == 0 }

  func tally(_ what: String) {
    counts[what, default: 0] += 1
    log?("\(now) ms: \(what) + 1")
  }

  private func begin(round number: Int) throws {
    let order = try federation.order(round: number, parameters: Self.parameters)
    round = try federation.round(order)
    savedRound = round
    acknowledged = []
    epoch += 1
    crashesLeft = Int.random(in: 0...12, using: &random)
    let isDisputed = chance(6)
    let rarity: UInt64 = chance(3) ? 2 : 6
    for site in sites.indices {
      let stages: [SumParticipant.Stage] = [.ordered, .joined, .shared, .uploaded, .agreed]
      // A participant in plain mode reaches only the first two.
      let stage = stages[Int(random.next() % (order.mode == .secure ? 5 : 2))]
      let faults: [Conduct] = [
        .dies(at: stage), .withdraws(at: stage), .uploadsLate, .givesWrongShares,
      ]
      var participant = sites[site].memory
      _ = try participant.step(.order(order), federation.contexts[site])
      let size: Double = chance(4) ? 100 : 1
      sites[site] = Site(
        memory: participant, disk: participant,
        conduct: chance(rarity) ? faults[Int(random.next() % 4)] : .honest,
        objects: isDisputed && chance(3),
        update: (0..<Self.parameters).map { _ in Float(size * random.normal()) })
    }
  }

  private func plan(_ event: Event, after delay: ClosedRange<UInt64>) {
    queue.add(event, at: now + UInt64.random(in: delay, using: &random))
  }

  private func start(_ timer: Round.Timer) {
    plan(.expired(timer, epoch: epoch), after: Self.timeLimit...Self.timeLimit)
  }

  private func transmit(_ event: Event) {
    if chance(12) { return tally("lost") }
    plan(event, after: 1...20)
    guard chance(8) else { return }
    tally("duplicates")
    plan(event, after: 1...(chance(2) ? 60 : 2 * Self.timeLimit))
  }

  private func handle(_ event: Event) throws {
    switch event {
    case .follow(let site, let number):
      if number == round.order.round { try follow(site) }
    case .request(let site, let bytes):
      guard !isGone(site), var answer = try ask(site, .request(bytes)) else { return }
      let kind = try SumMessage(answer, order: round.order).kind
      if kind == .open && sites[site].conduct == .givesWrongShares { answer[answer.count - 1] ^= 1 }
      if kind == .upload && sites[site].conduct == .uploadsLate {
        plan(.message(site: site, answer), after: Self.timeLimit - 50...Self.timeLimit + 50)
      } else {
        transmit(.message(site: site, answer))
      }
    case .message(let site, let bytes):
      let phase = round.phase
      guard let actions = try coordinate(.message(from: SumSites.name(site), bytes)) else { return }
      try checkAcknowledged(bytes, from: site, in: phase, actions)
    case .expired(let timer, let started):
      if started == epoch { _ = try coordinate(.expired(timer)) }
    }
  }

  private func isGone(_ site: Int) -> Bool {
    let stage = sites[site].memory.stage
    return sites[site].conduct == .dies(at: stage) || sites[site].conduct == .withdraws(at: stage)
  }

  private func follow(_ site: Int) throws {
    let name = SumSites.name(site)
    if isGone(site) {
      if case .withdraws = sites[site].conduct { _ = try coordinate(.withdrew(name)) }
      return tally("drop_outs")
    }
    plan(.follow(site: site, round: round.order.round), after: 30...50)
    if sites[site].memory.stage == .ordered {
      if try coordinate(.verdict(from: name, objects: sites[site].objects)) != nil {
        try train(site)
      }
    } else if let request = round.request(for: name) {
      let isUploading = sites[site].conduct == .uploadsLate && sites[site].upload != nil
      if !isUploading || round.phase != .uploading { transmit(.request(site: site, request)) }
    }
  }

  func train(_ site: Int) throws {
    let statistics = SumSites.statistics(of: site).words
    _ = try ask(site, .trained(update: sites[site].update, statistics: statistics))
  }

  private func crashes() -> Bool {
    guard crashesLeft > 0, chance(25) else { return false }
    crashesLeft -= 1
    tally("restarts")
    return true
  }

  /// Steps the coordinator as its daemon does. Returns nil if it refuses or crashes.
  private func coordinate(_ event: Round.Event) throws -> [Round.Action]? {
    func restart() throws {
      round = try SavedRound(savedRound).restored()
      round.cryptography = savedRound.cryptography
      epoch += 1
      if let timer = round.timer { start(timer) }
    }
    guard let actions = try? round.step(event) else { return nil }
    if crashes() {
      try restart()
      return nil
    }
    log?("\(now) ms: coordinator: \(actions)")
    for action in actions {
      if action == .save { savedRound = round }
      if action == .entered(.uploading) { sessionSize = round.awaited.count }
      if case .startTimer(let timer) = action { start(timer) }
    }
    if crashes() { try restart() }
    return actions
  }

  /// Steps a participant as its daemon does, and returns the message that leaves it.
  func ask(_ site: Int, _ event: SumParticipant.Event) throws -> [UInt8]? {
    guard let actions = step(site, event) else { return nil }
    let participant = sites[site].memory
    log?("\(now) ms: \(SumSites.name(site)) is \(participant.stage.rawValue)")
    var sent: [UInt8]?
    for action in actions {
      if crashes() {
        sites[site].memory = try SumParticipant(bytes: sites[site].disk.bytes)
        return nil
      }
      if action != .save {
        sent = [action].message
      } else if mutant != .uploadsBeforeSaving || participant.stage != .uploaded {
        sites[site].disk = participant
      }
    }
    if mutant != nil { sites[site].earlier[participant.stage] = participant }
    if let sent, case .request(let request) = event { try checkSent(sent, by: site, for: request) }
    return sent
  }

  private func step(_ site: Int, _ event: SumParticipant.Event) -> [SumParticipant.Action]? {
    do {
      return try sites[site].memory.step(event, federation.contexts[site])
    } catch {
      log?("\(now) ms: \(SumSites.name(site)) refuses: \(error)")
      if isHostile { tally("refused_attacks") }
      let stage: SumParticipant.Stage? =
        switch (mutant, error.reason) {
        case (.reusesUpdate, .updateSpent): .trained
        case (.signsTwoSets, .otherSet): .uploaded
        default: nil
        }
      guard let stage, let earlier = sites[site].earlier[stage] else { return nil }
      sites[site].memory = earlier
      return step(site, event)
    }
  }
}
