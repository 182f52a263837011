import Base
import ClusterClient
import DevCluster
import Glibc
import Messages
import RPC
import SearchBench
import Terminal

/// The results of `sfmedir-lab bench failover`.
struct FailoverFigures: Sendable {
  /// For each kill of the leader, the milliseconds until a new write was acknowledged; sorted.
  var firstWrites: [Double] = []
  var transfers: [Double] = []
  var acknowledged: UInt64 = 0
  var lost = 0
  var loadSeconds = 0.0
  var electionsUnderLoad: UInt64 = 0
  var writesPerSecondUnderLoad = 0.0

  var report: BenchReport {
    var report = BenchReport()
    func add(_ key: String, _ value: Double, _ name: String, _ unit: String) {
      report.add(key, value, name, digits: 0, unit)
    }
    add("first_write_ms_p50", firstWrites.percentile(50), "first write after a kill, median", "ms")
    add("first_write_ms_p99", firstWrites.percentile(99), "first write after a kill, 99 %", "ms")
    report.add("first_write_ms_max", firstWrites.last ?? 0)
    report.add("first_write_ms", .array(firstWrites.map { JSONValue($0) }))
    report.add("kills", firstWrites.count)
    add("transfer_ms_p50", transfers.percentile(50), "pause during a transfer, median", "ms")
    add("transfer_ms_max", transfers.last ?? 0, "pause during a transfer, longest", "ms")
    report.add("transfers", transfers.count)
    report.add("load_seconds", loadSeconds)
    report.add("elections_under_load", electionsUnderLoad, "elections with all cores busy")
    add("writes_per_s_under_load", writesPerSecondUnderLoad, "writes with all cores busy", "1/s")
    report.add("acknowledged", acknowledged, "writes acknowledged")
    report.add("lost", lost, "lost writes")
    return report
  }

  var summary: String {
    "\(Units.count(firstWrites.count, "kill")), \(Units.count(transfers.count, "transfer")), "
      + "\(Units.fixed(loadSeconds, digits: 0)) s of load"
  }
}

/// Writes continuously and records the acknowledgements.
private final class ContinuousWriters: Sendable {
  struct Record {
    /// For each writer, the largest acknowledged number.
    var acknowledged: [UInt64]
    var count: UInt64 = 0
    /// The monotonic time in nanoseconds after which a write must begin to set `found`; nil until
    /// `firstWrite` is called.
    var awaitsAfter: UInt64?
    /// The monotonic time in nanoseconds of the first acknowledgement that `firstWrite` waits for.
    var found: UInt64?
    var lastAcknowledgement: UInt64 = 0
    var longestPause: UInt64 = 0
  }

  private let record: Locked<Record>
  private let writes: QuotaWrites
  private let clock = SystemClock()
  let count: Int

  init(_ masters: ServiceClient, count: Int) {
    self.count = count
    writes = QuotaWrites(masters: masters, sitesPerCaller: 1)
    record = Locked(Record(acknowledged: [UInt64](repeating: 0, count: count)))
  }

  func run() async {
    await withTaskGroup(of: Void.self) { group in
      for writer in 0..<count {
        group.addTask {
          var number: UInt64 = 0
          while !Task.isCancelled {
            await self.write(writer, number)
            number += 1
          }
        }
      }
    }
  }

  private func write(_ writer: Int, _ number: UInt64) async {
    let began = clock.monotonicNanoseconds()
    // A failed write may have been applied. Its number is never reused, so that later writes have
    // larger numbers.
    do { try await writes.write(writer, number) } catch { return }
    let now = clock.monotonicNanoseconds()
    record.withLock { record in
      record.acknowledged[writer] = number + 1
      record.count += 1
      if let after = record.awaitsAfter, began >= after, record.found == nil { record.found = now }
      if record.lastAcknowledgement > 0 {
        record.longestPause = max(record.longestPause, now - min(now, record.lastAcknowledgement))
      }
      record.lastAcknowledgement = now
    }
  }

  var acknowledgedCount: UInt64 { record.withLock { $0.count } }
  var acknowledged: [UInt64] { record.withLock { $0.acknowledged } }

  /// Waits until a write that began after `moment` is acknowledged, and returns the time of that
  /// acknowledgement. Both times are monotonic nanoseconds. Throws after `timeoutSeconds`.
  func firstWrite(after moment: UInt64, timeoutSeconds: Double) async throws -> UInt64 {
    record.withLock {
      $0.awaitsAfter = moment
      $0.found = nil
    }
    let deadline = moment + UInt64(timeoutSeconds * 1e9)
    while clock.monotonicNanoseconds() < deadline {
      if let found = record.withLock({ $0.found }) { return found }
      try await Task.sleep(for: .milliseconds(2))
    }
    throw CommandFailure(.temporary, "no write was acknowledged for \(Int(timeoutSeconds)) s")
  }

  /// The longest time between two acknowledgements while `body` runs, in nanoseconds.
  func longestPause(_ body: () async throws -> Void) async throws -> UInt64 {
    record.withLock { $0.longestPause = 0 }
    try await body()
    return record.withLock { $0.longestPause }
  }
}

/// Measures the time without writes after a leader is killed or hands over, and checks that load
/// alone causes no election.
struct FailoverBench: Sendable {
  let cluster: DevCluster
  let output: Output

  private static let writers = 4
  private static let timeoutSeconds = 60.0
  private let clock = SystemClock()

  func run(kills: Int, transfers: Int, loadSeconds: Double) async throws -> FailoverFigures {
    let connection = try await cluster.connect()
    let writers = ContinuousWriters(try connection.master(), count: Self.writers)
    var figures = try await withThrowingTaskGroup(
      of: Void.self, returning: FailoverFigures.self
    ) { group in
      group.addTask { await writers.run() }
      defer { group.cancelAll() }
      var figures = FailoverFigures()
      for number in 1...kills {
        figures.firstWrites.append(try await kill(writers))
        output.remark(
          "kill \(number) of \(kills): "
            + "\(Units.fixed(figures.firstWrites.last ?? 0, digits: 0)) ms")
      }
      for number in 0..<transfers {
        figures.transfers.append(try await transfer(writers))
        output.remark(
          "transfer \(number + 1) of \(transfers): "
            + "\(Units.fixed(figures.transfers.last ?? 0, digits: 1)) ms")
      }
      figures.loadSeconds = loadSeconds
      if loadSeconds > 0 {
        output.remark("keeping all cores busy for \(Units.fixed(loadSeconds, digits: 0)) s")
        try await load(writers, loadSeconds, &figures)
      }
      return figures
    }
    figures.firstWrites.sort()
    figures.transfers.sort()
    figures.acknowledged = writers.acknowledgedCount
    figures.lost = try await lost(writers.acknowledged, connection)
    return figures
  }

  /// Finds the leader. It uses a new connection each time, so that the answer is current.
  private func leader() async throws -> Leader {
    try await Leader.find(in: cluster.connect())
  }

  /// Kills and restarts the leader. Returns the milliseconds from the kill to the first
  /// acknowledgement of a write that began after it.
  private func kill(_ writers: ContinuousWriters) async throws -> Double {
    try await waitUntilAllFollow()
    let node = try cluster.node(try await leader().status.leader)
    guard let process = cluster.processes.running(node) else {
      throw CommandFailure(.unavailable, "\(node.name) has exited unexpectedly")
    }
    try ProcessTable.signal(process, SIGKILL)
    let killed = clock.monotonicNanoseconds()
    let found = try await writers.firstWrite(
      after: killed, timeoutSeconds: Self.timeoutSeconds)
    // The process is already dead; this call removes its file in the cluster's folder `run`.
    _ = try cluster.processes.kill(node)
    _ = try cluster.processes.start(node)
    return Double(found - killed) / 1e6
  }

  /// Transfers the leadership, and returns the longest time without an acknowledgement meanwhile,
  /// in milliseconds.
  private func transfer(_ writers: ContinuousWriters) async throws -> Double {
    try await waitUntilAllFollow()
    let leader = try await leader()
    let pause = try await writers.longestPause {
      _ = try await leader.remote.call(
        ConsensusMethods.transferLeadership, TransferLeadershipRequest(),
        during: "transferring the leadership")
      try await Task.sleep(for: .milliseconds(300))
    }
    return Double(pause) / 1e6
  }

  /// Waits until all three voters follow one leader and have nearly its whole log. Then waits for a
  /// random time, so that kills are spread over the heartbeat interval.
  private func waitUntilAllFollow() async throws {
    let connection = try await cluster.connect()
    let voters = cluster.plan.nodes(.master) + cluster.plan.nodes(.witness)
    let deadline = clock.monotonicNanoseconds() + UInt64(Self.timeoutSeconds * 1e9)
    while !(await follow(voters, connection)) {
      guard clock.monotonicNanoseconds() < deadline else {
        throw CommandFailure(.temporary, "a voter did not recover in time")
      }
      try await Task.sleep(for: .milliseconds(50))
    }
    try await Task.sleep(for: .milliseconds(Double.random(in: 700...1000)))
  }

  /// Returns whether all voters name the same leader and term, and are fewer than 1,000 entries
  /// behind that leader.
  private func follow(_ voters: [DevNode], _ connection: ClusterConnection) async -> Bool {
    var answers: [ConsensusStatusReply] = []
    for voter in voters {
      let channel = connection.channel(to: voter.address, role: voter.role, node: voter.name)
      guard
        let answer = try? await channel.unary(
          ConsensusMethods.consensusStatus, Empty(), CallOptions(timeout: .seconds(2)))
      else { return false }
      answers.append(answer)
    }
    guard let leader = answers.first(where: { $0.node == $0.leader }) else { return false }
    return answers.allSatisfy {
      $0.leader == leader.node && $0.term == leader.term && $0.lastIndex + 1000 > leader.lastIndex
    }
  }

  /// Keeps all cores busy for `seconds`, and records the rate of writes and the number of elections
  /// meanwhile.
  private func load(
    _ writers: ContinuousWriters, _ seconds: Double, _ figures: inout FailoverFigures
  ) async throws {
    try await waitUntilAllFollow()
    let termBefore = try await leader().status.term
    let before = writers.acknowledgedCount
    let isOver = Locked(false)
    for _ in 0..<ProcessTable.processorCount {
      BlockingQueue().submit {
        var number: UInt64 = 1
        while !isOver.withLock({ $0 }) {
          for _ in 0..<100_000 { number = number &* 6_364_136_223_846_793_005 &+ 1 }
          if number == 0 { return }
        }
      }
    }
    defer { isOver.withLock { $0 = true } }
    try await Task.sleep(for: .seconds(seconds))
    figures.writesPerSecondUnderLoad = Double(writers.acknowledgedCount - before) / seconds
    figures.electionsUnderLoad = try await leader().status.term - termBefore
  }

  /// The number of writers whose last acknowledged number is missing on the masters.
  private func lost(_ acknowledged: [UInt64], _ connection: ClusterConnection) async throws -> Int {
    let reply = try await connection.remote(.master).call(
      MasterCloudMethods.listSites, Empty(), during: "reading the written quotas")
    let stored = Dictionary(
      reply.sites.map { ($0.site, $0.maximumBytes) }, uniquingKeysWith: { first, _ in first })
    return acknowledged.enumerated().count { writer, number in
      stored[QuotaWrites.site(writer, 0), default: 0] < number
    }
  }
}
