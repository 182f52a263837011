import Base
import Messages
import SiteMessages
import SiteRules

/// Reads what the check of pixels has found, which the gate needs for each file that leaves
/// (docs/formats/rows.md#findings-in-pixels).
extension Draft {
  /// Loads the checks of these series.
  package func loadPixelChecks(of series: [SeriesID]) async throws {
    let missing = series.map(RowName.check).filter {
      before($0).version == 0 && !typedNames.contains($0.id)
    }
    // A commit that shares a series depends on its study's doubts. This saves it a lookup.
    let studies = missing.isEmpty ? [] : series.compactMap { lineage(of: $0)?.study }
    try await load([], .samples, typed: (missing + studies.map(RowName.doubts)).map(\.id))
    let pages = series.flatMap {
      before(.check($0)).value(SeriesCheck.self)?.pageNames(of: $0) ?? []
    }
    try await load([], .samples, typed: pages.map(\.id).filter { !typedNames.contains($0) })
  }

  /// Whether the gate needs checks for a loaded series, as it does unless it is synthetic.
  package func needsPixelChecks(_ series: SeriesID) -> Bool {
    found.objects(of: .series(series)).contains { $0.view?.needsPixelChecks != false }
  }

  /// Returns the checks of a series as they will be after the commit. Returns nil if it has none,
  /// or if they are not loaded.
  package func pixelChecks(of series: SeriesID) -> CheckedPixels? {
    guard let check: SeriesCheck = self[.check(series)].value() else { return nil }
    return CheckedPixels(
      check, pages: check.pageNames(of: series).map { self[$0].typedValue ?? [] })
  }

  package func restoresFiles(of object: RowName) -> Bool {
    !Set(self[object].facts.removed).isSuperset(of: before(object).facts.removed)
  }
}
