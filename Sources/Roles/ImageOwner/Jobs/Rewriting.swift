import Base
import ImagePipeline
import Keys
import Logging
import Messages
import RPC

/// The job that writes objects anew: it leaves out erased and expired files, and merges the small
/// objects of a series (docs/design/archive.md, section 8).
///
/// The masters list the work, so a restarted daemon or a second one continues it.
struct Rewriting: Sendable {
  private struct Retry {
    var failures = 0
    var due = Instant.now
  }

  /// One piece of work.
  private enum Job: Hashable, CustomStringConvertible {
    /// Writes an object anew without its erased and expired files.
    case compact(ObjectID)
    /// Merges the small objects of a series.
    case merge(SeriesID)

    var series: SeriesID? { if case .merge(let id) = self { id } else { nil } }

    var description: String {
      switch self {
      case .compact(let id): id.description
      case .merge(let id): id.description
      }
    }
  }

  private let owner: ImageOwner
  private let scannedUntil = Locked<UInt64>(0)
  /// The next attempt for each job that has failed.
  private let retries = Locked<[Job: Retry]>([:])

  private static let backoff = Backoff(first: .seconds(5), longest: .seconds(3600))
  private static let maximumRetries = 10_000
  private static let mergeAttempts = 30

  init(owner: ImageOwner) { self.owner = owner }

  func start(on workers: Workers, if runsJobs: @escaping @Sendable () -> Bool) {
    let pause = Duration.seconds(10)
    workers.start(
      Worker("rewrite", every: pause, after: pause, wakeOn: owner.erasures, priority: .utility)
    ) {
      guard runsJobs() else { return .idle }
      do {
        return try await pass() ? .busy : .idle
      } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
        // This worker need not report that the masters are unreachable.
        return .idle
      }
    }
  }

  /// Compacts all listed objects and merges one page of series. Returns whether further series
  /// wait.
  @discardableResult
  func pass() async throws -> Bool {
    let listed = try await compactObjects()
    let failed = retries.withLock { $0.keys.compactMap(\.series) }
    let series = Set(listed.seriesIDs.compactMap { SeriesID($0) } + failed)
    let oldest = Timestamp(milliseconds: listed.oldestMilliseconds)
    // In a random order, two owners rarely choose the same series at the same time.
    for id in Array(series).shuffled(using: &Runtime.random) {
      guard try await attempt(.merge(id), { try await merge(id, storedSince: oldest) })
      else { continue }
      // An erasure must not wait for all merges.
      _ = try await compactObjects()
    }
    scannedUntil.withLock { $0 = listed.scannedUntilMilliseconds }
    return listed.more
  }

  /// Writes the objects with gone files anew. Returns the masters' last reply.
  private func compactObjects() async throws -> ListRewritesReply {
    var request = ListRewritesRequest(
      scannedUntilMilliseconds: scannedUntil.withLock { $0 },
      quietMilliseconds: owner.limits.quietTime.wholeMilliseconds)
    while true {
      let reply = try await owner.ask(MasterCloudMethods.listRewrites, request, .background())
      guard let last = reply.objectIDs.last, request.after.lexicographicallyPrecedes(last) else {
        return reply
      }
      request.after = last
      let ids = reply.objectIDs.compactMap { ObjectID($0) }
      for id in ids.shuffled(using: &Runtime.random) {
        _ = try await attempt(.compact(id)) { try await compact(id) }
      }
    }
  }

  /// Runs the work unless it has failed a moment ago. Returns whether it has succeeded.
  private func attempt(_ job: Job, _ work: () async throws -> Void) async throws -> Bool {
    var retry = retries.withLock { $0[job] } ?? Retry()
    guard retry.due <= .now else { return false }
    retries.withLock { $0[job] = nil }
    do {
      try await work()
      return true
    } catch {
      try Task.checkCancellation()
      let failure = RPCError(answering: error)
      // A person or another owner may have been faster.
      let isConflict = [.rowChanged, .notStored].contains(failure.reason)
      if !isConflict {
        owner.damage.note(error, of: "the rewrite of \(job)")
        owner.logger.warning(
          "objects cannot be written anew",
          metadata: ["id": "\(job)", "reason": "\(failure.message)"])
      }
      retry.failures += 1
      if !isConflict || retry.failures > 3 {
        retry.due = .now + Self.backoff.delay(afterFailures: retry.failures)
      }
      let isGivenUp =
        job.series != nil
        && (failure.code == .invalidArgument || retry.failures >= Self.mergeAttempts)
      retries.withLock {
        if $0.count >= Self.maximumRetries { $0 = [:] }
        if !isGivenUp { $0[job] = retry }
      }
      return false
    }
  }

  private func compact(_ id: ObjectID) async throws {
    let draft = try Draft(at: owner, .background())
    guard let source = try await RewriteSource.all(named: id.bytes, in: draft).first else {
      if draft.found.object(id) == nil { return }
      throw PipelineError.sealBroken("its record")
    }
    try await ObjectRewrite(owner: owner, sources: [source]).run()
  }

  private func merge(_ series: SeriesID, storedSince oldest: Timestamp) async throws {
    let draft = try Draft(at: owner, .background())
    var sources = try await RewriteSource.all(named: series.bytes, in: draft).filter {
      $0.isMergeable && $0.storedAt >= oldest
    }
    // The undo of a correction needs the command that has stored the new copy.
    try await draft.load(sources.flatMap(\.files).map(\.instanceToken), .objects)
    sources.removeAll { $0.files.contains { draft.found.copies($0.instanceToken).count > 1 } }
    for group in RewriteSource.groups(of: sources) {
      try await owner.yieldToUploads()
      try await ObjectRewrite(owner: owner, sources: group).run()
    }
  }
}
