import Base
import Enrollment
import Jobs
import Logging
import RPC

/// Runs a core with its features: their methods, their jobs and their purges.
package final class FeatureHost: Sendable {
  let core: UserCore
  package let features: [any UserFeature]
  let jobs: JobQueue
  private let indexBacklog = JobBacklog<Never>()

  /// The shortest time between two updates of the index that the feed causes.
  private static let indexPause = Duration.seconds(1)

  package init(_ core: UserCore, features: [any UserFeature]) {
    self.core = core
    self.features = features
    jobs = JobQueue(
      logger: core.resources.logger,
      isOutage: { [link = core.resources.link] error in
        guard let error = error as? RPCError, error.reason != .indexDatabaseFailed else {
          return false
        }
        return error.reason == .mastersUnreachable || link.outage != nil && error.concernsAllFiles
      })
    addOwnJobs()
    for feature in features { feature.addJobs(to: jobs, at: core.site) }
  }

  /// The interceptors that the user's RPC server must install. They refuse callers of other sites,
  /// and raise an alarm about damaged data.
  package var interceptors: [any ServerInterceptor] {
    [SiteGate(core.resources.identity), core.resources.damage]
  }

  /// The facts about this user that the daemon logs at its start, as metadata of that log message.
  package var facts: Logger.Metadata { core.status.facts }

  /// Adds the handlers of all methods to an RPC router.
  package func register(on router: inout Router) {
    var own = UserRouter(router, core: core)
    for feature in features { feature.register(on: &own) }
    router = own.router
    registerStatus(on: &router)
  }

  /// Starts the change feed and all jobs.
  package func start(on workers: Workers) {
    let resources = core.resources
    // The pause bounds the calls while changes keep coming.
    resources.link.start(on: workers, every: .milliseconds(20)) {
      try await resources.feed.listen(within: $0, waits: $1)
    }
    resources.link.watchForCuts(on: workers) { await resources.master.contact() }
    resources.damage.start(on: workers)
    resources.models.encoders.watch(on: workers)
    jobs.start(on: workers)
    wakeIndexAfterChanges(on: workers)
  }

  /// Lets a change wake the index at once, and the changes of the next moment together after it.
  private func wakeIndexAfterChanges(on workers: Workers) {
    let news = Wakeup()
    core.resources.feed.changes.observe { _ in news.signal() }
    let rarely = Duration.hours(24)
    workers.start(Worker("changes", every: rarely, after: rarely, wakeOn: news, isLight: true)) {
      [indexBacklog] in
      indexBacklog.searchSoon()
      try await workers.clock.sleep(for: Self.indexPause)
      return .idle
    }
  }

  /// Sends the reads that the masters' audit lacks so far.
  package func stop() async {
    let resources = core.resources
    _ = try? await resources.link.run {
      try await resources.accessReporter.send(to: resources.master)
    }
  }

  private func addOwnJobs() {
    let core = core
    jobs.add(indexJob())
    jobs.add(core.resources.accessReporter.job(to: core.resources.master))
    jobs.add(core.opener.job)
    jobs.add(core.opener.sampleJob)
    jobs.add(core.growth.job(with: core.originals.index))
    jobs.add(
      Job("lists", priority: .background, every: .seconds(45), after: .seconds(45)) {
        try await core.openValueRows()
        return JobStep()
      })
    jobs.add(
      Job("queries", every: .seconds(5)) {
        try await core.queries.removeExpired()
        return JobStep()
      })
    guard core.originals.index.usesDatabase else { return }
    jobs.add(
      Job("database", every: .seconds(30), after: .seconds(5)) {
        try await core.maintainDatabase()
        return JobStep()
      })
  }

  /// Returns the job that brings the feed's changes into the indexes. Without changes it still
  /// runs, because new keys and other daemons change an index too.
  private func indexJob() -> Job<Never> {
    let core = core
    return Job("index", backlog: indexBacklog, every: .seconds(5)) {
      core.originals.removeExpired()
      let snapshot = try await core.originals.followMasters()
      await core.pseudonymised.follow()
      core.indexUpdates.post(())
      try await core.raiseAlarms()
      return JobStep(waiting: snapshot.isComplete ? 0 : snapshot.missingFiles)
    }
    .searching(after: core.originals.cache.dueReviews)
  }
}

extension UserCore {
  /// Opens all lists and settings to detect damage. The index does not see these rows, because no
  /// object's record has them.
  func openValueRows() async throws {
    for rows in [listRows, settingRows] { _ = try await rows.all(.background(seconds: 30)) }
  }

  func raiseAlarms() async throws {
    let index = originals.index
    try await resources.alarms.raise(unopened: index.unopenedText(of: resources.site)) {
      await index.awaitsKeys()
    }
  }

  fileprivate func maintainDatabase() async throws {
    if case let outage = await originals.index.outage, !outage.isEmpty {
      throw RPCError(.indexDatabaseFailed, outage)
    }
    for case let store? in [originals, pseudonymised.active] {
      let snapshot = await store.index.snapshot
      // Indexes would only slow down the initial fill.
      try await snapshot.index.tables?.maintain(buildsIndexes: snapshot.isComplete)
    }
  }
}
