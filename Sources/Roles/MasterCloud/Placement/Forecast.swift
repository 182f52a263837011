import Base
import MasterState
import Messages

/// Measures how fast the archive grows, and says when each slave will be full
/// (docs/operate/sizing.md#see-when-the-slaves-will-be-full).
struct Forecast: Sendable {
  /// What the worker and the calls share.
  struct Memory: Sendable {
    /// The worker's last rate in encrypted bytes a day, if it took too many objects for a call.
    let slowRate = Locked<Double?>(nil)
    let isNeeded = Wakeup()
  }

  let state: ClusterState
  let memory: Memory

  private static let sampledObjects = 500
  private static let window = Duration.days(30)
  private static let objectsAtOnce = 2000
  private static let longestDays = 36_500.0

  func start(on workers: Workers) {
    let pause = Duration.seconds(600)
    workers.start(Worker("forecast", every: pause, wakeOn: memory.isNeeded, priority: .utility)) {

      let measured = try await measure(atMost: .max)
      memory.slowRate.withLock { $0 = measured.objects < Self.objectsAtOnce ? nil : measured.rate }
      return .idle
    }
  }

  /// Adds the forecast to the slaves of a status.
  func complete(_ status: inout ClusterStatusReply) async throws {
    var rate = memory.slowRate.withLock { $0 }
    if rate == nil {
      let measured = try await measure(atMost: Self.objectsAtOnce)
      // A part of the objects would give too late a day.
      if measured.objects < Self.objectsAtOnce {
        rate = measured.rate
      } else {
        memory.isNeeded.signal()
      }
    }
    let latest = try await state.read {
      try $0.objectTable.shadowsOfLatestObjects(Self.sampledObjects)
    }
    Self.spread(rate ?? 0, like: latest, over: &status, at: Runtime.clock.wallTime())
  }

  /// Returns the encrypted bytes that all sites have stored on an average day of the window, or of
  /// the archive's life if that is shorter.
  private func measure(atMost limit: Int) async throws -> (rate: Double, objects: Int) {
    let now = Runtime.clock.wallTime()
    let start = now - Self.window
    var first = now - Duration.days(1)
    var bytes = 0.0
    var objects = 0
    for site in try await state.read({ try $0.siteTable.sitesInUse() }).map(\.site) {
      first = min(first, try await state.read { try $0.objectTable.firstStored(at: site) } ?? now)
      var after = start
      while objects < limit {
        let sum = try await state.read { [after] in
          try $0.objectTable.stored(at: site, after: after, limit: Self.objectsAtOnce)
        }
        bytes += Double(sum.sealedBytes)
        objects += sum.objects
        if sum.objects < Self.objectsAtOnce { break }
        after = sum.last
      }
    }
    let days = now.duration(since: max(start, first)) / Duration.days(1)
    return (bytes / max(1, days), objects)
  }

  /// Divides a rate of encrypted bytes a day among the slaves that take new shadows.
  ///
  /// A slave keeps its share of the latest shadows, which reflects its failure domain. A new one
  /// has none yet, and gets its share of the free space, up to an equal share.
  static func spread(
    _ rate: Double, like latest: [String: Int], over status: inout ClusterStatusReply,
    at now: Timestamp
  ) {
    func room(_ slave: SlaveHealth) -> Double {
      Double(slave.freeBytes - min(slave.freeBytes, slave.reserveBytes))
    }
    let active = status.slaves.filter { $0.reachable && $0.condition == .active }
    let taking = active.filter { room($0) > 0 }
    let shadows = Double(max(1, taking.reduce(0) { $0 + latest[$1.node, default: 0] }))
    let free = taking.reduce(1.0) { $0 + room($1) }
    let all = status.slaves.reduce(0.0) { $0 + Double($1.storedBytes) }
    // Slaves are not trusted, and no object has more than 16 times its size.
    let expansion = min(max(1, all / Double(max(1, status.fileBytes))), 16)
    for (at, slave) in status.slaves.enumerated() where active.contains(slave) {
      guard room(slave) > 0 else {
        status.slaves[at].fullAtMilliseconds = now.milliseconds
        continue
      }
      let share = max(
        Double(latest[slave.node, default: 0]) / shadows,
        min(room(slave) / free, 1 / Double(taking.count)))
      let daily = min(rate * expansion * share, 1e18).rounded(.up)
      status.slaves[at].growthBytesPerDay = UInt64(daily)
      // A slave with a bucket moves old segments off its disk.
      guard slave.bucket == nil, room(slave) < daily * longestDays else { continue }
      status.slaves[at].fullAtMilliseconds =
        (now + Duration.days(1) * (room(slave) / daily)).milliseconds
    }
  }
}
