import Base
import ImagePipeline
import Messages
import RPC

/// Reports to the masters' audit who has got another site's files from the cache. That site cannot
/// read this daemon's audit journal.
final class CacheAccessReporter: Sendable {
  private struct Viewer: Hashable {
    let person: Identity?
    let purpose: String?
    let sawOnlyMetadata: Bool
  }

  private struct Report {
    var options: CallOptions
    var files: Set<FileID> = []
  }

  private let pending = Locked<[Viewer: Report]>([:])
  private let news = Wakeup()

  /// The number of unreported files at which a viewer must wait for their report.
  private static let maximumFiles = 500

  func note(_ files: [FileID], of view: CaseView, onlyMetadata: Bool = false, _ access: CaseAccess)
    async throws
  {
    guard view.record.site != access.user.site else { return }
    let viewer = Viewer(
      person: access.context.caller, purpose: access.context.purpose, sawOnlyMetadata: onlyMetadata)
    if pending.withLock({ $0[viewer]?.files.count ?? 0 }) >= Self.maximumFiles {
      try await send(to: access.user.master)
    }
    pending.withLock {
      $0[viewer, default: Report(options: CallOptions(within: access.context))].files.formUnion(
        files)
    }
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
    let reports = pending.withLock { $0 }
    for (viewer, var report) in reports {
      report.options.timeout = .seconds(10)
      let files = Array(report.files.prefix(2 * Self.maximumFiles))
      _ = try await leader.unary(
        MasterCloudMethods.reportResults,
        ReportResultsRequest(fileIDs: files.map(\.bytes), fromCache: !viewer.sawOnlyMetadata),
        report.options)
      pending.withLock {
        $0[viewer]?.files.subtract(files)
        if $0[viewer]?.files.isEmpty == true { $0[viewer] = nil }
      }
    }
    return !reports.isEmpty
  }
}
