import Base
import Messages
import TestSupport
import Testing

@testable import MasterState

/// Masters handle typed rows by their readable facts alone.
@Suite(.calls) struct TypedRowTests {
  private let sample: SampleState
  private let object = SampleObject(1)
  private let other = SampleObject(2)
  private let token = [UInt8](repeating: 7, count: 16)

  init() async throws {
    sample = try await SampleState()
    try await sample.apply(.raiseLevel(RaiseLevel(level: ClusterLevel.ofTypedRows)))
    try await sample.store(object, other)
  }

  private func row(_ number: UInt8, below parent: [UInt8], _ effect: RowEffect = .attached)
    -> SealedRow
  {
    SealedRow(
      .typed, [UInt8](repeating: number, count: 16),
      RowFacts(parent: parent, type: 900, tokens: [token], effect: effect))
  }

  private func found(_ key: TypedRowIndex.Key) async throws -> [UInt8] {
    try await sample.state.read { try $0.typedRowIndex(of: "main").names(key).map { $0.id[0] } }
  }

  private func attached(to object: SampleObject) async throws -> [UInt8] {
    try await sample.records().filter { $0.objectID == object.record.objectID }.flatMap(\.rows)
      .filter { $0.kind == .typed }.map { $0.id[0] }.sorted()
  }

  @Test func theFirstLevelRefusesThem() async throws {
    let old = try await SampleState()
    try await old.store(object)
    #expect(try await old.outcome(of: RowCommit([row(1, below: object.series)])).isRefusal)
    #expect(try await old.rows().allSatisfy { $0.kind != .typed })
  }

  @Test func aRecordComesWithTheAttachedRowsOfItsThreeLevels() async throws {
    let moving = row(3, below: object.series)
    try await sample.commit(
      row(1, below: object.patient), row(2, below: object.study), moving,
      row(4, below: object.series, .unspecified), row(5, below: object.series, .tombstone))
    #expect(try await attached(to: object) == [1, 2, 3])
    try await sample.commit(moving.next { $0.parent = other.series })
    #expect(try await attached(to: object) == [1, 2])
    #expect(try await attached(to: other) == [3])
  }

  @Test func aRowNeedsItsParentAndKeepsItsType() async throws {
    #expect(try await sample.refusal(of: row(1, below: SampleObject(3).patient)) == .rowChanged)
    try await sample.commit(row(1, below: object.study))
    let changed = row(1, below: object.study).next { $0.type += 1 }
    #expect(try await sample.outcome(of: RowCommit([changed])).isRefusal)
  }

  @Test func onlyTombstonesOutlastAnErasure() async throws {
    try await sample.commit(
      row(1, below: object.patient), row(2, below: object.study, .unspecified),
      row(3, below: object.series), row(4, below: object.series, .tombstone),
      row(5, below: other.series))
    let order = ErasureOrder(number: 1, site: "main", subjectIDs: [object.patient, object.study])
    try await sample.apply(.eraseFiles(EraseFiles(order: order))).check()
    #expect(try await sample.rows().filter { $0.kind == .typed }.map { $0.id[0] } == [4, 5])
    #expect(try await found(.token(token)) == [4, 5])
  }

  @Test func aCommitFailsIfAnotherRowHasGotItsToken() async throws {
    func commit(_ number: UInt8, expecting rows: UInt32) async throws -> Reason? {
      var commit = RowCommit([row(number, below: object.patient)])
      commit.tokenCounts = [TokenCount(token: token, rows: rows)]
      return try await sample.outcome(of: commit).reason
    }
    #expect(try await commit(1, expecting: 0) == nil)
    #expect(try await commit(2, expecting: 0) == .rowChanged)
    #expect(try await commit(2, expecting: 1) == nil)
  }

  @Test func aDeletedRowIsNotFoundAndGoesWithItsHistory() async throws {
    let first = row(1, below: object.series)
    try await sample.commit(first)
    try await sample.commit(first.next { $0.deleted = true })
    #expect(try await found(.token(token)) + found(.type(900)) + attached(to: object) == [])
    #expect(try await sample.versions(of: first) == [1, 2])
    try await sample.forget(until: .max)
    #expect(try await sample.versions(of: first) == [])
  }

  @Test func aRowWithoutHistoryHasOneVersionAndIsNoChange() async throws {
    var first = row(1, below: object.series)
    first.facts?.hasNoHistory = true
    try await sample.commit(first, at: 5000)
    try await sample.commit(first.next(), at: 6000)
    #expect(try await sample.versions(of: first) == [2])
    let writes = try await sample.state.read {
      try $0.rowHistory.writes(
        by: nil, at: "main", since: Timestamp(milliseconds: 1), until: .latest, after: nil)
    }
    #expect(writes.isEmpty)
  }

  @Test func mastersListTheSubjectsThatLackAMark() async throws {
    try await sample.commit(row(1, below: object.series), row(2, below: other.patient))
    for (level, lacking) in [(SubjectLevel.series, other.series), (.patient, object.patient)] {
      let found = try await sample.state.read {
        try $0.typedRowIndex(of: "main").subjects(.init(level: level, token: token), after: [])
      }
      #expect(found.unmarked == [lacking] && found.next.isEmpty)
    }
  }

  @Test func theAttachedRowsOfASubjectHaveALimit() async throws {
    var large = [row(1, below: object.study), row(2, below: object.study)]
    for index in large.indices {
      large[index].sealed += [UInt8](repeating: 0, count: RowLimits.attachedBytes / 2)
    }
    try await sample.commit(large[0])
    #expect(try await sample.outcome(of: RowCommit([large[1]])).isRefusal)
  }
}

extension LogOutcome {
  fileprivate var isRefusal: Bool { (try? check()) == nil }
}
