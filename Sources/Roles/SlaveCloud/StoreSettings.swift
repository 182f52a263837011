import SegmentStore

/// The settings of a slave's two stores. They keep the purge of an erasure small
/// (docs/design/archive.md, section 7).
extension SegmentStoreConfiguration {
  /// These settings for a store that has the markers of deletions. A marker's payload is only a
  /// date, so it is no reason to rewrite a segment.
  var forShadows: Self {
    var settings = self
    settings.needsPurge = { if case .deletion = StoredKey($0) { false } else { true } }
    return settings
  }

  /// Returns these settings for the store of the journal. On a disk its segments are small, because
  /// each checkpoint leaves destroyed blocks among those that stay.
  func forJournal(in bucket: BucketOptions?) -> Self {
    var settings = forShadows
    settings.bucket = bucket
    // A bucket charges for each object, and its lock would keep each rewritten segment.
    let limit = bucket == nil ? 512 << 10 : 64 << 20
    settings.maximumSegmentSizeBytes = min(maximumSegmentSizeBytes, limit)
    settings.maximumOpenSegments = min(maximumOpenSegments, 256)
    return settings
  }

  /// The size up to which a segment of the journal loses its destroyed blocks at once. Nobody knows
  /// whose facts these had, so the next erasure would have to rewrite all such segments.
  var promptSegmentBytes: UInt64 { bucket == nil ? 2 * UInt64(maximumSegmentSizeBytes) : 0 }
}
