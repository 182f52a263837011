import Base
import MasterState

/// Counts the calls of owners and users, so that repair can give way to them.
final class ForegroundGauge: Sendable {
  private struct State {
    var running = 0
    var begun: UInt64 = 0
  }
  private let state = Locked(State())

  func run<Value>(_ body: () async throws -> Value) async throws -> Value {
    state.withLock { state in
      state.running += 1
      state.begun += 1
    }
    defer { state.withLock { $0.running -= 1 } }
    return try await body()
  }

  /// How many calls began so far, and whether any is running.
  var now: (begun: UInt64, isBusy: Bool) { state.withLock { ($0.begun, $0.running > 0) } }
}

/// Limits repair to its configured rate, and to its share of the time while other calls run.
final class RepairPace: Sendable {
  private let configuration: RepairConfiguration
  private let foreground: ForegroundGauge
  private let clock: any Clock
  /// When the next write may begin at the configured rate; nil before the first write.
  let nextWriteAt = Locked<Instant?>(nil)

  /// The longest pause of repair. Pauses grow with the time of the work before them, which a
  /// suspended machine inflates.
  static let longestRest = Duration.seconds(120)

  init(
    _ configuration: RepairConfiguration, foreground: ForegroundGauge,
    clock: any Clock = Runtime.clock
  ) {
    self.configuration = configuration
    self.foreground = foreground
    self.clock = clock
  }

  /// Runs a piece of work once the rate limit allows it. If other calls ran meanwhile, it rests
  /// afterwards.
  ///
  /// - Parameters:
  ///   - rests: False for urgent work.
  ///   - body: Returns its result and the number of bytes written.
  func work<Value>(rests: Bool = true, _ body: () async -> (Value, bytes: UInt64)) async -> Value {
    if let time = nextWriteAt.withLock({ $0 }) { await sleep(until: time) }
    let before = foreground.now
    let began = clock.now
    let (value, bytes) = await body()
    let ended = clock.now
    record(bytes, at: ended)
    let after = foreground.now
    let isBusy = before.isBusy || after.isBusy || after.begun != before.begun
    if rests, isBusy { await sleep(until: ended + rest(after: ended - began)) }
    return value
  }

  /// Records written bytes, which delays the next write according to the configured rate.
  func record(_ bytes: UInt64, at now: Instant) {
    guard configuration.bytesPerSecond > 0 else { return }
    let cost = UInt64(min(Double(bytes) * 1e9 / Double(configuration.bytesPerSecond), 3600e9))
    nextWriteAt.withLock { $0 = max($0 ?? now, now) + Duration.nanoseconds(cost) }
  }

  /// Returns the pause that keeps work of this duration at its share of the time.
  func rest(after worked: Duration) -> Duration {
    let rest = Double(worked.wholeNanoseconds) * (1 / configuration.shareWhenBusy - 1)
    return .nanoseconds(UInt64(min(rest, Double(Self.longestRest.wholeNanoseconds))))
  }

  private func sleep(until time: Instant) async {
    let now = clock.now
    if time > now { try? await Runtime.clock.sleep(for: time - now) }
  }
}
