import Cases
import Jobs
import RPC
import Similarity
import SiteMessages
import UserCore

/// The findings that the daemon learns from the site's reports, and the groups of results by them.
package final class FindingsFeature: UserFeature, ResultGrouper {
  /// Pseudonymised cases have no reports, and so no keeper.
  let keepers: DerivedState<FindingKeeper?>

  /// Creates the feature, which saves the readers' own findings among `settings`.
  package init(_ resources: UserResources, settings: ValueRows) {
    let keeper = FindingKeeper(
      store: FindingStore(rows: settings, lists: resources.wordLists), models: resources.models,
      site: resources.site)
    keepers = DerivedState(original: keeper, pseudonymised: nil)
  }

  package func register(on router: inout UserRouter) {
    router.unary(ImageUserMethods.listFindings) { [self] in try await reply(after: nil, $1) }
    router.unary(ImageUserMethods.changeFinding) { [self] in try await reply(after: $0.change, $1) }
  }

  /// Commits a change, if there is one, and returns the findings with their cards.
  private func reply(after change: FindingsRequest.Change?, _ access: CaseAccess) async throws
    -> FindingsReply
  {
    guard let keeper = keepers[access] else {
      throw RPCError(.permissionDenied, "findings need the role reader")
    }
    try await access.resources.link.require(access.context)
    let definitions = try await keeper.definitions(after: change, access.context)
    var reply = await keeper.status(of: access.currentIndex(timeout: .seconds(1)))
    reply.definitions = definitions
    return reply
  }

  package func addJobs(to queue: JobQueue, at site: SiteAccess) {
    guard let keeper = keepers[site], site.resources.models.encoder != nil else { return }
    queue.add(
      Job("findings", backlog: keeper.backlog, every: .seconds(2)) {
        try await keeper.learn(from: site.snapshot)
        return JobStep()
      })
  }

  package func describe(
    in reply: inout NodeStatusReply, index: VisibleSnapshot?, at site: SiteAccess
  ) async {
    if let index { reply.findings = await keepers[site]?.status(of: index) }
  }

  package func purge(at site: SiteAccess) async { await keepers[site]?.purge(site.snapshot.index) }

  package func groups(
    for kind: PictureKind, _ embedding: Embedding, slot: UInt8, in view: CatalogueView
  ) async -> (groups: (any ResultGroups)?, arePending: Bool) {
    guard let keeper = keepers[view.access] else { return (nil, false) }
    guard let learned = await keeper.current(in: view.index) else {
      return (nil, await keeper.hasEnoughReports(in: view.index))
    }
    let groups = learned.kind(of: kind, embedding, slot: slot).flatMap {
      FindingDifferential(learned, $0, in: view.index)
    }
    return (groups, learned.hasLostGroups(of: kind, slot: slot))
  }
}
