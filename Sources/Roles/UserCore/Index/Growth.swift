import Base
import Catalogue
import Jobs
import Messages
import SiteMessages

/// Counts what the site has stored by month and modality
/// (docs/operate/sizing.md#see-when-the-slaves-will-be-full).
final class Growth: Sendable {
  /// The files by their month and their modality.
  struct Tally {
    private var sums: [[String]: MonthGrowth] = [:]
    private let now: Timestamp
    private let months: ClosedRange<String>

    private static let shownModalities = 7
    /// Bounds the memory, because a file may state any modality.
    private static let maximumSums = 4096
    private static let other = "other"

    init(at now: Timestamp) {
      self.now = now
      let last = Self.month(of: now)
      // Ten months have at most 307 days, and eleven at least 334.
      let day = Int(timeText(now).dropFirst(8).prefix(2)) ?? 1
      months = Self.month(of: now - Duration.days(day + 320))...last
    }

    private static func month(of time: Timestamp) -> String { String(timeText(time).prefix(7)) }

    mutating func add(_ files: UInt64, bytes: UInt64, of stated: String, at time: Timestamp) {
      let month = Self.month(of: time)
      guard months.contains(month) else { return }
      var modality = stated.withoutOuterBlanks.uppercased().shortened(toBytes: 16)
      if modality.isEmpty || sums[[month, modality]] == nil && sums.count >= Self.maximumSums {
        modality = Self.other
      }
      Self.add(MonthGrowth(month: month, modality: modality, files: files, bytes: bytes), to: &sums)
    }

    private static func add(_ part: MonthGrowth, to sums: inout [[String]: MonthGrowth]) {
      let known = sums[[part.month, part.modality]] ?? MonthGrowth()
      sums[[part.month, part.modality]] = MonthGrowth(
        month: part.month, modality: part.modality, files: known.files.addingClamped(part.files),
        bytes: known.bytes.addingClamped(part.bytes))
    }

    var reply: GrowthReply {
      let totals = Dictionary(sums.values.map { ($0.modality, $0.bytes) }) { $0.addingClamped($1) }
      let shown = totals.filter { $0.key != Self.other }
        .sorted { ($1.value, $0.key) < ($0.value, $1.key) }.prefix(Self.shownModalities).map(\.key)
      var joined: [[String]: MonthGrowth] = [:]
      for var sum in sums.values {
        if !shown.contains(sum.modality) { sum.modality = Self.other }
        Self.add(sum, to: &joined)
      }
      return GrowthReply(
        months: joined.values.sorted { ($0.month, $0.modality) < ($1.month, $1.modality) },
        countedAtMilliseconds: now.milliseconds)
    }
  }

  /// The job's last count, if it took too many objects for a call.
  private let slowCount = Locked<GrowthReply?>(nil)

  /// The objects that are read between two searches.
  private static let objectsAtOnce = 500
  private static let objectsInCall = 5000

  func job(with index: IndexKeeper) -> Job<Never> {
    let nextCount = Locked(Instant.now)
    return Job("growth", priority: .background, every: .seconds(30), after: .seconds(30)) {
      [self] in
      let snapshot = await index.snapshot
      guard snapshot.isComplete, nextCount.withLock({ $0 <= .now }) else { return JobStep() }
      let (reply, objects) = try await count(snapshot.index, atMost: .max)
      slowCount.withLock { $0 = objects < Self.objectsInCall ? nil : reply }
      // A million objects are counted about once an hour.
      nextCount.withLock { $0 = .now + .seconds(max(300, objects / 250)) }
      return JobStep(done: 1)
    }
  }

  func reply(from index: IndexKeeper) async throws -> GrowthReply {
    if let known = slowCount.withLock({ $0 }) { return known }
    let snapshot = await index.current(timeout: .seconds(1))
    guard snapshot.isComplete else { return GrowthReply() }
    let (reply, objects) = try await count(snapshot.index, atMost: Self.objectsInCall)
    return objects < Self.objectsInCall ? reply : GrowthReply()
  }

  private func count(_ index: CatalogueIndex, atMost limit: Int) async throws -> (GrowthReply, Int)
  {
    var tally = Tally(at: Runtime.clock.wallTime())
    var row: Int64 = 0
    var objects = 0
    while objects < limit {
      try Task.checkCancellation()
      let page = try await index.storedFiles(after: row, limit: Self.objectsAtOnce)
      for one in page.files {
        tally.add(one.count, bytes: one.bytes, of: one.modality, at: one.storedAt)
      }
      objects += page.files.count
      if page.files.count < Self.objectsAtOnce { break }
      row = page.last
    }
    return (tally.reply, objects)
  }
}
