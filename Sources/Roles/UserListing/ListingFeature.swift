import Jobs
import SentenceModel
import SiteMessages
import UserCore

/// Lists of series, with the series that a search by words shows apart from its matches.
package struct ListingFeature: UserFeature {
  /// The search by meaning needs a sentence model, and reports, which pseudonymised cases lack.
  let meanings: DerivedState<MeaningIndex?>

  package init(_ resources: UserResources, sentences: (any SentenceEmbedder)?) {
    meanings = DerivedState(
      original: sentences.map { MeaningIndex($0, lists: resources.wordLists) }, pseudonymised: nil)
  }

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.listSeries, terms: \.terms) { request, call, access in
      var hooks = SeriesListing.Hooks()
      hooks.apart = { condition, view in
        let apart = try await ApartSearch(besides: condition, in: view, meanings: meanings[access])
        return (apart.rows.map { ApartSeries(reason: $0.rawValue, series: $1.entry) }, apart.counts)
      }
      try await call.send(SeriesListing.run(request, access, hooks) { try await call.send($0) })
    }
    router.unary(ImageUserMethods.completeID) { try await $1.complete($0) }
  }

  package func addJobs(to queue: JobQueue, at site: SiteAccess) {
    guard let meanings = meanings[site] else { return }
    queue.add(
      Job("meaning", every: .seconds(2)) {
        let snapshot = await site.snapshot
        guard snapshot.isComplete, try await meanings.advance(with: snapshot.index) else {
          return JobStep()
        }
        return JobStep(waiting: await meanings.waitingSeries, goesOn: true)
      })
  }

  package func describe(
    in reply: inout NodeStatusReply, index: VisibleSnapshot?, at site: SiteAccess
  ) async {
    reply.sentenceModel = meanings[site]?.model.name ?? ""
    reply.reportsToEmbed = UInt64(await meanings[site]?.waitingSeries ?? 0)
  }

  package func purge(at site: SiteAccess) async throws {
    try await meanings[site]?.scan(site.snapshot.index)
  }
}
