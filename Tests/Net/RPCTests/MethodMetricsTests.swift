import Base
import Messages
import TestScheduling
import Testing

@testable import RPC

@Suite(.calls) struct MethodMetricsTests {
  @Test func methodsHaveSeparateCounters() {
    let metrics = MethodMetrics(methods: ["a", "b", "c"])
    metrics.began(1)
    metrics.began(1)
    metrics.ended(1, status: .aborted, durationNanoseconds: 1500, receivedBytes: 3, sentBytes: 4)
    let snapshots = metrics.snapshot()
    #expect(snapshots.map(\.method) == ["a", "b", "c"])
    for other in [snapshots[0], snapshots[2]] {
      #expect(other == MethodMetricsSnapshot(method: other.method))
    }
    let b = snapshots[1]
    #expect(b.calls == 2)
    #expect(b.inFlight == 1)
    #expect(b.statuses == [.aborted: 1])
    #expect(b.receivedBytes == 3)
    #expect(b.sentBytes == 4)
    #expect(MethodMetrics(methods: []).snapshot().isEmpty)
  }

  @Test func durationsAreCountedBetweenBounds() {
    let metrics = MethodMetrics(methods: ["a", "b"])
    var expected = DurationHistogram()
    for nanoseconds in [0, 60_000] + DurationHistogram.bounds.map({ $0 * 2 }) {
      metrics.ended(
        1, status: .ok, durationNanoseconds: nanoseconds, receivedBytes: 0, sentBytes: 0)
      expected.record(nanoseconds: nanoseconds)
    }
    #expect(metrics.snapshot()[1].durations == expected)
    #expect(metrics.snapshot()[0].durations == DurationHistogram())
  }

  @Test func everyStatusHasACounter() {
    let metrics = MethodMetrics(methods: ["a"])
    for code in StatusCode.allCases {
      for _ in 0...code.rawValue {
        metrics.began(0)
        metrics.ended(0, status: code, durationNanoseconds: 0, receivedBytes: 0, sentBytes: 0)
      }
    }
    let snapshot = metrics.snapshot()[0]
    #expect(snapshot.inFlight == 0)
    for code in StatusCode.allCases {
      #expect(snapshot.statuses[code] == UInt64(code.rawValue) + 1)
    }
  }

  @Test func concurrentUpdatesAreAllCounted() async {
    let metrics = MethodMetrics(methods: ["a", "b"])
    let tasks = 8
    let rounds = 5000
    await withTaskGroup(of: Void.self) { group in
      for task in 0..<tasks {
        group.addTask {
          for round in 0..<rounds {
            metrics.began(round % 2)
            metrics.ended(
              round % 2, status: round.isMultiple(of: 4) ? .ok : .unavailable,
              durationNanoseconds: UInt64(task * rounds + round), receivedBytes: 1, sentBytes: 2)
          }
        }
      }
    }
    let all = metrics.snapshot()
    #expect(all.map(\.calls) == [20_000, 20_000])
    #expect(all.map(\.inFlight) == [0, 0])
    #expect(all[0].statuses == [.ok: 10_000, .unavailable: 10_000])
    #expect(all[1].statuses == [.unavailable: 20_000])
    #expect(all.map(\.receivedBytes) == [20_000, 20_000])
    #expect(all.map(\.sentBytes) == [40_000, 40_000])
  }
}
