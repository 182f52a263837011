import ArgumentParser
import Base
import Foundation
import Messages
import RPC

struct Soak: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Make random calls for minutes, with cancellations, deadlines and lost connections.",
    discussion: """
      Server and clients run in this process and use mutual TLS. Every call must end with exactly \
      one status, and at the end no call, file descriptor or growing memory may be left. \
      Otherwise, the exit status is 1.
      """)

  @OptionGroup var certificates: CertificateFolder
  @Option(help: "Duration in seconds.") var seconds = 300
  @Option(help: "Number of concurrent calls.") var concurrency = 64
  @Option(help: "Seed for all random choices; 0 selects a new one.") var seed: UInt64 = 0
  @Flag(help: "Print only the JSON line.") var json = false

  func validate() throws {
    guard seconds > 0, concurrency > 0 else {
      throw ValidationError("--seconds and --concurrency must be above 0")
    }
  }

  func run() async throws {
    let seed = seed == 0 ? UInt64.random(in: 1...UInt64.max) : seed
    let serving = EventLoopGroup(count: 1)
    let calling = EventLoopGroup(count: 1)
    let tls = try certificates.client()
    let server = try EchoService.server(try certificates.server(), port: 0, group: serving) {
      // Let connections expire during calls.
      $0.limits.maximumAgeMilliseconds = 2000
      $0.limits.ageGraceMilliseconds = 1000
    }
    let tally = SoakTally()
    let until = SystemClock().monotonicNanoseconds() + UInt64(seconds) * 1_000_000_000
    // Create the first connection, threads and caches now, so that they do not count as a leak.
    try await Load.echo([1], EchoService.channel(tls, port: server.port, group: calling))
    let descriptors = SoakSample(elapsedSeconds: 0).descriptors
    var samples: [SoakSample] = []
    await withTaskGroup(of: Void.self) { tasks in
      for number in 0..<concurrency {
        tasks.addTask {
          var caller = SoakCaller(
            seed: seed &+ UInt64(number) &* 0x9E37_79B9_7F4A_7C15, until: until, tally: tally)
          await caller.run {
            EchoService.channel(tls, port: server.port, group: calling)
          }
        }
      }
      samples = await sample(until, server, tally)
      await tasks.waitForAll()
    }
    let left = await waitUntilIdle(server, descriptors: descriptors)
    await server.shutdown(graceMilliseconds: 1000)
    try report(seed, tally.counts, samples, left)
  }

  /// The pause before a sample, in which connections that were busy release their buffers.
  private static let coolingMilliseconds = 600

  private func sample(_ until: UInt64, _ server: Server, _ tally: SoakTally) async -> [SoakSample] {
    var samples: [SoakSample] = []
    let clock = SystemClock()
    let every = max(1, seconds / 60)
    let began = clock.monotonicNanoseconds()
    while clock.monotonicNanoseconds() < until {
      try? await Task.sleep(for: .seconds(every))
      // Measure while no calls are running, so that payloads in transit do not count as a leak.
      tally.pause(true)
      while tally.openCalls > 0 || server.runningCalls > 0 {
        try? await Task.sleep(for: .milliseconds(5))
      }
      try? await Task.sleep(for: .milliseconds(Self.coolingMilliseconds))
      let elapsed = Int((clock.monotonicNanoseconds() - began) / 1_000_000_000)
      let sample = SoakSample(elapsedSeconds: elapsed)
      samples.append(sample)
      tally.pause(false)
      if !json, samples.count % 10 == 0 {
        print(
          "\(elapsed) s: \(tally.counts.began) calls; when idle \(sample.heapKiB) KiB of heap, "
            + "\(sample.residentKiB) KiB resident, "
            + "\(sample.descriptors) descriptors, \(server.connectionCount) connections")
      }
    }
    return samples
  }

  /// Waits until all calls and connections have ended, and returns what is left.
  ///
  /// - Parameter before: the number of descriptors before the calls.
  private func waitUntilIdle(_ server: Server, descriptors before: Int) async -> SoakLeft {
    var descriptors: Int { SoakSample(elapsedSeconds: 0).descriptors - before }
    let deadline = SystemClock().monotonicNanoseconds() + 30_000_000_000
    while server.runningCalls > 0 || server.unreadBytes > 0 || descriptors > Self.lateDescriptors {
      guard SystemClock().monotonicNanoseconds() < deadline else { break }
      try? await Task.sleep(for: .milliseconds(50))
    }
    return SoakLeft(
      handlers: server.runningCalls, unreadBytes: server.unreadBytes,
      descriptors: descriptors, resumed: server.connectionCounters["Resumed"] ?? 0,
      accepted: server.connectionCounters["Accepted"] ?? 0)
  }

  private func report(
    _ seed: UInt64, _ counts: SoakCounts, _ samples: [SoakSample], _ left: SoakLeft
  ) throws {
    // Ignore the first third, in which caches and the allocator still grow.
    let steady = Array(samples.dropFirst(samples.count / 3))
    let slope = SoakSample.heapSlopeKiBPerMinute(steady)
    let residentSlope = SoakSample.residentGrowthKiBPerMinute(steady)
    var faults: [String] = []
    if counts.ended != counts.began {
      faults.append("\(counts.began - counts.ended) calls never ended")
    }
    if counts.twice > 0 { faults.append("\(counts.twice) calls ended twice") }
    if counts.wrong > 0 { faults.append("\(counts.wrong) answers were wrong") }
    if left.handlers > 0 { faults.append("\(left.handlers) handlers are stuck") }
    if left.unreadBytes != 0 { faults.append("\(left.unreadBytes) bytes were never read") }
    if left.descriptors > Self.lateDescriptors {
      faults.append("\(left.descriptors) descriptors were never closed")
    }
    // With few samples, the slope is mostly noise.
    let isLong = steady.count >= Self.samplesForSlope
    if isLong, residentSlope > Self.allowedResidentSlopeKiBPerMinute {
      faults.append("resident memory grows by \(Int(residentSlope)) KiB a minute")
    }
    if isLong, slope > Self.allowedSlopeKiBPerMinute {
      faults.append("memory grows by \(Int(slope)) KiB a minute")
    }
    let statuses = counts.statuses.sorted { $0.key < $1.key }
      .map { #""\#($0.key)": \#($0.value)"# }.joined(separator: ", ")
    print(
      #"{"soak_seconds": \#(seconds), "seed": \#(seed), "concurrency": \#(concurrency), "#
        + #""calls": \#(counts.began), "ended_once": \#(counts.ended), "#
        + #""ended_twice": \#(counts.twice), "#
        + #""wrong_answers": \#(counts.wrong), "statuses": {\#(statuses)}, "#
        + #""connections": \#(left.accepted), "resumed": \#(left.resumed), "#
        + #""stuck_handlers": \#(left.handlers), "unread_bytes": \#(left.unreadBytes), "#
        + #""descriptors_left": \#(max(0, left.descriptors)), "#
        + #""resident_kib_first": \#(steady.first?.residentKiB ?? 0), "#
        + #""resident_kib_last": \#(steady.last?.residentKiB ?? 0), "#
        + #""heap_kib_first": \#(steady.first?.heapKiB ?? 0), "#
        + #""heap_kib_last": \#(steady.last?.heapKiB ?? 0), "#
        + String(
          format: #""heap_slope_kib_per_minute": %.1f, "resident_slope_kib_per_minute": %.1f, "#,
          slope, residentSlope)
        + #""faults": [\#(faults.map { "\"\($0)\"" }.joined(separator: ", "))]}"#)
    if !faults.isEmpty { throw ExitCode(1) }
  }

  /// The number of additional descriptors that is no leak. The runtime opens them for its timers,
  /// when it first needs them.
  private static let lateDescriptors = 4
  private static let samplesForSlope = 10
  /// The largest growth of the heap that is no leak. It allows for one connection more or less at
  /// the time of a sample. A leak of 100 bytes per call would be several MiB.
  private static let allowedSlopeKiBPerMinute = 256.0
  /// The largest growth of the resident memory that is no leak. It is high, because the largest
  /// payloads make the resident memory vary.
  private static let allowedResidentSlopeKiBPerMinute = 8192.0
}

/// The handlers, unread bytes and descriptors that remain after a soak test, and the server's
/// counts of connections.
struct SoakLeft {
  var handlers: Int
  var unreadBytes: Int
  var descriptors: Int
  var resumed: UInt64
  var accepted: UInt64
}
