import Base
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// The series that wait for the check of their pixels at this daemon, in the order of their need.
///
/// It is only in memory. After a restart, the masters list the series that lack their mark.
final class PixelQueue: Sendable {
  private struct State {
    /// The series that a caller waits for, the earliest last.
    var requested: [SeriesID] = []
    var requestedSet: Set<SeriesID> = []
    /// The series that this daemon has changed, with the time of their last change.
    var changed: [SeriesID: Instant] = [:]
    /// The series of the last survey, the most urgent last.
    var backlog: [SeriesID] = []
    /// The series of that survey that were not checked since.
    var unmarked: Set<SeriesID> = []
    /// The series of that survey that did not fit into the backlog.
    var overflow = 0
    var ripe: [SeriesID] = []
    var running: Set<SeriesID> = []
    var failed: [SeriesID: (count: Int, at: Instant)] = [:]
    var checkedFiles: UInt64 = 0
    var commits: UInt64 = 0

    /// Whether a series of `ripe` is still due.
    func isRipe(_ id: SeriesID, at now: Instant) -> Bool {
      let isDue = changed[id].map { now >= $0 + PixelQueue.settling } ?? (failed[id] != nil)
      return isDue && !running.contains(id)
    }

    func waitsInBacklog(_ id: SeriesID) -> Bool {
      unmarked.contains(id) && changed[id] == nil && !running.contains(id)
    }
  }

  private let state = Locked(State())
  let requests = Wakeup()
  /// Wakes the callers who wait for checks.
  let progress = Broadcast()

  static let maximumSeries = 200_000
  /// The pause after a series' last change. More files often follow.
  private static let settling = Duration.seconds(2)
  private static let retries = Backoff(first: .seconds(10), longest: .hours(1))
  /// The time within which a request does not repeat a first failure. It grows with further ones.
  private static let failureLife = Duration.seconds(30)

  // MARK: Adding

  /// Notes the series of committed rows that may change what the gate decides.
  func note(_ rows: [PlainRow], takesSynthetic: Bool) {
    let ignored: [RowAction] = [.derive, .rewrap] + (takesSynthetic ? [.store] : [])
    let series = rows.filter { !ignored.contains($0.content.action) }.compactMap { row in
      row.name.kind == .series
        ? SeriesID(row.name.id) : row.name.kind == .object ? SeriesID(row.facts.parent) : nil
    }
    let writesCheck = rows.contains { $0.facts.type == SeriesCheck.rowType.number }
    guard writesCheck || !series.isEmpty else { return }
    let now = Instant.now
    state.withLock { state in
      state.commits += 1
      for id in series where state.changed.count < Self.maximumSeries { state.changed[id] = now }
    }
  }

  /// Puts series before all others. Returns those that will be tried, which omits recent failures.
  func request(_ series: [SeriesID]) -> [SeriesID] {
    let now = Instant.now
    defer { requests.signal() }
    return state.withLock { state in
      let wanted = series.filter {
        state.failed[$0].map { now >= $0.at + Self.failureLife * min($0.count * $0.count, 20) }
          ?? true
      }
      let new = wanted.filter {
        state.requestedSet.count < Self.maximumSeries && state.requestedSet.insert($0).inserted
      }
      state.requested.insert(contentsOf: new.reversed(), at: 0)
      return wanted
    }
  }

  /// Replaces the backlog with the result of a survey.
  ///
  /// - Parameter series: the most urgent first.
  func setBacklog(_ series: [SeriesID], overflow: Int) {
    state.withLock { state in
      state.backlog = series.reversed()
      state.unmarked = Set(series)
      state.overflow = overflow
    }
  }

  // MARK: Taking

  func takeRequested() -> SeriesID? {
    state.withLock { state in
      guard let at = state.requested.lastIndex(where: { !state.running.contains($0) }) else {
        return nil
      }
      return Self.begin(state.requested.remove(at: at), &state)
    }
  }

  /// Takes a series that has changed or that failed a while ago, or else one of the backlog.
  func takeNext(fromBacklog: Bool) -> SeriesID? {
    let now = Instant.now
    return state.withLock { state in
      if state.ripe.isEmpty {
        let changed = state.changed.filter { now >= $0.value + Self.settling }.keys
        let due = state.failed.filter {
          $0.value.count < PixelChecker.maximumFailures
            && now >= $0.value.at + Self.retries.delay(afterFailures: $0.value.count)
        }
        state.ripe = Set(changed).union(due.keys).sorted()
      }
      while let id = state.ripe.popLast() {
        if state.isRipe(id, at: now) { return Self.begin(id, &state) }
      }
      while fromBacklog, let id = state.backlog.popLast() {
        if state.waitsInBacklog(id) { return Self.begin(id, &state) }
      }
      return nil
    }
  }

  /// Returns up to `count` of the series that ``takeNext(fromBacklog:)`` would take next.
  func upcoming(_ count: Int, fromBacklog: Bool) -> [SeriesID] {
    let now = Instant.now
    return state.withLock { state in
      let ripe = state.ripe.suffix(count).filter { state.isRipe($0, at: now) }
      guard ripe.isEmpty, fromBacklog else { return ripe.reversed() }
      return state.backlog.suffix(count).filter(state.waitsInBacklog).reversed()
    }
  }

  /// Takes those of the upcoming series that still wait, and returns them.
  func take(_ series: [SeriesID]) -> [SeriesID] {
    let now = Instant.now
    return state.withLock { state in
      let taken = series.filter { state.isRipe($0, at: now) || state.waitsInBacklog($0) }
      for id in taken { state.ripe.lastIndex(of: id).map { _ = state.ripe.remove(at: $0) } }
      return taken.map { Self.begin($0, &state) }
    }
  }

  private static func begin(_ series: SeriesID, _ state: inout State) -> SeriesID {
    state.running.insert(series)
    state.changed[series] = nil
    return series
  }

  /// Ends the check of a series that was taken.
  func finish(_ series: SeriesID, isComplete: Bool, wasRequested: Bool) {
    let now = Instant.now
    state.withLock { state in
      state.running.remove(series)
      state.unmarked.remove(series)
      if wasRequested { state.requestedSet.remove(series) }
      let count = (state.failed[series]?.count ?? 0) + 1
      state.failed[series] =
        isComplete || count == 1 && state.failed.count >= Self.maximumSeries ? nil : (count, now)
    }
    if wasRequested == false { requests.signal() }
    progress.signal()
  }

  // MARK: Asking

  func waiting(among series: [SeriesID]) -> Int {
    state.withLock { state in series.count(where: state.requestedSet.contains) }
  }

  var hasBacklog: Bool { state.withLock { !$0.backlog.isEmpty } }
  var hasOverflow: Bool { state.withLock { $0.overflow > 0 } }

  var counts: (waiting: Int, failed: Int) {
    state.withLock { state in
      let others = Set(state.changed.keys).union(state.requestedSet).union(state.running)
        .union(state.failed.keys)
      let waiting = state.unmarked.count + others.count { !state.unmarked.contains($0) }
      return (waiting + state.overflow, state.failed.count)
    }
  }

  var checkedFiles: UInt64 { state.withLock { $0.checkedFiles } }
  func countFile() { state.withLock { $0.checkedFiles += 1 } }

  /// A number that grows whenever this daemon may have changed what the gate decides.
  var revision: UInt64 { state.withLock { $0.commits } }
}
