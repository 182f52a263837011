import ArgumentParser
import Terminal
import TestScheduling
import Testing

@testable import Benchmarks

@Suite(.calls) struct SlaveOutageTests {
  /// A cache at the user's daemon would answer all reads after the first.
  @Test func readsFromRealSlavesFailIfTooFewAreLeft() async throws {
    let failed = try await SlaveOutages.failedReads(
      .init(threshold: 2, shadowCount: 3), seed: 1, BenchClusterOptions.parse([]),
      Output(json: true))
    #expect(failed.map(\.rate) == [0, 0, 1, 1])
  }
}
