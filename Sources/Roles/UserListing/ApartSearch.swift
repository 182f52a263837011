import Base
import Cases
import Catalogue
import Messages
import SiteMessages
import UserCore
import Words

/// The series that a search by words lists below its matches (docs/use/search.md#listed-apart).
struct ApartSearch {
  private(set) var rows: [(reason: ApartReason, row: SeriesRow)] = []
  private(set) var counts = ApartCounts()

  /// The most series that are shown for each reason.
  private static let shownSeries = 10
  /// The number of series among which those of different studies are chosen.
  private static let readSeries = 40

  init(besides condition: Condition, in view: CatalogueView, meanings: MeaningIndex?) async throws {
    counts.suspected = try await add(.suspected, as: .suspected, condition, view)
    counts.unknown = try await add(.unknown, as: .unknown, condition, view)
    guard let meanings else { return }
    let answer = try await meanings.related(to: condition, in: view.index, limit: Self.shownSeries)
    let related = await view.withCentralFiles(answer.rows)
    rows += related.map { (.related, $0) }
    counts.hasSentenceModel = true
    counts.unembedded = UInt64(answer.unembedded)
  }

  /// Adds the latest series with a verdict that the condition does not admit, and counts them all.
  private mutating func add(
    _ verdict: Verdict, as reason: ApartReason, _ condition: Condition, _ view: CatalogueView
  ) async throws -> UInt64 {
    if condition.verdicts.contains(verdict) { return 0 }
    let other = condition.admitting([verdict])
    let count = try await view.index.numbers(meeting: other).count
    if count == 0 { return 0 }
    var studies: Set<[UInt8]> = []
    rows += try await view.series(meeting: other, limit: Self.readSeries)
      .filter { studies.insert($0.entry.central?.studyID ?? []).inserted }
      .prefix(Self.shownSeries).map { (reason, $0) }
    return UInt64(count)
  }
}
