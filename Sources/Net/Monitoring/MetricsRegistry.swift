import Base
import CoreMetrics

/// Keeps the values of swift-metrics for ``MetricsPage``.
///
/// Timers become histograms, and meters gauges. Recorders become gauges, or sum and count if they
/// aggregate. Two with the same label and dimensions share one value.
public final class MetricsRegistry: MetricsFactory {
  private struct Key: Hashable {
    enum Kind { case counter, recorder, timer }

    var kind: Kind
    var name: String
    var dimensions: [[String]]
  }

  private let values = Locked<[Key: any MetricsValue]>([:])

  /// The registry of this process. Counters and timers that were made before its first use do not
  /// reach it.
  public static let ofProcess: MetricsRegistry = {
    let registry = MetricsRegistry()
    MetricsSystem.bootstrap(registry)
    return registry
  }()

  init() {}

  public func makeCounter(
    label: String, dimensions: [(String, String)]
  ) -> any CounterHandler {
    value(.counter, label, dimensions) { CounterValue() }
  }

  public func makeRecorder(
    label: String, dimensions: [(String, String)], aggregate: Bool
  ) -> any RecorderHandler {
    value(.recorder, label, dimensions) { RecorderValue(aggregates: aggregate) }
  }

  public func makeMeter(label: String, dimensions: [(String, String)]) -> any MeterHandler {
    value(.recorder, label, dimensions) { RecorderValue(aggregates: false) }
  }

  public func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
    value(.timer, label, dimensions) { TimerValue() }
  }

  public func destroyCounter(_ handler: any CounterHandler) { remove(handler) }
  public func destroyRecorder(_ handler: any RecorderHandler) { remove(handler) }
  public func destroyMeter(_ handler: any MeterHandler) { remove(handler) }
  public func destroyTimer(_ handler: any TimerHandler) { remove(handler) }

  private func value<Value: MetricsValue>(
    _ kind: Key.Kind, _ label: String, _ dimensions: [(String, String)], _ make: () -> Value
  ) -> Value {
    let key = Key(
      kind: kind, name: Self.name(label), dimensions: dimensions.map { [Self.name($0), $1] })
    return values.withLock { values in
      if let known = values[key] as? Value { return known }
      let new = make()
      values[key] = new
      return new
    }
  }

  private func remove(_ handler: AnyObject) {
    values.withLock { values in values = values.filter { $0.value !== handler } }
  }

  /// Replaces the characters that Prometheus does not allow in names.
  private static func name(_ label: String) -> String {
    let name = label.map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" }
    return name.first?.isNumber ?? true ? "_" + String(name) : String(name)
  }

  /// Adds all values.
  public func collect(into page: inout MetricsPage) {
    let known = values.withLock { $0 }.sorted {
      ($0.key.name, "\($0.key.dimensions)") < ($1.key.name, "\($1.key.dimensions)")
    }
    for (key, value) in known {
      value.add(to: &page, key.name, key.dimensions.map { ($0[0], $0[1]) })
    }
  }
}

private protocol MetricsValue: AnyObject, Sendable {
  func add(to page: inout MetricsPage, _ name: String, _ labels: MetricsPage.Labels)
}

private final class CounterValue: MetricsValue, CounterHandler {
  private let count = Locked<Int64>(0)

  func increment(by amount: Int64) { count.withLock { $0 = $0.addingReportingOverflow(amount).0 } }
  func reset() { count.withLock { $0 = 0 } }

  func add(to page: inout MetricsPage, _ name: String, _ labels: MetricsPage.Labels) {
    page.counter(name, "", Double(count.withLock { $0 }), labels)
  }
}

private final class RecorderValue: MetricsValue, RecorderHandler, MeterHandler {
  private let aggregates: Bool
  private let state = Locked<(last: Double, sum: Double, count: UInt64)>((0, 0, 0))

  init(aggregates: Bool) { self.aggregates = aggregates }

  func record(_ value: Int64) { record(Double(value)) }

  func record(_ value: Double) {
    state.withLock { $0 = (value, $0.sum + value, $0.count + 1) }
  }

  func set(_ value: Int64) { record(value) }
  func set(_ value: Double) { record(value) }
  func increment(by amount: Double) { state.withLock { $0.last += amount } }
  func decrement(by amount: Double) { increment(by: -amount) }

  func add(to page: inout MetricsPage, _ name: String, _ labels: MetricsPage.Labels) {
    let (last, sum, count) = state.withLock { $0 }
    if aggregates {
      page.summary(name, "", sum: sum, count: count, labels)
    } else {
      page.gauge(name, "", last, labels)
    }
  }
}

private final class TimerValue: MetricsValue, TimerHandler {
  private let histogram = Locked(DurationHistogram())

  func recordNanoseconds(_ duration: Int64) {
    histogram.withLock { $0.record(nanoseconds: UInt64(max(0, duration))) }
  }

  func add(to page: inout MetricsPage, _ name: String, _ labels: MetricsPage.Labels) {
    page.histogram(name, "", histogram.withLock { $0 }, labels)
  }
}
