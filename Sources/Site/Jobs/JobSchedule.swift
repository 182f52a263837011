import Base

/// The worker of one job: it decides when to search, to work, to yield and to sleep.
final class JobSchedule<Item: Hashable & Sendable> {
  private enum Search {
    /// The next search begins at this time. With nil, only an event begins one.
    case paused(until: Instant?)
    /// The page after this position follows when the items of the last one have been tried.
    case reading(after: [UInt8])
    /// The last page was read when the job had done so many items, and its items are being tried.
    case ending(done: UInt64)

    /// Whether the next page is the first one.
    var isAtStart: Bool {
      switch self {
      case .paused: true
      case .reading(let position): position.isEmpty
      case .ending: false
      }
    }
  }

  private struct Problem: Error, CustomStringConvertible {
    let description: String
  }

  private let runner: JobRunner<Item>
  private let runsJobs: @Sendable () -> Bool
  private var search = Search.paused(until: nil)
  private var searches = 0
  private var searchFailures = 0
  /// The time before which a search that has failed does not go on.
  private var searchRetry: Instant?
  /// The version from before the present search.
  private var presentVersion: [UInt8]?
  /// The version from before the last whole search.
  private var searchedVersion: [UInt8]?
  private var outageEnd: Instant?
  /// Since when the job has yielded to the daemon's activity, and to other jobs.
  private var yieldsSince: Instant?
  private var outrankedSince: Instant?
  /// The end of the time for which the job runs beside those of a higher priority.
  private var turnEnd: Instant?

  private var job: Job<Item> { runner.job }
  private var backlog: JobBacklog<Item> { job.backlog }
  private var now: Instant { backlog.state.withLock { $0.clock }.now }

  /// The time within which a job notices a takeover, or the end of an outage.
  private static var poll: Duration { .seconds(2) }
  /// The longest wait for jobs of a higher priority, and the length of the turn after it.
  private static var courtesy: Duration { .seconds(1) }

  private init(_ job: Job<Item>, in queue: JobQueue, runsJobs: @escaping @Sendable () -> Bool) {
    runner = JobRunner(job: job, queue: queue)
    self.runsJobs = runsJobs
  }

  static func start(
    _ job: Job<Item>, in queue: JobQueue, on workers: Workers,
    runsJobs: @escaping @Sendable () -> Bool
  ) {
    job.backlog.state.withLock { state in
      state.clock = workers.clock
      state.items.endPauses(at: workers.clock.now)
    }
    let schedule = JobSchedule(job, in: queue, runsJobs: runsJobs)
    schedule.search = .paused(until: job.search.map { workers.clock.now + $0.delay })
    let interval = job.search?.scope ?? .daemon == .daemon ? .hours(1) : poll
    let worker = Worker(
      job.name, every: interval, wakeOn: job.backlog.wakeup,
      backoff: Backoff(first: .seconds(1), longest: .seconds(5)),
      priority: job.priority == .urgent ? nil : .utility)
    workers.start(worker) {
      let pause = try await schedule.step()
      try schedule.report(goesOn: pause == .zero)
      return pause.flatMap { $0 < interval ? .after($0) : nil } ?? .idle
    }
    guard job.backlog.takesRequests else { return }
    let runner = JobRunner(job: job, queue: queue)
    workers.start(Worker("requested \(job.name)", every: .hours(1), wakeOn: job.backlog.requests)) {
      do { return try await runner.performNext(from: [.requested]) ? .busy : .idle } catch {
        return .after(poll)
      }
    }
  }

  /// Reads a page and does a batch, as far as they are due. Returns the time until more is due.
  private func step() async throws -> Duration? {
    followTakeover()
    if let outageEnd, now < outageEnd { return outageEnd - now }
    do {
      try await advanceSearch()
      if let due = nextBatch, due <= now {
        if let pause = yield() { return pause }
        _ = try await runner.performNext(from: [.added, .failed, .found])
        return .zero
      }
    } catch {
      try Task.checkCancellation()
      backlog.state.withLock { $0.outage = "\(error)" }
      outageEnd = now + Self.poll
      return Self.poll
    }
    return [nextBatch, nextPage].compactMap { $0 }.min().map { max(.zero, $0 - now) }
  }

  /// Throws if the worker must count as failing.
  private func report(goesOn: Bool) throws {
    let problem = backlog.state.withLock { state in
      let isAlert = job.retries.raisesAlert && state.items.failing > 0
      return state.searchProblem.isEmpty && isAlert ? state.itemProblem : state.searchProblem
    }
    if problem.isEmpty { return }
    // The worker's backoff must not hold up the other items.
    if goesOn { backlog.wakeup.signal() }
    throw Problem(description: problem)
  }

  private var nextBatch: Instant? {
    backlog.state.withLock { state in
      [.added, .failed, .found].compactMap { state.items.firstDue(in: $0) }.min()
    }
  }

  /// Returns how long the next batch must still wait for more urgent work, or nil if it may run.
  private func yield() -> Duration? {
    let now = now
    let isActive = job.yielding?.isActive() == true
    yieldsSince = isActive ? yieldsSince ?? now : nil
    if let yieldsSince, let patience = job.yielding?.patience, now < yieldsSince + patience {
      return min(.seconds(1), yieldsSince + patience - now)
    }
    guard turnEnd.map({ now >= $0 }) != false, runner.queue.hasWork(above: job.priority) else {
      outrankedSince = nil
      return nil
    }
    let since = outrankedSince ?? now
    outrankedSince = since
    if now < since + Self.courtesy { return Self.courtesy / 4 }
    outrankedSince = nil
    turnEnd = now + Self.courtesy
    return nil
  }

  // MARK: Searching

  /// Leaves the found items to another daemon, or searches at once for those that it has left.
  private func followTakeover() {
    guard let scope = job.search?.scope, scope != .daemon else { return }
    let isElsewhere = !runsJobs()
    let hasChanged = backlog.state.withLock { state in
      guard exchange(&state.isElsewhere, with: isElsewhere) != isElsewhere else { return false }
      state.items.dropFound()
      state.remaining = 0
      state.searchProblem = ""
      state.outage = ""
      return true
    }
    guard hasChanged else { return }
    job.search?.handedOver?()
    search = .paused(until: now)
    searches = 0
    searchRetry = nil
    searchedVersion = nil
  }

  /// The time at which the search can go on, or nil if it waits for items or for an event.
  private var nextPage: Instant? {
    guard let scope = job.search?.scope else { return nil }
    let now = now
    return backlog.state.withLock { [search, searchRetry] state in
      if state.isElsewhere, scope == .site { return nil }
      if state.wantsSearch, search.isAtStart { return now }
      guard case .paused(let until) = search else {
        return state.items.firstDue(in: .found) == nil ? searchRetry ?? now : nil
      }
      let hasRoomAgain = state.hasOverflowed && state.items.count == state.items.failing
      return searchRetry ?? (hasRoomAgain ? now : until)
    }
  }

  /// Takes the next step of the search, if that is due. It throws only in an outage.
  private func advanceSearch() async throws {
    guard let rules = job.search, let due = nextPage, due <= now else { return }
    var problem = ""
    do {
      try await advance(rules)
      searchFailures = 0
      searchRetry = nil
    } catch {
      try Task.checkCancellation()
      if await runner.queue.isOutage(error) { throw error }
      problem = "\(error)"
      searchFailures += 1
      let backoff = Backoff(first: .seconds(1), longest: .seconds(30))
      searchRetry = now + backoff.delay(afterFailures: searchFailures)
    }
    backlog.state.withLock { [problem] state in
      state.searchProblem = problem
      state.outage = ""
    }
  }

  private func advance(_ rules: JobSearch<Item>) async throws {
    let isElsewhere = backlog.state.withLock { $0.isElsewhere }
    let isAtStart = search.isAtStart
    if isAtStart {
      search = .reading(after: [])
      let isWanted = backlog.state.withLock { state in
        let hasOverflowed = exchange(&state.hasOverflowed, with: false)
        return exchange(&state.wantsSearch, with: false) || hasOverflowed
      }
      if isWanted {
        searches = 0
        searchedVersion = nil
      }
      if backlog.state.withLock({ exchange(&$0.hasLeftItems, with: false) }) {
        searchedVersion = nil
      }
    }
    try await runner.queue.requirement()
    if isAtStart {
      let version = try await rules.version?()
      if let version, version == searchedVersion { return pause(rules) }
      searchedVersion = nil
      presentVersion = version
    }
    if case .reading(let position) = search {
      let page = try await runner.readPage(after: position, onlyCounts: isElsewhere)
      if isElsewhere { return pause(rules) }
      search = page.next.map { .reading(after: $0) } ?? .ending(done: backlog.progress.done)
      guard page.next == nil, page.items.isEmpty else { return }
    }
    let progress = backlog.progress
    let remaining = backlog.state.withLock { $0.remaining }
    // The search knows more items than its pages had room for.
    if case .ending(let done) = search, remaining > 0, progress.done > done {
      search = .reading(after: [])
      return
    }
    if progress.failing == 0 { try await rules.completed?() }
    pause(rules)
  }

  private func pause(_ rules: JobSearch<Item>) {
    searches += 1
    searchedVersion = searchedVersion ?? presentVersion
    search = .paused(until: rules.pauses.pause(afterSearches: searches).map { now + $0 })
  }
}
