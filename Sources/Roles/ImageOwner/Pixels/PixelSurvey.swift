import Base
import ImagePipeline
import Messages
import PictureReading
import RPC
import SiteMessages
import SiteRules

/// Asks the masters which series lack the check of their pixels, and fills the owner's backlog.
///
/// Each owner of a site surveys, so that each can tell the backlog. Only one works it off.
struct PixelSurvey: Sendable {
  let owner: ImageOwner

  private static let pauses = Backoff(first: .seconds(10), longest: .hours(1))
  /// The size of a backlog from which its order is worth reading the rows of all series.
  private static let sortedFrom = 32

  func start(on workers: Workers) {
    var passes = 0
    var next = Instant.now
    workers.start(Worker("unchecked series", every: .seconds(2), priority: .utility)) {
      let queue = owner.pixels
      do {
        try await owner.rows.requireLevel(.background())
        let isDue = .now >= next && !owner.takesSynthetic
        guard passes == 0 || isDue || queue.hasOverflow && !queue.hasBacklog else {
          return .after(.seconds(5))
        }
        try await run()
        passes += 1
        next = .now + Self.pauses.delay(afterFailures: passes)
      } catch let error as RPCError where error.reason == .levelTooLow {
        return .after(.seconds(5))
      } catch let error as RPCError where [.unavailable, .deadlineExceeded].contains(error.code) {
        // This worker need not report that the masters are unreachable.
      }
      return .idle
    }
  }

  /// Fills the backlog with the series that lack their mark, those in shared collections first.
  func run() async throws {
    var series = try await real(among: unmarked())
    if series.count >= Self.sortedFrom {
      let shared = try await sharedSeries()
      series = series.filter(shared.contains) + series.filter { !shared.contains($0) }
    }
    let most = PixelQueue.maximumSeries
    owner.pixels.setBacklog(Array(series.prefix(most)), overflow: max(0, series.count - most))
  }

  private func unmarked() async throws -> [SeriesID] {
    let mark = SeriesCheck.mark(method: PixelCheck.method, detector: owner.eye.detector)
    var request = ReadRowsRequest(selection: .unmarked(.init(level: .series, token: mark)))
    var series: [SeriesID] = []
    repeat {
      let replies = try await owner.rows.collect(
        MasterCloudMethods.readRows, request, .background())
      series += replies.flatMap(\.subjectIDs).compactMap { SeriesID($0) }
      let next = replies.last?.next ?? []
      request.id = request.id.lexicographicallyPrecedes(next) ? next : []
    } while !request.id.isEmpty
    return series
  }

  private func sharedSeries() async throws -> Set<SeriesID> {
    let shared = Locked<Set<SeriesID>>([])
    _ = try await owner.rows.collect(
      MasterCloudMethods.readRows, ReadRowsRequest(selection: .kind(.series)),
      .background(seconds: 600)
    ) { reply in
      let rows = exchange(&reply.rows, with: []).filter { $0.facts?.collection.isEmpty == false }
      shared.withLock { $0.formUnion(rows.compactMap { SeriesID($0.id) }) }
    }
    return shared.withLock { $0 }
  }

  /// Leaves out the synthetic series if the owner takes such pictures.
  private func real(among series: [SeriesID]) async throws -> [SeriesID] {
    guard owner.takesSynthetic else { return series }
    var real: [SeriesID] = []
    for part in series.parts(of: 500) {
      try await owner.uploads.waitUntilQuiet(for: .seconds(1))
      let draft = try Draft(at: owner, .background())
      try await draft.load(part.map(\.bytes), .samples)
      real += part.filter { PixelChecker(owner: owner).needsCheck($0, in: draft) }
    }
    return real
  }
}
