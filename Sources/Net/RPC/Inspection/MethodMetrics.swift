import Base
import Messages
import Synchronization

/// The figures of one method.
struct MethodMetricsSnapshot: Sendable, Equatable {
  /// The full name of the method, such as "sfmedir.v1.Service/Name".
  var method: String
  /// Begun calls, whether ended or not.
  var calls: UInt64 = 0
  var inFlight: UInt64 = 0
  /// Ended calls by status, without statuses that never occurred.
  var statuses: [StatusCode: UInt64] = [:]
  var receivedBytes: UInt64 = 0
  var sentBytes: UInt64 = 0
  /// The durations of ended calls.
  var durations = DurationHistogram()
}

/// Counts the calls of a server's methods. Loops update the counters without locks.
///
/// The counters are independent: a snapshot may contain only a part of a running call.
final class MethodMetrics: @unchecked Sendable {
  /// The names of the methods. The position of a name is its index in ``began(_:)``.
  let methods: [String]
  /// `stride` atomic counters for each method. The pointer never changes.
  private let counters: UnsafeMutablePointer<Atomic<UInt64>>

  private enum Counter {
    static let begun = 0
    static let received = 1
    static let sent = 2
    static let duration = 3
    static let statuses = 4
    static let buckets = statuses + StatusCode.allCases.count
    // Whole cache lines, so that methods do not share one.
    static let stride = (buckets + DurationHistogram.bounds.count + 1 + 7) & ~7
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
    add(1, to: Counter.buckets + DurationHistogram.place(of: durationNanoseconds), of: index)
    add(durationNanoseconds, to: Counter.duration, of: index)
    if receivedBytes > 0 { add(UInt64(receivedBytes), to: Counter.received, of: index) }
    if sentBytes > 0 { add(UInt64(sentBytes), to: Counter.sent, of: index) }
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
    snapshot.durations = DurationHistogram(
      counts: (0...DurationHistogram.bounds.count).map { load(Counter.buckets + $0, of: index) },
      sumNanoseconds: load(Counter.duration, of: index))
    return snapshot
  }
}
