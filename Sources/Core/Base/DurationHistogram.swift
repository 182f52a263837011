/// A histogram of durations, with the fixed buckets of ``bounds``.
public struct DurationHistogram: Sendable, Equatable {
  /// The upper bounds of the histogram's buckets, in nanoseconds. Each is four times the one
  /// before, from 64 microseconds to 67 seconds. Few bounds keep the pages of metrics short.
  public static let bounds: [UInt64] = (0..<11).map { 64_000 << (2 * UInt64($0)) }

  /// The durations of this process's flushes to disk of newly written shadows (on a slave) or
  /// entries of the write-ahead log (on a voter). Daemons publish them as a metric.
  public static let ofFlushes = Locked(DurationHistogram())

  /// The number of durations in each bucket of the histogram. The last bucket has no upper bound.
  public private(set) var counts = [UInt64](repeating: 0, count: Self.bounds.count + 1)
  public private(set) var sumNanoseconds: UInt64 = 0

  public init() {}

  public init(counts: [UInt64], sumNanoseconds: UInt64) {
    precondition(
      counts.count == Self.bounds.count + 1,
      "\(counts.count) counts for \(Self.bounds.count) bounds")
    self.counts = counts
    self.sumNanoseconds = sumNanoseconds
  }

  /// Returns the index in ``counts`` of the bucket that counts this duration.
  public static func place(of nanoseconds: UInt64) -> Int {
    bounds.firstIndex { nanoseconds <= $0 } ?? bounds.count
  }

  public mutating func record(nanoseconds: UInt64) {
    counts[Self.place(of: nanoseconds)] += 1
    sumNanoseconds &+= nanoseconds
  }
}
