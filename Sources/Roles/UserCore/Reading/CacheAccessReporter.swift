import Base
import ImagePipeline
import Jobs
import Messages
import RPC

/// Reports to the masters' audit who has got another site's files from the cache. That site cannot
/// read this daemon's audit journal.
final class CacheAccessReporter: Sendable {
  private typealias Viewer = UnreportedReads.Viewer

  private let unreported: UnreportedReads
  private let backlog = JobBacklog<Never>()

  /// The number of unreported files at which a viewer must wait for their report.
  private static let maximumFiles = 500

  /// - Parameter path: The file that keeps the unreported reads over a crash.
  init(path: String) { unreported = UnreportedReads(path: path) }

  /// Returns when the read is on this daemon's disk, or in the masters' audit.
  func note(
    _ files: [FileID], of view: CaseView, onlyMetadata: Bool = false, _ session: ReadSession
  )
    async throws
  {
    guard view.record.site != session.resources.site else { return }
    let viewer = Viewer(
      person: session.context.caller, purpose: session.context.purpose,
      sawOnlyMetadata: onlyMetadata)
    guard let count = try? await unreported.add(files, of: viewer) else {
      return try await report(files, of: viewer, to: session.resources.master)
    }
    if count > Self.maximumFiles { try await send(to: session.resources.master) }
    backlog.searchSoon()
  }

  func job(to leader: ServiceClient) -> Job<Never> {
    Job("sightings", backlog: backlog, every: .seconds(60)) { [self] in
      guard try await send(to: leader) else { return JobStep() }
      // Pause, so that one call reports the slices of half a second.
      try await Runtime.clock.sleep(for: .milliseconds(500))
      return JobStep(done: 1)
    }
  }

  /// Sends the pending reports to the leader. Returns whether there were any.
  @discardableResult func send(to leader: ServiceClient) async throws -> Bool {
    let reports = try await unreported.all().mapValues { $0.sorted() }
    if reports.isEmpty { return false }
    for (viewer, files) in reports { try await report(files, of: viewer, to: leader) }
    await unreported.remove(reports)
    return true
  }

  private func report(_ files: [FileID], of viewer: Viewer, to leader: ServiceClient) async throws {
    var options = CallOptions(timeout: .seconds(10))
    if let person = viewer.person, person.role.isPerson {
      options.attribute(to: person, purpose: viewer.purpose)
    }
    for first in stride(from: 0, to: files.count, by: 2 * Self.maximumFiles) {
      let ids = files[first...].prefix(2 * Self.maximumFiles).map(\.bytes)
      _ = try await leader.unary(
        MasterCloudMethods.reportResults,
        ReportResultsRequest(fileIDs: ids, fromCache: !viewer.sawOnlyMetadata), options)
    }
  }
}
