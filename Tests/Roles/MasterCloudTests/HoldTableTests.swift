import Base
import Messages
import TestSupport
import Testing

@testable import MasterCloud
@testable import MasterState

/// Masters enforce holds by the readable facts of their rows.
@Suite(.calls) struct HoldTableTests {
  private let sample: SampleState
  private let object = SampleObject(1)
  private let other = SampleObject(2)
  private let hold: SealedRow

  init() async throws {
    sample = try await SampleState()
    try await sample.apply(.raiseLevel(RaiseLevel(level: ClusterLevel.ofTypedRows)))
    try await sample.store(object, other)
    hold = SealedRow(
      .typed, [UInt8](repeating: 7, count: 16),
      RowFacts(
        parent: object.study, type: 900, tokens: [Holds.token(for: object.study)], effect: .hold))
  }

  private func expiring() async throws -> [[UInt8]] {
    try await sample.state.read {
      let time = RunningTime(milliseconds: 1 << 50)
      let first = try $0.fileTable.removedFiles(until: time, after: nil, limit: 1)
      return try first.ids + $0.fileTable.removedFiles(until: time, after: first.last, limit: 9).ids
    }.map(\.bytes)
  }

  @Test func aRemovedFileExpiresOnlyWhenTheReleaseCannotBeUndone() async throws {
    try await sample.commit(object.removal, other.removal)
    try await sample.commit(hold)
    #expect(try await expiring() == [other.fileID])
    for one in [object, other] { try await sample.expire(one) }
    #expect(try await sample.records().map(\.objectID) == [object.record.objectID])
    #expect(try await sample.state.read { try $0.heldSites() } == ["main"])
    try await sample.commit(hold.next { $0.deleted = true })
    #expect(try await sample.state.read { try $0.heldSites() } == [])
    #expect(try await expiring().isEmpty)
    try await sample.forget(until: 1 << 50)
    #expect(try await expiring() == [object.fileID])
  }

  @Test func anotherCopyMayTakeThePlaceOfAHeldFile() async throws {
    try await sample.commit(hold)
    #expect(try await sample.refusal(of: object.removal) == .underHold)
    var replacement = object.copy(3)
    replacement.commit.rows.append(object.removal)
    try await sample.store(replacement)
    #expect(try await expiring().isEmpty)
  }

  @Test func aSeriesLeavesAHeldStudyOnlyWithItsHold() async throws {
    try await sample.commit(hold)
    let series = try #require(object.commit.rows.first { $0.kind == .series })
    let moved = series.next { $0.parent = other.study }
    #expect(try await sample.refusal(of: moved) == .rowChanged)
    try await sample.commit(moved, hold.next { $0.tokens.append(Holds.token(for: object.series)) })
    #expect(try await sample.refusal(of: object.removal) == .underHold)
  }

  @Test func aHoldVoidsTheErasureOfItsSite() async throws {
    try await sample.commit(hold)
    let order = ErasureOrder(number: 1, site: "main", wholeSite: true)
    try await sample.apply(.eraseFiles(EraseFiles(order: order))).check()
    #expect(try await sample.records().count == 2)
  }

  @Test func anErasureThatWasCarriedOutIsRepeatedInSpiteOfARestoredHold() async throws {
    try await sample.commit(hold)
    for (number, isRepeated) in [(1 as UInt64, false), (2, true)] {
      let order = ErasureOrder(number: number, site: "main", subjectIDs: [object.study])
      try await sample.apply(.eraseFiles(EraseFiles(order: order, isRepeated: isRepeated))).check()
      #expect(try await sample.records().count == (isRepeated ? 1 : 2))
    }
  }

  @Test func aRestoreKeepsLaterHoldsAndRulesButNoRemovedRule() async throws {
    func rule(_ number: UInt8) -> SealedRow {
      SealedRow(.typed, [UInt8](repeating: number, count: 16), RowFacts(type: 901, effect: .hold))
    }
    var decisions = LaterDecisions()
    let ends = [hold, rule(9)].map { $0.next { $0.deleted = true } }
    for row in [hold, rule(8), rule(9)] + ends {
      let key = LaterDecisions.key(of: row, at: "main")
      decisions.add(
        Fact(key: key, value: .row(RowFact(row: row))), isSigned: { _ in true },
        isAuthentic: { _, _ in true })
    }
    #expect(decisions.objections.map(\.key?.id.first) == [7, 8])
    try await sample.apply(.keepObjections(CommitRows(site: "main", commit: RowCommit([hold]))))
    #expect(try await sample.refusal(of: object.removal) == .underHold)
  }
}

@Suite(.computes) struct ForecastTests {
  private func slave(stored: UInt64, free: UInt64) -> SlaveHealth {
    SlaveHealth(
      node: "scs-\(stored)-\(free)", reachable: true, storedBytes: stored, freeBytes: free + 10,
      condition: .active, reserveBytes: 10)
  }

  private func days(_ slaves: [SlaveHealth], rate: Double) -> [Int?] {
    var status = ClusterStatusReply(fileBytes: 2_000_000, slaves: slaves)
    let latest = Dictionary(slaves.map { ($0.node, Int($0.storedBytes)) }) { $1 }
    Forecast.spread(rate, like: latest, over: &status, at: Timestamp(milliseconds: 1))
    return status.slaves.map {
      $0.fullAtMilliseconds == 0 ? nil : Int((Double($0.fullAtMilliseconds) / 86.4e6).rounded())
    }
  }

  @Test func eachSlaveFillsAtItsShareOfTheShadows() {
    let slaves = [50_000, 100_000, 200_000].map { slave(stored: 1_000_000, free: $0) }
    #expect(days(slaves, rate: 2000) == [50, 100, 200])
    #expect(days(slaves, rate: 0) == [nil, nil, nil])
  }

  @Test func aNewSlaveGetsADayAndAFullOneHasToday() {
    let slaves = [
      slave(stored: 2_000_000, free: 30_000), slave(stored: 1_000_000, free: 0),
      slave(stored: 0, free: 150_000),
    ]
    #expect(days(slaves, rate: 2000) == [10, 0, 100])
  }
}
