import Base
import ImagePipeline
import Jobs
import Logging
import Messages
import OwnerCore
import RPC

/// The jobs that write objects anew: one leaves out erased and expired files, and one merges the
/// small objects of a series (docs/design/archive.md, section 8).
///
/// The masters list the work, so a restarted daemon or a second one continues it. In a random
/// order, two owners rarely choose the same objects at the same time.
struct Rewriting: Sendable {
  let owner: Owner

  private static let pause = Duration.seconds(10)
  private static let retries = Backoff(first: .seconds(5), longest: .hours(1))

  func compactingJob(backlog: JobBacklog<ObjectID>) -> Job<ObjectID> {
    let search = JobSearch(scope: .site, pauses: .every(Self.pause), after: Self.pause) {
      position -> JobPage<ObjectID> in
      // No series has been quiet for so long, so the masters look for no merges.
      let request = ListRewritesRequest(
        after: position, quietMilliseconds: Duration.days(3650).wholeMilliseconds)
      let ids = try await owner.ask(MasterCloudMethods.listRewrites, request, .background())
        .objectIDs
      guard let last = ids.last, position.lexicographicallyPrecedes(last) else {
        return JobPage([])
      }
      return JobPage(ids.compactMap { ObjectID($0) }.shuffled(using: &Runtime.random), next: last)
    }
    let retries = JobRetries(pauses: Self.retries)
    return Job("rewrite", backlog: backlog, retries: retries, search: search) { batch in
      let id = batch.items[0]
      do { try await compact(id) } catch {
        owner.damage.note(error, of: "the rewrite of \(id)")
        throw error
      }
    }
  }

  func mergingJob() -> Job<SeriesID> {
    let last = Locked(ListRewritesReply())
    let search = JobSearch(
      scope: .site, pauses: .every(Self.pause), after: Self.pause,
      // The queue drops the series of the last page then.
      handedOver: { last.withLock { $0 = ListRewritesReply() } },
      page: { _ -> JobPage<SeriesID> in
        let request = ListRewritesRequest(
          scannedUntilMilliseconds: last.withLock { $0.scannedUntilMilliseconds },
          quietMilliseconds: owner.limits.quietTime.wholeMilliseconds)
        let reply = try await owner.ask(MasterCloudMethods.listRewrites, request, .background())
        last.withLock { $0 = reply }
        let series = reply.seriesIDs.compactMap { SeriesID($0) }
        return JobPage(series.shuffled(using: &Runtime.random), next: reply.more ? [] : nil)
      })
    return Job(
      "merge", priority: .background, backlog: JobBacklog(capacity: 10_000),
      retries: JobRetries(pauses: Self.retries, attempts: 30), search: search
    ) { batch in
      let series = batch.items[0]
      let oldest = Timestamp(milliseconds: last.withLock { $0.oldestMilliseconds })
      do { try await merge(series, storedSince: oldest) } catch {
        owner.damage.note(error, of: "the rewrite of \(series)")
        guard RPCError(answering: error).code == .invalidArgument else { throw error }
        batch.skip(series)
        owner.logger.warning(
          "objects cannot be merged", metadata: ["series": "\(series)", "reason": "\(error)"])
      }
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
