import Base
import Terminal
import TestScheduling
import Testing

@testable import Benchmarks

@Suite(.computes) struct ShadowTheoremTests {
  private static let chance = Frequency(hits: 500, trials: 1000)

  @Test func thePlainRemainderLeaksAndTheMaskedOneDoesNot() throws {
    let games = try ShadowGames(count: 24, seed: 1)
    for attacker in games.attackers {
      let leaks = attacker.scheme == .withRemainder || attacker.isControl
      #expect(leaks ? attacker.differences.rate > 0.9 : attacker.differences.rate < 0.01)
      #expect((attacker.wins.rate > 0.9) == leaks)
      #expect((attacker.words.rate > 0.9) == attacker.isControl)
      #expect((attacker.wordsWithKnownRow.rate > 0.9) == (leaks && attacker.stolen != .one))
    }
  }

  @Test func theAttackOnAStoredShadowMustWinWithoutTheMask() throws {
    var games = try ShadowGames(count: 1, seed: 1)
    #expect(games.unmasked.wins.rate == 1)
    #expect(games.unmasked.differences.rate == 1)
    games.unmasked.wins = Self.chance
    #expect(throws: CommandFailure.self) { try games.finding() }
  }

  @Test func theVerdictOnShadowsFollowsTheGames() throws {
    var games = try ShadowGames(count: 12, seed: 1)
    func finding(winning schemes: [ShadowGames.Scheme]) throws -> Finding {
      games.attackers = games.attackers.map {
        let wins = schemes.contains($0.scheme) ? Frequency(hits: 700, trials: 1000) : Self.chance
        return $0.isControl ? $0 : .init(scheme: $0.scheme, stolen: $0.stolen, wins: wins)
      }
      return try games.finding()
    }
    #expect(try finding(winning: []).verdict == .holdsInPart)
    #expect(try finding(winning: [.withRemainder]).verdict == .holdsInPart)
    #expect(try finding(winning: [.withRemainder]).reason.contains("refuted unless"))
    #expect(try finding(winning: [.vectors]).verdict == .doesNotHold)
    #expect(try finding(winning: [.stored]).sentence.contains("attacker an advantage"))
    games.attackers[games.attackers.count - 1].wins = Self.chance
    #expect(throws: CommandFailure.self) { try games.finding() }
  }

  @Test func theVerdictOnThresholdAttacksFollowsTheirRate() throws {
    var attacks = try ThresholdAttacks(count: 24, seed: 1)
    #expect(attacks.attackers.suffix(2).map(\.stored.hits) == [0, 24])
    for (hits, verdict) in [(70, Finding.Verdict.holds), (200, .holdsInPart), (900, .doesNotHold)] {
      attacks.attackers[1].published = Frequency(hits: hits, trials: 100_000)
      #expect(try attacks.finding().verdict == verdict)
    }
  }

  /// 119 is the sum of C(s, 2) for s from 3 to 9; there are 45 pairs of slaves and 28 sharings.
  @Test func twoSlavesAreEnoughIfBothHoldShadowsWithThresholdTwo() {
    #expect(abs(ThresholdAttacks.expected(.slaves(2)) - 119.0 / 1260) < 1e-12)
    #expect(ThresholdAttacks.equation12 == 1.0 / 1260)
  }

  @Test(arguments: [(2, Finding.Verdict.holdsInPart), (1, .doesNotHold), (3, .doesNotHold)])
  func realReadsMustSurviveExactlyTheSpareShadows(survived: Int, verdict: Finding.Verdict) throws {
    let reads = (0...5).map { Frequency(hits: $0 > survived ? 4 : 0, trials: 4) }
    let availability = Availability(
      [try .init(.init(threshold: 3, shadowCount: 5), reads)], draws: 500, seed: 1)
    let finding = availability.finding()
    #expect(finding.verdict == verdict)
    #expect(finding.tables[0].rows[1][1...4] == ["0.10", "0.99144", "0.00856", "0.00856"])
    for key in finding.json(picturePath: nil).keys {
      #expect(BenchTheoremsCommand.configuration.discussion.contains(key))
    }
  }

  @Test func everySetOfFiveSlavesIsKilledOnce() {
    var random = SplitMix64(seed: 1)
    #expect(SlaveOutages.sets(slaveCount: 5, using: &random).sorted() == Array(0..<32))
  }
}
