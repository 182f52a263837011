import Base
import Messages
import Simulator

@testable import Federation

/// Trained participants and a coordinator. Both restart from their saved bytes after each step.
final class Session {
  var sites: SumSites
  var participants: [SumParticipant] = []
  var round: Round
  /// The actions of the coordinator so far.
  var actions: [Round.Action] = []
  var restarts = true

  init(
    _ count: Int = 5, _ aggregation: Round.Aggregation = .secure,
    cryptography: any SumCryptography = ImitatedCryptography(),
    update: (Int) -> [Float] = { [Float($0) / 4, -1, 0.3] }
  ) throws {
    sites = try SumSites(
      count: count, aggregation: aggregation, entropy: SystemEntropy(), cryptography: cryptography)
    round = try sites.round(sites.order(parameters: update(0).count))
    participants = Array(repeating: SumParticipant(), count: count)
    for site in participants.indices { try train(site, round.order, update(site)) }
  }

  var aggregate: Aggregate? {
    if case .done(let aggregate) = round.outcome { aggregate } else { nil }
  }

  var failure: Reason? {
    if case .failed(let error) = round.outcome { error.reason } else { nil }
  }

  func train(_ site: Int, _ order: Order, _ update: [Float]) throws {
    participants[site] = SumParticipant()
    try step(site, .order(order))
    try step(site, .trained(update: update, statistics: SumSites.statistics(of: site).words))
  }

  @discardableResult func step(_ site: Int, _ event: SumParticipant.Event) throws -> [SumParticipant
    .Action]
  {
    var participant = participants[site]
    let actions = try participant.step(event, sites.contexts[site])
    if actions.first == .save { participants[site] = try SumParticipant(bytes: participant.bytes) }
    return actions
  }

  @discardableResult func step(_ event: Round.Event) throws -> [Round.Action] {
    let before = round
    let new = try round.step(event)
    actions += new
    if restarts && sites.aggregation == .secure {
      round = try SavedRound(new.first == .save ? round : before).restored()
      round.cryptography = before.cryptography
    }
    return new
  }

  /// Returns a participant's answer to the coordinator's request.
  func answer(_ site: Int) throws -> [UInt8] {
    try step(site, .request(round.request(for: SumSites.name(site)) ?? [])).message ?? []
  }

  /// Returns the body of a participant's answer to a made-up request.
  @discardableResult func ask(
    _ site: Int, _ kind: SumMessage.Kind, _ body: [UInt8] = [], session: Int = 1
  ) throws -> [UInt8] {
    let order = participants[site].order ?? round.order
    let request = SumMessage.bytes(kind, order: order, session: session, body: body)
    return Array((try step(site, .request(request)).message ?? []).dropFirst(37))
  }

  @discardableResult func send(_ site: Int, _ bytes: [UInt8]) throws -> [Round.Action] {
    try step(.message(from: SumSites.name(site), bytes))
  }

  /// Runs until the phase begins or the round ends. Time runs out if only silent sites are awaited.
  func run(until phase: Round.Phase = .done, silent: Range<Int> = 0..<0) throws {
    let speaking = participants.indices.filter { !silent.contains($0) }.map {
      ($0, SumSites.name($0))
    }
    while round.phase != phase, let timer = round.timer {
      let awaited = Set(round.awaited)
      if let (site, _) = speaking.first(where: { awaited.contains($0.1) }) {
        try send(site, answer(site))
      } else {
        try step(.expired(timer))
      }
    }
  }

  /// Lets all participants join, and returns their entries for a roster.
  func entries() throws -> [Roster.Entry] {
    try participants.indices.map {
      let name = SumSites.name($0)
      return Roster.Entry(name: name, nodeKey: round.invited[name]!, join: try ask($0, .join))
    }
  }

  func roster(_ entries: some Sequence<Roster.Entry>) -> Roster {
    Roster(order: round.order, session: 1, entries: Array(entries))
  }
}

/// Returns the reason for which `body` is refused.
func refusal(_ body: () throws -> Any) -> Reason? {
  do { _ = try body() } catch { return (error as? FederationError)?.reason }
  return nil
}

func opening(_ counted: UInt64, _ signatures: [Int: [UInt8]]) -> [UInt8] {
  var body = ParticipantSet(bits: counted).bytes
  body.append(table: signatures)
  return body
}

extension [UInt8] {
  /// A copy with one byte changed. A negative index counts from the end.
  func altered(at index: Int = -1) -> [UInt8] {
    var copy = self
    copy[index < 0 ? count + index : index] ^= 0x40
    return copy
  }
}

extension Dealing {
  init(_ body: [UInt8], dealer: Int, roster: Roster) throws {
    var reader = Reader(body)
    try self.init(&reader, dealer: dealer, roster: roster)
  }
}
