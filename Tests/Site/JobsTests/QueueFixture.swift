import Base
import Jobs
import TestSupport
import Testing

struct Failure: Error, CustomStringConvertible {
  var description = "it is broken"
}

struct Outage: Error {}

/// A queue on a manual clock, and the work that its jobs have done.
struct QueueFixture: Sendable {
  let clock = ManualClock()
  let log = CapturedLog()
  let workers: Workers
  let queue: JobQueue
  let runsJobs = Locked(true)
  let isReady = Locked(true)
  private let record = Locked<[(second: UInt64, items: [Int])]>([])

  init() {
    workers = Workers(clock: clock, logger: log.logger)
    queue = JobQueue(
      logger: log.logger,
      requirement: { [isReady] in if !isReady.withLock({ $0 }) { throw Outage() } },
      isOutage: { $0 is Outage })
  }

  /// The whole seconds since the start.
  var second: UInt64 { clock.monotonicNanoseconds() / 1_000_000_000 }
  var batches: [[Int]] { record.withLock { $0.map(\.items) } }
  var seconds: [UInt64] { record.withLock { $0.map(\.second) } }

  func note(_ items: [Int]) { record.withLock { [second] in $0.append((second, items)) } }

  func start<Item>(_ job: Job<Item>) {
    queue.add(job)
    queue.start(on: workers) { [runsJobs] in runsJobs.withLock { $0 } }
  }

  func advance(until condition: () -> Bool) async { await clock.advance(workers, until: condition) }
}

/// The work that a search finds, in pages of two items.
final class Archive: Sendable {
  let open: Locked<[Int]>
  let searches = Locked(0)

  init(_ items: [Int]) { open = Locked(items) }

  var searchCount: Int { searches.withLock { $0 } }

  func finish(_ items: [Int]) { open.withLock { $0.removeAll(where: items.contains) } }

  func page(after position: [UInt8]) -> JobPage<Int> {
    if position.isEmpty { searches.withLock { $0 += 1 } }
    let rest = open.withLock { $0 }.filter { $0 > Int(position.first ?? 0) }
    return JobPage(
      Array(rest.prefix(2)), next: rest.count > 2 ? [UInt8(rest[1])] : nil,
      remaining: rest.count - 2)
  }
}
