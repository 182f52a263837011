import Messages
import Simulator
import TestScheduling
import Testing

@testable import Federation

/// Attacks by a coordinator, with real cryptography. The first eight are those of the reference.
@Suite(.computes) struct CoordinatorAttackTests {
  let session: Session

  init() throws { session = try Session(cryptography: StandardCryptography()) }

  private func share(_ site: Int, _ entries: [Roster.Entry]) -> Reason? {
    refusal { try session.ask(site, .share, session.roster(entries).bytes) }
  }

  private func agree(_ site: Int, _ counted: UInt64) throws -> [UInt8] {
    try session.ask(site, .agree, ParticipantSet(bits: counted).bytes)
  }

  @Test func madeUpParticipantsAndKnownNamesWithOtherKeysAreRefused() throws {
    let own = try session.entries()[0]
    let fakes = try Session(7, cryptography: StandardCryptography()).entries()
    #expect(share(0, [own, fakes[5], fakes[6]]) == .unknownParticipant)
    #expect(share(0, [own, fakes[1], fakes[2]]) == .unknownParticipant)
    #expect(share(0, Array(fakes[..<3])) == .notInRoster)
  }

  @Test func aSumOfTwoParticipantsIsRefused() throws {
    let entries = try session.entries()
    #expect(share(0, [entries[0], entries[1]]) == .tooFewParticipants)
    #expect(share(0, [entries[0], entries[1], entries[1]]) == .badRoster)
  }

  @Test func aReplacedKEMKeyIsRefused() throws {
    var entries = try session.entries()
    let key = try StandardCryptography().kemKey(seed: Array(0..<32))
    entries[1] = .init(
      name: entries[1].name, nodeKey: entries[1].nodeKey, join: key + entries[1].join.suffix(64))
    #expect(share(0, entries) == .badSignature)
  }

  @Test func anotherModelForOneParticipantIsRefused() throws {
    try session.train(0, session.sites.order(parameters: 3, model: 1), [0, 0, 0])
    let entries = try session.entries()
    #expect(share(1, entries) == .badSignature)
    #expect(share(0, entries) == .otherOrder)
  }

  @Test func twoRostersInOneSessionAreRefused() throws {
    let entries = try session.entries()
    let first = session.roster(entries[..<3])
    let second = session.roster(entries[..<2] + [entries[3]])
    try session.ask(0, .share, first.bytes)
    #expect(share(0, second.entries) == .badRoster)
    var body: [UInt8] = []
    for (site, roster) in [(1, second), (2, first)] {
      let answer = try session.ask(site, .share, roster.bytes)
      body += try Dealing(answer, dealer: site + 1, roster: roster).deliveries[0].bytes
    }
    #expect(refusal { try session.ask(0, .upload, body) } == .badSignature)
    #expect(refusal { try session.ask(0, .upload) } == .missingShares)
  }

  @Test func aSumOfFewerThanTwoThirdsIsNotUnmasked() throws {
    try session.run(until: .agreeing)
    #expect(refusal { try agree(0, 0b00001) } == .tooFewParticipants)
    #expect(refusal { try agree(0, 0b00111) } == .tooFewParticipants)
    #expect(refusal { try agree(0, 0b1110_0001) } == .notInRoster)
  }

  @Test func twoCountedSetsAreNotUnmasked() throws {
    try session.run(until: .agreeing)
    var signatures: [Int: [UInt8]] = [:]
    for site in 0..<3 { signatures[site + 1] = try agree(site, 0b01111) }
    #expect(refusal { try agree(0, 0b11110) } == .otherSet)
    #expect(refusal { try session.ask(0, .open, opening(0b01111, signatures)) } == .tooFewAgree)
    for site in 3..<5 { signatures[site + 1] = try agree(site, 0b11110) }
    #expect(refusal { try session.ask(0, .open, opening(0b01111, signatures)) } == .badSignature)
    #expect(refusal { try session.ask(0, .open, opening(0b11110, signatures)) } == .otherSet)
  }

  @Test func anUpdateIsInOneSessionOnly() throws {
    try session.run(until: .agreeing)
    try session.step(0, .order(session.round.order))
    try session.step(0, .trained(update: [0, 0, 0], statistics: SumSites.statistics(of: 0).words))
    #expect(refusal { try session.ask(0, .join, session: 2) } == .updateSpent)
    try session.step(0, .wipe)
    #expect(refusal { try session.step(0, .order(session.round.order)) } == .otherOrder)
  }

  @Test func aSecureParticipantNeverSendsAPlainUpdate() throws {
    try session.ask(0, .join)
    #expect(refusal { try session.ask(0, .upload) } == .wrongStage)
    var plain = try session.sites.order(round: 2, parameters: 3).bytes
    plain[5] = 2
    #expect(refusal { try session.step(0, .order(Order(bytes: plain))) } == .otherOrder)
  }

  @Test func ordersWithOtherTermsAreRefused() throws {
    let order = try session.sites.order(round: 2, parameters: 3)
    // Campaign, weight cap, terms.
    for offset in [8, 39, 107] {
      let other = try Order(bytes: order.bytes.altered(at: offset))
      #expect(refusal { try session.step(0, .order(other)) } == .otherOrder)
    }
    // Magic, mode, m, f, P, R, C, S.
    for offset in [0, 5, 6, 7, 28, 32, 36, 40] {
      #expect(refusal { try Order(bytes: order.bytes.altered(at: offset)) } == .badOrder)
    }
    session.sites.contexts[0].consent.minimumParticipants = 4
    #expect(refusal { try session.step(0, .order(order)) } == .otherOrder)
  }
}
