/// The segments that a compaction merged into earlier ones. Their files were removed, or an
/// interruption left them behind.
struct SegmentCoverage {
  private let ranges: [Range<UInt64>]

  /// Collects the ranges that the headers of segments cover.
  ///
  /// - Parameters:
  ///   - segments: in the order of their identifiers. The header is nil if it is damaged.
  ///   - last: the segment that is written to. No other segment covers it.
  init(
    _ segments: [(identifier: UInt64, header: SegmentHeader?)], store: StoreIdentifier, last: UInt64
  ) {
    ranges = segments.compactMap { segment in
      guard let header = segment.header, header.store == store,
        header.segmentIdentifier == segment.identifier, header.coversThrough < last
      else { return nil }
      return segment.identifier + 1..<header.coversThrough + 1
    }
  }

  func contains(_ identifier: UInt64) -> Bool { ranges.contains { $0.contains(identifier) } }

  /// Returns the identifiers from `first` up to the highest existing one that neither exist nor are
  /// covered.
  func missing(from first: UInt64, among identifiers: [UInt64]) -> [ClosedRange<UInt64>] {
    var missing: [ClosedRange<UInt64>] = []
    var expected = first
    for identifier in identifiers where identifier >= expected {
      if identifier > expected { missing.append(expected...(identifier - 1)) }
      expected = identifier + 1
      if let range = ranges.first(where: { $0.lowerBound == expected }) {
        expected = range.upperBound
      }
    }
    return missing
  }
}
