import Base
import Logging
import SiteMessages

/// Does all pending work of a daemon.
///
/// Each job has a ``Worker`` of its name, so a slow job holds up no other, and the metrics of
/// workers cover it. An item that fails is retried by itself, with growing pauses.
public final class JobQueue: Sendable {
  private struct Member {
    let name: String
    let progress: @Sendable () -> JobStatus
    /// The highest priority of the job's present work.
    let working: @Sendable () -> JobPriority?
    let start: @Sendable (JobQueue, Workers, @escaping @Sendable () -> Bool) -> Void
    let pass: @Sendable (JobQueue, Bool) async throws -> (done: Int, failing: Int)
  }

  let logger: Logger
  let requirement: @Sendable () async throws -> Void
  let isOutage: @Sendable (any Error) async -> Bool
  private let members = Locked<[Member]>([])

  /// - Parameters:
  ///   - requirement: runs before each batch and each step of a search. Its error counts as theirs.
  ///   - isOutage: sees each error of a job, and returns true if nothing could succeed now, for
  ///     example because the masters are unreachable. The job then waits, and nothing counts as
  ///     failing.
  public init(
    logger: Logger, requirement: @escaping @Sendable () async throws -> Void = {},
    isOutage: @escaping @Sendable (any Error) async -> Bool = { _ in false }
  ) {
    self.logger = logger
    self.requirement = requirement
    self.isOutage = isOutage
  }

  /// Adds a job. Call it before ``start(on:runsJobs:)``.
  public func add<Item>(_ job: Job<Item>) {
    let member = Member(
      name: job.name, progress: { job.backlog.progress },
      working: { job.backlog.state.withLock { $0.working.max() } },
      start: { JobSchedule.start(job, in: $0, on: $1, runsJobs: $2) },
      pass: { try await $0.pass(job, searching: $1) })
    members.withLock { members in
      precondition(!members.contains { $0.name == job.name }, "two jobs are named \(job.name)")
      members.append(member)
    }
  }

  /// Starts all jobs. They end with the workers.
  ///
  /// - Parameter runsJobs: returns false while another daemon of the site does the site's work.
  public func start(on workers: Workers, runsJobs: @escaping @Sendable () -> Bool = { true }) {
    for member in members.withLock({ $0 }) { member.start(self, workers, runsJobs) }
  }

  /// The progress of each job, sorted by name.
  public var statuses: [JobStatus] {
    members.withLock { $0 }.sorted { $0.name < $1.name }.map { member in
      var status = member.progress()
      status.name = member.name
      return status
    }
  }

  /// Does a job's work now, without workers and without regard to pauses: it tries each waiting
  /// item once, and then each that a search finds. Throws in an outage, and if the search fails.
  ///
  /// - Returns: the number of items that are done, and of those that fail.
  @discardableResult
  public func pass<Item>(_ job: Job<Item>, searching: Bool = true) async throws
    -> (done: Int, failing: Int)
  {
    try await requirement()
    let runner = JobRunner(job: job, queue: self)
    let before = job.backlog.progress.done
    var batches = job.backlog.state.withLock { state in
      let now = state.clock.now
      state.items.endPauses(at: now)
      var batches: [[Item]] = []
      while case let items = state.items.take(
        job.batchSize, from: [.requested, .added, .failed], at: now), !items.isEmpty
      { batches.append(items) }
      return batches[...]
    }
    defer { job.backlog.state.withLock { $0.items.putBack(Array(batches.joined())) } }
    while let items = batches.popFirst() { try await runner.perform(items) }
    var position: [UInt8]? = searching && job.search != nil ? [] : nil
    while true {
      while try await runner.performNext(from: [.requested, .added, .found]) {}
      guard let after = position else { break }
      position = try await runner.readPage(after: after).next
    }
    let progress = job.backlog.progress
    if searching, progress.failing == 0 { try await job.search?.completed?() }
    return (Int(progress.done - before), Int(progress.failing))
  }

  /// Does the same for the job of this name, which the queue must have.
  @discardableResult
  public func pass(_ name: String, searching: Bool = true) async throws -> (done: Int, failing: Int)
  {
    guard let member = members.withLock({ $0.first { $0.name == name } }) else {
      preconditionFailure("the queue has no job \(name)")
    }
    return try await member.pass(self, searching)
  }

  func hasWork(above priority: JobPriority) -> Bool {
    members.withLock { $0 }.contains { $0.working().map { $0 > priority } == true }
  }
}
