import Base
import ImagePipeline
import Messages
import RPC

/// Reports to the masters' audit who has got another site's files from the cache. That site cannot
/// read this daemon's audit journal.
final class CacheAccessReporter: Sendable {
  private typealias Viewer = UnreportedReads.Viewer

  private let unreported: UnreportedReads
  private let news = Wakeup()

  /// The number of unreported files at which a viewer must wait for their report.
  private static let maximumFiles = 500

  /// - Parameter path: The file that keeps the unreported reads over a crash.
  init(path: String) { unreported = UnreportedReads(path: path) }

  /// Returns when the read is on this daemon's disk, or in the masters' audit.
  func note(_ files: [FileID], of view: CaseView, onlyMetadata: Bool = false, _ access: CaseAccess)
    async throws
  {
    guard view.record.site != access.user.site else { return }
    let viewer = Viewer(
      person: access.context.caller, purpose: access.context.purpose, sawOnlyMetadata: onlyMetadata)
    guard let count = try? await unreported.add(files, of: viewer) else {
      return try await report(files, of: viewer, to: access.user.master)
    }
    if count > Self.maximumFiles { try await send(to: access.user.master) }
    news.signal()
  }

  func start(on workers: Workers, to leader: ServiceClient) {
    workers.start(Worker("sightings", every: .seconds(60), wakeOn: news)) { [self] in
      // Pause, so that one call reports the slices of half a second.
      if try await send(to: leader) { try await Runtime.clock.sleep(for: .milliseconds(500)) }
      return .idle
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
