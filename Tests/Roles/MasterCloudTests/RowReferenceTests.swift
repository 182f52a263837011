import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import MasterState

/// A referenced row stays exactly as long as a kept row needs it.
@Suite(.calls) struct RowReferenceTests {
  private let sample: SampleState
  private let one = SampleObject(1)
  private let other = SampleObject(2)
  private let token = [UInt8](repeating: 7, count: 16)

  init() async throws {
    sample = try await SampleState()
    try await sample.apply(.raiseLevel(RaiseLevel(level: 2)))
    try await sample.store(one, other)
  }

  private var part: SealedRow {
    SealedRow(
      .typed, token, RowFacts(type: 6, tokens: [token], effect: .referenced, hasNoHistory: true))
  }

  private func labels(of object: SampleObject) -> SealedRow {
    SealedRow(.labels, object.study, RowFacts(references: [token]))
  }

  private func isKept() async throws -> Bool { try await !sample.versions(of: part).isEmpty }

  @Test func itGoesWithTheLastFormerVersionThatRefersToIt() async throws {
    try await sample.commit(part)
    try await sample.commit(labels(of: one), labels(of: other))
    for object in [one, other] {
      try await sample.commit(labels(of: object).next { $0.references = [] }, at: 1)
      #expect(try await isKept())
      try await sample.forget(until: 1 << 40)
    }
    #expect(try await !isKept())
    let late = SealedRow(.labels, one.series, RowFacts(references: [token]))
    #expect(try await sample.refusal(of: late) == .rowChanged)
  }

  @Test(arguments: [false, true]) func itWaitsAnHourForItsFirstReference(comes: Bool) async throws {
    try await sample.commit(part)
    try await sample.run(until: 3_600_000)
    #expect(try await isKept())
    if comes { try await sample.commit(labels(of: one)) }
    try await sample.run(until: 3_600_001)
    #expect(try await isKept() == comes)
  }
}
