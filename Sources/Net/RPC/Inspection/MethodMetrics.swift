import Messages
import Monitoring
import Synchronization

/// The figures of one method.
struct MethodMetricsSnapshot: Sendable, Equatable {
  /// "sfmedir.v1.Service/Name"
  var method: String
  /// Begun calls, whether ended or not.
  var calls: UInt64 = 0
  var inFlight: UInt64 = 0
  /// Ended calls by status, without statuses that never occurred.
  var statuses: [StatusCode: UInt64] = [:]
  var receivedBytes: UInt64 = 0
  var sentBytes: UInt64 = 0
  /// Durations of ended calls, accurate to about 3 %; 0 if none has ended.
  var p50Microseconds: Double = 0
  var p90Microseconds: Double = 0
  var p99Microseconds: Double = 0
  /// Exact, unlike the others.
  var maximumMicroseconds: Double = 0
}

/// Counts the calls of a server's methods. Loops update the counters without locks.
///
/// The counters are independent: a snapshot may contain only a part of a running call.
final class MethodMetrics: @unchecked Sendable {
  /// The position of a name is its index in ``began(_:)``.
  let methods: [String]
  /// `stride` atomic counters for each method. The pointer never changes.
  private let counters: UnsafeMutablePointer<Atomic<UInt64>>

  private enum Counter {
    static let begun = 0
    static let received = 1
    static let sent = 2
    static let maximum = 3
    static let duration = 4
    static let statuses = 5
    static let buckets = statuses + StatusCode.allCases.count
    // Whole cache lines, so that methods do not share one.
    static let stride = (buckets + LatencyBuckets.count + 7) & ~7
  }

  init(methods: [String]) {
    self.methods = methods
    let count = methods.count * Counter.stride
    counters = UnsafeMutableRawPointer.allocate(
      byteCount: max(1, count) * MemoryLayout<Atomic<UInt64>>.stride, alignment: 64
    ).bindMemory(to: Atomic<UInt64>.self, capacity: max(1, count))
    for index in 0..<count { (counters + index).initialize(to: Atomic(0)) }
  }

  deinit {
    counters.deinitialize(count: methods.count * Counter.stride)
    UnsafeMutableRawPointer(counters).deallocate()
  }

  /// Counts a call that begins.
  func began(_ index: Int) { add(1, to: Counter.begun, of: index) }

  /// Counts a call that ends. Bytes are those of messages and bulk, without frames.
  func ended(
    _ index: Int, status: StatusCode, durationNanoseconds: UInt64, receivedBytes: Int,
    sentBytes: Int
  ) {
    add(1, to: Counter.statuses + Int(status.rawValue), of: index)
    add(
      1, to: Counter.buckets + LatencyBuckets.index(nanoseconds: durationNanoseconds), of: index)
    add(durationNanoseconds, to: Counter.duration, of: index)
    if receivedBytes > 0 { add(UInt64(receivedBytes), to: Counter.received, of: index) }
    if sentBytes > 0 { add(UInt64(sentBytes), to: Counter.sent, of: index) }
    let maximum = counters + offset(Counter.maximum, of: index)
    if maximum.pointee.load(ordering: .relaxed) < durationNanoseconds {
      maximum.pointee.max(durationNanoseconds, ordering: .relaxed)
    }
  }

  private func offset(_ counter: Int, of index: Int) -> Int {
    precondition(index >= 0 && index < methods.count, "index \(index) of \(methods.count) methods")
    return index * Counter.stride + counter
  }

  private func add(_ value: UInt64, to counter: Int, of index: Int) {
    (counters + offset(counter, of: index)).pointee.wrappingAdd(value, ordering: .relaxed)
  }

  private func load(_ counter: Int, of index: Int) -> UInt64 {
    (counters + offset(counter, of: index)).pointee.load(ordering: .relaxed)
  }

  /// The durations of a method's ended calls.
  func durations(of index: Int) -> DurationHistogram {
    var counts = [UInt64](repeating: 0, count: DurationHistogram.bounds.count + 1)
    // Each bound is the lower end of a bucket, so no bucket lies on both sides of it.
    let ends = DurationHistogram.bounds.map { LatencyBuckets.index(nanoseconds: $0) }
    for bucket in 0..<LatencyBuckets.count {
      let place = ends.firstIndex { bucket < $0 } ?? ends.count
      counts[place] += load(Counter.buckets + bucket, of: index)
    }
    return DurationHistogram(
      counts: counts, sumNanoseconds: load(Counter.duration, of: index))
  }

  /// The figures of all methods, in the order of ``methods``.
  func snapshot() -> [MethodMetricsSnapshot] { methods.indices.map(snapshot) }

  private func snapshot(of index: Int) -> MethodMetricsSnapshot {
    var snapshot = MethodMetricsSnapshot(method: methods[index])
    var ended: UInt64 = 0
    for code in StatusCode.allCases {
      let count = load(Counter.statuses + Int(code.rawValue), of: index)
      if count > 0 { snapshot.statuses[code] = count }
      ended += count
    }
    snapshot.calls = load(Counter.begun, of: index)
    snapshot.inFlight = snapshot.calls > ended ? snapshot.calls - ended : 0
    snapshot.receivedBytes = load(Counter.received, of: index)
    snapshot.sentBytes = load(Counter.sent, of: index)
    let maximum = load(Counter.maximum, of: index)
    let buckets = (0..<LatencyBuckets.count).map { load(Counter.buckets + $0, of: index) }
    func microseconds(_ fraction: Double) -> Double {
      let value = LatencyBuckets.quantile(fraction, of: buckets)
      return Double(min(value, maximum)) / 1000
    }
    snapshot.p50Microseconds = microseconds(0.5)
    snapshot.p90Microseconds = microseconds(0.9)
    snapshot.p99Microseconds = microseconds(0.99)
    snapshot.maximumMicroseconds = Double(maximum) / 1000
    return snapshot
  }
}

/// Assigns durations to counters. Each doubling has sixteen counters, so each is about 6 % wide,
/// from 1 microsecond to 1 hour. Below 1 microsecond each is a sixteenth of a microsecond wide.
enum LatencyBuckets {
  /// Longer durations count as this one.
  static let longestNanoseconds: UInt64 = 3_600_000_000_000
  static let count = index(nanoseconds: longestNanoseconds) + 1

  static func index(nanoseconds: UInt64) -> Int {
    // Sixteenths of a microsecond: 62.5 nanoseconds.
    let units = min(nanoseconds, longestNanoseconds) * 2 / 125
    if units < 16 { return Int(units) }
    let shift = 63 - units.leadingZeroBitCount - 4
    return shift * 16 + Int(units >> UInt64(shift))
  }

  /// The middle of a counter's range.
  static func middleNanoseconds(_ index: Int) -> UInt64 {
    let shift = index < 32 ? 0 : index / 16 - 1
    let width: UInt64 = 1 << UInt64(shift)
    let low = UInt64(index - shift * 16) << UInt64(shift)
    return (2 * low + width) * 125 / 4
  }

  /// The duration that the given fraction of calls does not exceed; 0 if none was counted.
  static func quantile(_ fraction: Double, of buckets: [UInt64]) -> UInt64 {
    let total = buckets.reduce(0, +)
    if total == 0 { return 0 }
    let rank = max(1, UInt64((fraction * Double(total)).rounded(.up)))
    var seen: UInt64 = 0
    for (index, count) in buckets.enumerated() {
      seen += count
      if seen >= rank { return middleNanoseconds(index) }
    }
    return middleNanoseconds(buckets.count - 1)
  }
}
