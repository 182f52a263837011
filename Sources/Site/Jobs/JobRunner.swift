import Base
import Logging

/// Does the batches of a job and reads the pages of its search, and records the results in the
/// backlog. ``JobSchedule`` decides when.
struct JobRunner<Item: Hashable & Sendable>: Sendable {
  let job: Job<Item>
  let queue: JobQueue
  private var backlog: JobBacklog<Item> { job.backlog }

  /// Does the next due batch of these lanes. Returns false if there is none.
  func performNext(from lanes: [PendingItems<Item>.Lane]) async throws -> Bool {
    let isRequest = lanes == [.requested]
    let items = backlog.state.withLock {
      $0.items.take(isRequest ? 1 : job.batchSize, from: lanes, at: $0.clock.now)
    }
    if items.isEmpty { return false }
    try await perform(items, as: isRequest ? .urgent : job.priority)
    return true
  }

  /// Does items that were taken. It throws only in an outage and if it is cancelled, and puts the
  /// untried items back then.
  func perform(_ items: [Item], as priority: JobPriority? = nil) async throws {
    var parts = [items]
    defer {
      backlog.state.withLock { [parts] in $0.items.putBack(Array(parts.reversed().joined())) }
      if backlog.takesRequests { announce() }
    }
    try await working(as: priority ?? job.priority) {
      while let part = parts.popLast() {
        let batch = JobBatch(part, of: backlog)
        do {
          try await queue.requirement()
          try await job.run(batch)
        } catch {
          let tried = batch.items
          let isOutage = Task.isCancelled ? true : await queue.isOutage(error)
          if isOutage {
            parts.append(tried)
            throw error
          }
          if tried.count > 1 {
            parts += [Array(tried[(tried.count / 2)...]), Array(tried[..<(tried.count / 2)])]
            continue
          }
          batch.fail(tried[0], error)
        }
        finish(batch.result.withLock { $0 })
      }
    }
  }

  /// Wakes those who wait for requests, and both workers, because each may have left items for the
  /// other.
  private func announce() {
    backlog.attempts.signal()
    let (hasRequests, hasOthers) = backlog.state.withLock { state in
      (
        state.items.firstDue(in: .requested) != nil,
        state.items.firstDue(in: .added) ?? state.items.firstDue(in: .failed) != nil
      )
    }
    if hasRequests { backlog.requests.signal() }
    if hasOthers { backlog.wakeup.signal() }
  }

  private func finish(_ result: JobBatch<Item>.Result) {
    for item in result.items {
      guard let error = result.errors[item] else { continue }
      queue.logger.warning(
        "background job failed for an item",
        metadata: ["job": "\(job.name)", "item": "\(item)", "reason": "\(error)"])
    }
    backlog.state.withLock { state in
      state.outage = ""
      for item in result.items {
        guard let error = result.errors[item] else {
          state.items.succeed(item)
          if result.skipped.contains(item) { state.hasLeftItems = true } else { state.done += 1 }
          continue
        }
        state.itemProblem = "\(error)"
        let failures = state.items.failures(of: item) + 1
        guard failures > 1 || state.items.failing < backlog.capacity / 2 else {
          state.hasLeftItems = true
          state.items.succeed(item)
          continue
        }
        let rests = failures >= job.retries.attempts
        if rests { state.hasLeftItems = true }
        let pause = job.retries.pauses.delay(afterFailures: failures)
        state.items.fail(item, retryAt: rests ? nil : state.clock.now + pause)
      }
    }
  }

  /// Reads a page of the job's search.
  ///
  /// - Parameter onlyCounts: whether another daemon does the items.
  func readPage(after position: [UInt8], onlyCounts: Bool = false) async throws -> JobPage<Item> {
    guard let search = job.search else { return JobPage([]) }
    let page = try await working(as: job.priority) { try await search.page(position) }
    backlog.state.withLock { state in
      let now = state.clock.now
      for item in page.items where !onlyCounts { state.items.find(item, at: now) }
      let others = page.items.count { !state.items.contains($0) }
      state.remaining = max(0, page.remaining) + others
      state.done += UInt64(clamping: page.done)
    }
    return page
  }

  private func working<Value>(as priority: JobPriority, _ body: () async throws -> Value)
    async rethrows -> Value
  {
    backlog.state.withLock { $0.working.append(priority) }
    defer {
      backlog.state.withLock { state in
        if let at = state.working.firstIndex(of: priority) { state.working.remove(at: at) }
      }
    }
    return try await body()
  }
}
