import Base

/// How a job finds its work: at the start, after a takeover, and again after pauses.
public struct JobSearch<Item: Hashable & Sendable>: Sendable {
  let scope: JobScope
  let pauses: JobPauses
  let delay: Duration
  let version: (@Sendable () async throws -> [UInt8])?
  let completed: (@Sendable () async throws -> Void)?
  let handedOver: (@Sendable () -> Void)?
  let page: @Sendable ([UInt8]) async throws -> JobPage<Item>

  /// - Parameters:
  ///   - delay: the time before the first search.
  ///   - version: returns cheaply a value that changes whenever a search may find something new. A
  ///     search is left out if the value is that from before the last one.
  ///   - completed: runs when all items of a search are done, and none fails.
  ///   - handedOver: runs when this daemon loses or gains the site's jobs.
  ///   - page: returns the items after a position, which is empty for the first page. The next page
  ///     is read when these items have been tried.
  public init(
    scope: JobScope, pauses: JobPauses, after delay: Duration = .zero,
    version: (@Sendable () async throws -> [UInt8])? = nil,
    completed: (@Sendable () async throws -> Void)? = nil,
    handedOver: (@Sendable () -> Void)? = nil,
    page: @escaping @Sendable (_ after: [UInt8]) async throws -> JobPage<Item>
  ) {
    self.scope = scope
    self.pauses = pauses
    self.delay = delay
    self.version = version
    self.completed = completed
    self.handedOver = handedOver
    self.page = page
  }
}

/// A part of what a search finds.
public struct JobPage<Item: Sendable>: Sendable {
  public let items: [Item]
  let next: [UInt8]?
  let remaining: Int
  /// The work that was done while the page was read.
  var done = 0

  /// - Parameters:
  ///   - items: the most urgent first.
  ///   - next: the position of the next page, or nil if this is the last one.
  ///   - remaining: the number of items that are known to wait besides these. If the last page
  ///     has some, another search follows as soon as its items have been tried.
  public init(_ items: [Item], next: [UInt8]? = nil, remaining: Int = 0) {
    self.items = items
    self.next = next
    self.remaining = remaining
  }
}

/// Which daemons of a site do the work that a search finds. Each daemon always does the items of
/// its own events and requests, because no other one knows them.
public enum JobScope: Sendable {
  /// Each daemon has its own work.
  case daemon
  /// Only the daemon that runs the site's jobs searches and works.
  case site
  /// Only that daemon works, but the others read the first page too, and report it as waiting.
  case siteCountedByAll
}

/// The times between the searches of a job.
public enum JobPauses: Sendable {
  /// No search follows by itself.
  case never
  case every(Duration)
  /// Each pause is longer than the one before. ``JobBacklog/searchSoon()`` and a takeover begin
  /// again with the first.
  case growing(from: Duration, to: Duration)

  func pause(afterSearches count: Int) -> Duration? {
    switch self {
    case .never: nil
    case .every(let pause): pause
    case .growing(let first, let longest):
      Backoff(first: first, longest: longest).delay(afterFailures: count)
    }
  }
}
