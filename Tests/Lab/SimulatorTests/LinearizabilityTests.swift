import TestScheduling
import Testing

@testable import Simulator

@Suite(.computes) struct LinearizabilityTests {
  private typealias Call = Operation<RegisterInput, RegisterOutput>

  private func call(
    _ input: RegisterInput, _ output: RegisterOutput?, _ invoked: UInt64, _ completed: UInt64
  ) -> Call {
    Call(client: 0, input: input, output: output, invoked: invoked, completed: completed)
  }

  private func verdict(_ calls: [Call]) -> LinearizabilityChecker<RegisterModel>.Verdict {
    LinearizabilityChecker(model: RegisterModel()).check(calls)
  }

  @Test func sequentialHistories() {
    #expect(verdict([]) == .linearizable)
    #expect(
      verdict([
        call(.read, .value(0), 0, 1), call(.write(5), .done, 2, 3), call(.read, .value(5), 4, 5),
        call(.exchange(expected: 5, new: 6), .exchanged(true), 6, 7),
        call(.exchange(expected: 5, new: 7), .exchanged(false), 8, 9),
        call(.read, .value(6), 10, 11),
      ]) == .linearizable)
  }

  @Test func concurrentCallsMayTakeEffectInAnyOrder() {
    #expect(
      verdict([
        call(.write(1), .done, 0, 10), call(.write(2), .done, 0, 10),
        call(.read, .value(2), 11, 12),
      ]) == .linearizable)
    #expect(
      verdict([
        call(.write(1), .done, 0, 10), call(.read, .value(1), 1, 3), call(.read, .value(1), 4, 5),
      ]) == .linearizable)
  }

  @Test func impossibleHistoriesAreFound() {
    let histories: [(Comment, [Call])] = [
      ("the read misses the write", [call(.write(1), .done, 0, 1), call(.read, .value(0), 2, 3)]),
      (
        "the second read misses a write that the first one saw",
        [call(.write(1), .done, 0, 10), call(.read, .value(1), 1, 2), call(.read, .value(0), 3, 4)]
      ),
      ("no client wrote it", [call(.read, .value(7), 0, 1)]),
      ("the write came later", [call(.read, .value(7), 0, 1), call(.write(7), .done, 2, 3)]),
      (
        "the second write is lost",
        [call(.write(1), .done, 0, 1), call(.write(2), .done, 2, 3), call(.read, .value(1), 4, 5)]
      ),
      (
        "only one exchange can succeed",
        [
          call(.exchange(expected: 0, new: 1), .exchanged(true), 0, 9),
          call(.exchange(expected: 0, new: 2), .exchanged(true), 0, 9),
        ]
      ),
      (
        "the exchange must succeed",
        [call(.exchange(expected: 0, new: 1), .exchanged(false), 0, 9)]
      ),
      (
        "the unanswered write took effect before, and does so only once",
        [
          call(.write(1), nil, 0, 0), call(.read, .value(1), 5, 6), call(.write(2), .done, 7, 8),
          call(.read, .value(1), 9, 10),
        ]
      ),
      ("the write was called later", [call(.read, .value(1), 0, 1), call(.write(1), nil, 2, 0)]),
    ]
    for (comment, calls) in histories {
      guard case .violated(let unplaced) = verdict(calls) else {
        Issue.record(comment)
        continue
      }
      #expect(!unplaced.isEmpty, comment)
    }
  }

  @Test func anUnknownOutcomeMayTakeEffectLateOrNever() {
    let lost = call(.write(1), nil, 0, 0)
    #expect(verdict([lost, call(.read, .value(0), 5, 6)]) == .linearizable)
    #expect(verdict([lost, call(.read, .value(1), 5, 6)]) == .linearizable)
    #expect(
      verdict([lost, call(.read, .value(0), 5, 6), call(.read, .value(1), 7, 8)]) == .linearizable)
  }

  @Test func aLongSearchEndsUndecided() {
    let calls =
      (0..<12).map { call(.write($0), .done, 0, 100) } + [call(.read, .value(99), 101, 102)]
    let checker = LinearizabilityChecker(model: RegisterModel(), maximumSteps: 1000)
    #expect(checker.check(calls) == .undecided)
  }
}
