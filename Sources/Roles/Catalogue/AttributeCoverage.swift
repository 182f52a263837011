import Cases
import Messages
import SiteMessages

extension CatalogueIndex {
  /// Counts the series that a filter could not compare. Nil without attributes and verdicts.
  ///
  /// - Parameter condition: the condition that was made from the filter.
  nonisolated package func coverage(of filter: SeriesFilter?, _ condition: Condition) async throws
    -> AttributeCoverage?
  {
    guard filter?.attributes.isEmpty == false || filter?.verdicts.isEmpty == false else {
      return nil
    }
    guard let uncompared = condition.uncompared else { return AttributeCoverage() }
    return AttributeCoverage(uncomparedSeries: try await count(meeting: uncompared))
  }

  /// Returns the number of a site's series with an attribute that has not been read yet.
  package func seriesToDerive(at site: String) throws -> UInt64 {
    let facets = Attribute.derived.map { Facet(.uncompared, $0.name) }
    return try count(meeting: Condition(SeriesFilter(), site: site).narrowed(toAny: facets))
  }

  private func count(meeting condition: Condition) throws -> UInt64 {
    UInt64(try numbers(meeting: condition).count)
  }
}
