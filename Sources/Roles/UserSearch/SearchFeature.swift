import Jobs
import RPC
import SiteMessages
import UserCore

/// The search for similar cases, and the summary pictures for a PACS.
package final class SearchFeature: UserFeature {
  let aids: SearchAids
  /// The keys of the labels that summary pictures show besides a coded diagnosis.
  let summaryLabels: Set<String>
  /// The origin of the site's web server, which summary pictures name, or nil if the site has none.
  let pageURL: String?
  /// Limits the summary pictures that are drawn at the same time.
  let computing: AdmissionGate

  /// Creates the search, whose results `grouper` groups if no head of the diagnosis does.
  package init(
    limits: ImageUserLimits, grouper: (any ResultGrouper)?, summaryLabels: Set<String>,
    pageURL: String?
  ) {
    aids = SearchAids(grouper: grouper)
    self.summaryLabels = summaryLabels
    self.pageURL = pageURL
    computing = AdmissionGate(
      name: "summary pictures", places: limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
  }

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.queryImages, terms: \.terms) { [self] in
      try await queryImages($0, $1, $2)
    }
    router.streaming(ImageUserMethods.keepQuery) { [self] in try await keepQuery($0, $1, $2) }
    router.streaming(ImageUserMethods.similar) { [self] in try await similar($0, $1, $2) }
  }

  package func addJobs(to queue: JobQueue, at site: SiteAccess) {
    guard site.resources.models.encoder != nil else { return }
    let job = Job("heads", every: .seconds(60)) { [self] in
      await updateHeads(at: site)
      return JobStep()
    }
    queue.add(job.searching(after: site.indexUpdates))
  }

  package func describe(
    in reply: inout NodeStatusReply, index: VisibleSnapshot?, at site: SiteAccess
  ) async {
    let models = site.resources.models
    guard let index, models.encoder != nil else { return }
    reply.heads = await aids.heads[site].heads(of: index, models, waits: true).statuses
  }

  package func purge(at site: SiteAccess) async { await updateHeads(at: site) }

  /// Drops the heads that have lost a picture, and starts the fits that are due.
  private func updateHeads(at site: SiteAccess) async {
    for form in site.allForms {
      _ = await aids.heads[form].heads(of: form.snapshot, site.resources.models)
    }
  }
}

/// What searches have learned from the stored cases.
struct SearchAids: Sendable {
  let heads = DerivedState(original: HeadKeeper(), pseudonymised: HeadKeeper())
  let grouper: (any ResultGrouper)?
}

extension QueryImagesHeader {
  var terms: AccessTerms {
    AccessTerms(
      purpose: purpose.ofSelection(by: filter), maximumAgeMilliseconds: maximumAgeMilliseconds)
  }
}
