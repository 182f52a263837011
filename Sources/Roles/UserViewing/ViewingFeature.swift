import Base
import Jobs
import SiteMessages
import UserCore

/// Downloads, frames and headers of files, and the fetching of new studies into the cache.
package final class ViewingFeature: UserFeature {
  private let frames: FrameService
  let arrivals: Arrivals

  /// Creates the feature. `related` returns the series that people open together with a new one.
  package init(_ resources: UserResources, related: @escaping RelatedSeries) {
    frames = FrameService(resources)
    arrivals = Arrivals(resources.limits, frames: frames, related: related)
  }

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.getFrame, terms: \.terms) { [frames] in
      try await frames.serve($0, $1, $2)
    }
    router.streaming(ImageUserMethods.getFile, terms: \.terms) {
      try await FileService(access: $2).serve($0, $1)
    }
    router.streaming(ImageUserMethods.getHeaders) {
      try await InstanceService(access: $2).headers($0, $1)
    }
    router.streaming(ImageUserMethods.getPixels, terms: \.terms) {
      try await InstanceService(access: $2).pixels($0, $1)
    }
  }

  package func addJobs(to queue: JobQueue, at site: SiteAccess) {
    guard arrivals.isEnabled else { return }
    queue.add(arrivals.job(at: site))
    site.observeChanges { [backlog = arrivals.backlog] in backlog.add($0) }
  }
}

/// Returns for each of some series the catalogue's numbers of related ones, the best one first.
package typealias RelatedSeries = @Sendable ([SeriesID], CatalogueView) async -> [[UInt32]]
