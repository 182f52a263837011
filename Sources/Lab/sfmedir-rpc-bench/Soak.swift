import ArgumentParser
import Base
import CAllocationCount
import Foundation
import Messages
import RPC

struct Soak: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    abstract: "Make random calls for minutes, with cancellations, deadlines and lost connections.",
    discussion: """
      Server and clients run in this process and use mutual TLS. Every call must end with exactly \
      one status, and at the end no call, file descriptor or growing memory may be left. \
      Otherwise, the exit status is 1. Memory is judged only in runs of at least five minutes.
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
    var addedDescriptors: Int { SoakSample(elapsedSeconds: 0).descriptors - descriptors }
    func isIdle() -> Bool {
      server.runningCalls == 0 && server.unreadBytes == 0 && server.connectionCount == 0
        && addedDescriptors <= Self.lateDescriptors
    }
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
      samples = await sample(until, tally, when: isIdle)
      await tasks.waitForAll()
    }
    await wait(until: isIdle)
    let left = SoakLeft(
      handlers: server.runningCalls, unreadBytes: server.unreadBytes,
      descriptors: addedDescriptors, resumed: server.connectionCounters["Resumed"] ?? 0,
      accepted: server.connectionCounters["Accepted"] ?? 0)
    await server.shutdown(graceMilliseconds: 1000)
    try report(seed, tally.counts, samples, left)
  }

  /// The pause before a sample. Closed connections release their memory within about 2 s.
  private static let settlingMilliseconds = 2500
  /// The longest wait for calls and connections to end. It exceeds the longest time-out of a call.
  private static let idleWaitNanoseconds: UInt64 = 35_000_000_000

  /// Waits until `isIdle` holds, or ``idleWaitNanoseconds`` have passed.
  private func wait(until isIdle: () -> Bool) async {
    let deadline = SystemClock().monotonicNanoseconds() + Self.idleWaitNanoseconds
    while !isIdle(), SystemClock().monotonicNanoseconds() < deadline {
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  private func sample(
    _ until: UInt64, _ tally: SoakTally, when isIdle: () -> Bool
  ) async -> [SoakSample] {
    var samples: [SoakSample] = []
    let clock = SystemClock()
    let every = max(1, seconds / 20)
    let began = clock.monotonicNanoseconds()
    while clock.monotonicNanoseconds() < until {
      try? await Task.sleep(for: .seconds(every))
      // Measure when all connections have expired, because their buffers vary by several MiB.
      // The channels stay open, so what they accumulate is counted.
      tally.pause(true)
      await wait { tally.openCalls == 0 && isIdle() }
      try? await Task.sleep(for: .milliseconds(Self.settlingMilliseconds))
      // The allocator keeps hundreds of MiB of free pages, which can hide a leak or look like one.
      sfm_release_free_pages()
      let elapsed = Int((clock.monotonicNanoseconds() - began) / 1_000_000_000)
      let sample = SoakSample(elapsedSeconds: elapsed)
      samples.append(sample)
      tally.pause(false)
      if !json {
        print(
          "\(elapsed) s: \(tally.counts.began) calls; when idle \(sample.heapKiB) KiB of heap, "
            + "\(sample.residentKiB) KiB resident, \(sample.descriptors) descriptors")
      }
    }
    return samples
  }

  private func report(
    _ seed: UInt64, _ counts: SoakCounts, _ samples: [SoakSample], _ left: SoakLeft
  ) throws {
    // Ignore the first third, in which caches and the allocator still grow.
    let steady = Array(samples.dropFirst(samples.count / 3))
    let slope = SoakSample.slopeKiBPerMinute(of: \.heapKiB, in: steady)
    let residentSlope = SoakSample.slopeKiBPerMinute(of: \.residentKiB, in: steady)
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
    let isLong = seconds >= Self.secondsForGrowth
    if !isLong, !json {
      print("SKIPPED: the growth of memory is judged only after \(Self.secondsForGrowth) s")
    }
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
  /// The shortest run that judges the growth of memory. A shorter one has too few samples.
  private static let secondsForGrowth = 300
  /// The largest growth of the heap that is no leak. A leak of 100 bytes per call would be several
  /// MiB a minute.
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
