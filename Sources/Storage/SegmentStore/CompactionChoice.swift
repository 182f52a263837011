/// Chooses the segments to compact.
extension StoreState {
  /// Returns adjacent rolled segments whose live records fit into one segment, or none if no
  /// compaction is worthwhile.
  ///
  /// - Parameter worthMerging: fewer adjacent small segments are not merged.
  func segmentsToCompact(
    _ settings: CompactionSettings, maximumSegmentSizeBytes: Int, worthMerging: Int
  ) -> [Segment] {
    let rolled = Array(segments.dropLast())
    let limit = UInt64(maximumSegmentSizeBytes)
    let worthwhile = rolled.indices.filter { isWorthwhile(rolled[$0], settings) }
    // Small segments go in their order, so that values are gone before their tombstones are met.
    if let next = worthwhile.first(where: { rolled[$0].sizeBytes <= settings.promptSegmentBytes })
      ?? worthwhile.max(by: { garbageBytes(of: rolled[$0]) < garbageBytes(of: rolled[$1]) })
    {
      return grow(next..<next + 1, in: rolled, settings, limit)
    }
    for start in rolled.indices where isSmall(rolled[start], limit) {
      let run = rolled[start...].prefix { isSmall($0, limit) && isGood($0) }
      guard run.count >= worthMerging else { continue }
      let grown = grow(start..<start + 1, in: rolled, settings, limit)
      if grown.count >= worthMerging { return grown }
    }
    return []
  }

  /// Adds neighbours as long as all live records fit into one segment.
  private func grow(
    _ start: Range<Int>, in rolled: [Segment], _ settings: CompactionSettings, _ limit: UInt64
  ) -> [Segment] {
    var range = start
    var bytes = keptBytes(of: rolled[range.lowerBound])
    func mayJoin(_ segment: Segment) -> Bool {
      isGood(segment) && (isSmall(segment, limit) || isWorthwhile(segment, settings))
        && bytes + keptBytes(of: segment) <= limit
    }
    while range.upperBound < rolled.count, mayJoin(rolled[range.upperBound]) {
      bytes += keptBytes(of: rolled[range.upperBound])
      range = range.lowerBound..<range.upperBound + 1
    }
    while range.lowerBound > 0, mayJoin(rolled[range.lowerBound - 1]) {
      bytes += keptBytes(of: rolled[range.lowerBound - 1])
      range = range.lowerBound - 1..<range.upperBound
    }
    return Array(rolled[range])
  }

  private func isGood(_ segment: Segment) -> Bool {
    segment.header != nil && !uncompactable.contains(segment.identifier)
  }

  private func isSmall(_ segment: Segment, _ limit: UInt64) -> Bool {
    segment.sizeBytes <= limit / 8
  }

  private func isWorthwhile(_ segment: Segment, _ settings: CompactionSettings) -> Bool {
    guard isGood(segment) else { return false }
    if segment.sizeBytes <= settings.promptSegmentBytes, unpurged.contains(segment.identifier) {
      return true
    }
    let garbage = garbageBytes(of: segment)
    return garbage > 0 && Double(garbage) >= settings.garbageFraction * Double(segment.sizeBytes)
  }

  /// Estimates what a compaction would reclaim. Does not count what the last one had to keep, such
  /// as tombstones.
  private func garbageBytes(of segment: Segment) -> UInt64 {
    let fixed = UInt64(SegmentHeader.sizeBytes + RecordHeader.sizeBytes)
    let used = fixed + liveBytes[segment.identifier, default: 0] + segment.residueBytes
    return segment.sizeBytes - min(segment.sizeBytes, used)
  }

  private func keptBytes(of segment: Segment) -> UInt64 {
    segment.sizeBytes - garbageBytes(of: segment)
  }
}
