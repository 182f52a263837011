import Base
import Histogram
import Messages
import RPC

/// Calls the masters in closed loops: each caller waits for a reply before its next call.
struct MasterLoad: Sendable {
  struct Figures: Sendable {
    /// The durations of the successful calls, in microseconds.
    var times = Histogram<UInt64>(highestTrackableValue: 3_600_000_000)
    var seconds = 0.0
    var failed = 0

    var callsPerSecond: Double { Double(times.totalCount) / max(1e-9, seconds) }
    func microseconds(_ percentile: Double) -> UInt64 { times.valueAtPercentile(percentile) }
  }

  /// Makes one call, and throws if it fails. The arguments are the caller's number, and the number
  /// of the call for that caller.
  typealias Call = @Sendable (_ caller: Int, _ number: UInt64) async throws -> Void

  private let executor: any TaskExecutor
  private let clock = SystemClock()

  /// Creates a load whose callers run on one executor.
  ///
  /// - Parameter executor: The connection's event loop, so that calls do not change threads.
  init(executor: any TaskExecutor) { self.executor = executor }

  /// Lets `callers` concurrent callers repeat `call`, and measures them for `seconds`.
  ///
  /// - Parameter warmUpSeconds: Time before the measurement; calls in it are not counted.
  func run(
    callers: Int, warmUpSeconds: Double, seconds: Double, _ call: @escaping Call
  ) async -> Figures {
    let begin = clock.monotonicNanoseconds() + UInt64(warmUpSeconds * 1e9)
    let end = begin + UInt64(seconds * 1e9)
    return await withTaskGroup(of: Figures.self) { group in
      for caller in 0..<callers {
        group.addTask(executorPreference: executor) { await self.loop(caller, begin, end, call) }
      }
      var all = Figures()
      for await one in group {
        all.times.add(one.times)
        all.failed += one.failed
      }
      all.seconds = seconds
      return all
    }
  }

  private func loop(
    _ caller: Int, _ begin: UInt64, _ end: UInt64, _ call: Call
  ) async -> Figures {
    var figures = Figures()
    var number: UInt64 = 0
    var start = clock.monotonicNanoseconds()
    while start < end, !Task.isCancelled {
      var isDone = true
      do { try await call(caller, number) } catch { isDone = false }
      number += 1
      let now = clock.monotonicNanoseconds()
      // Do not count calls that overlap the start or end of the measurement.
      if start >= begin, now <= end {
        if isDone { figures.times.record((now - start) / 1000) } else { figures.failed += 1 }
      }
      start = now
    }
    return figures
  }
}

/// Makes small changes to the masters' state: each sets a site's quota, which is one log entry.
struct QuotaWrites: Sendable {
  let masters: ServiceClient
  /// The number of sites whose quotas each caller sets in turn. Callers do not share sites.
  var sitesPerCaller = 16
  var timeout = Duration.seconds(10)

  /// Returns the name of one of a caller's sites, padded to the maximum length of 63 characters.
  static func site(_ caller: Int, _ number: Int) -> String {
    let name = "bench-\(caller)-\(number)-"
    return name + String(repeating: "x", count: 63 - name.count)
  }

  func write(_ caller: Int, _ number: UInt64) async throws {
    // The masters compare the version as usual, but no writer has to read it first.
    let request = SetQuotaRequest(
      site: Self.site(caller, Int(number % UInt64(sitesPerCaller))), maximumBytes: number + 1,
      knownVersion: .max)
    _ = try await masters.unary(
      MasterCloudMethods.setQuota, request, CallOptions(timeout: timeout))
  }

  /// Makes a small read that the masters always answer from their current state.
  func read(_ caller: Int, _ number: UInt64) async throws {
    let request = ListEndangeredRequest(limit: 1)
    _ = try await masters.unary(
      MasterCloudMethods.listEndangered, request, CallOptions(timeout: timeout))
  }
}
