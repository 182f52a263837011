import Base

/// Compares the bucket's listing with the segments, and deletes the objects that later uploads have
/// replaced.
struct BucketSweep {
  struct Outcome: Sendable {
    /// Segments whose objects are missing or have another size.
    var lostSegments = 0
    /// Sentences about objects that may have deleted bytes and stay.
    var remarks: [String] = []
  }

  let options: BucketOptions
  let claim: BucketClaim
  /// Versions that could not be deleted, and the end of their lock.
  var locked: [ObjectVersion: String] = [:]

  private var bucket: any Bucket { options.bucket }
  private static let legalHold = "their legal hold is lifted"

  /// - Parameter retriesLocked: false skips the versions that were locked at the last time.
  mutating func run(_ segments: [Segment], retriesLocked: Bool, isStopped: () -> Bool) throws
    -> Outcome
  {
    let listing = try bucket.versions()
    // It follows the listing, so the listing has no object of a disk that has taken over.
    try claim.verify()
    var outcome = Outcome(lostSegments: markLost(segments, listing))
    let (garbage, foreign) = classify(listing, segments)
    let before = retriesLocked ? [:] : locked
    locked = before.filter { garbage.contains($0.key) }
    // Marks go first, so that a rebuild finds none without its segment.
    for version in garbage.sorted(by: { $0.key < $1.key }) where locked[version] == nil {
      if isStopped() { throw SegmentStoreError.closed }
      do throws(BucketError) { try bucket.remove(version) } catch {
        guard case .locked(let end) = error.kind else { throw error }
        locked[version] = end ?? Self.legalHold
      }
    }
    let removed = Set(garbage.filter { locked[$0] == nil && Self.hasShadows($0) })
    if !removed.isEmpty, try bucket.versions().contains(where: removed.contains) {
      throw BucketError(.unavailable, bucket.name, "it keeps objects that it has deleted")
    }
    if let end = locked.filter({ Self.hasShadows($0.key) }).values.max() {
      outcome.remarks.append("bucket \(bucket.name) keeps deleted shadows until \(end)")
    }
    if let first = foreign.min() {
      outcome.remarks.append(
        "bucket \(bucket.name) has \(foreign.count) old segments that may contain deleted shadows,"
          + " such as \(first); delete them after the slave is repaired")
    }
    return outcome
  }

  private static func hasShadows(_ version: ObjectVersion) -> Bool {
    version.sizeBytes > 0 && ObjectName(key: version.key)?.segmentKey == version.key
  }

  private func markLost(_ segments: [Segment], _ listing: [ObjectVersion]) -> Int {
    let sizes = Dictionary(listing.filter(\.isCurrent).map { ($0.key, $0.sizeBytes) }) { $1 }
    return segments.count { segment in
      guard let name = segment.file.state.upload?.name else { return false }
      let isLost = sizes[name.segmentKey] != segment.sizeBytes || sizes[name.markKey] == nil
      segment.file.setSuspect(isLost)
      return isLost
    }
  }

  /// A committed object is garbage only if the bucket has the segment that replaces it. So a disk
  /// that has lost files deletes nothing.
  private func classify(_ listing: [ObjectVersion], _ segments: [Segment]) -> (
    garbage: Set<ObjectVersion>, foreign: [String]
  ) {
    let keys = Set(listing.map(\.key))
    var (garbage, foreign): (Set<ObjectVersion>, [String]) = ([], [])
    for version in listing {
      guard let name = ObjectName(key: version.key) else {
        if version.key == BucketClaim.key, !version.isCurrent { garbage.insert(version) }
        continue
      }
      let place = firstPosition(of: segments.count) { segments[$0].coversThrough < name.segment }
      let present = segments.dropFirst(place).first
        .flatMap { $0.identifier <= name.segment ? $0.file.state : nil }
      if present?.upload?.name == name { continue }
      if present?.upload != nil && present?.isSuspect == false || !keys.contains(name.markKey) {
        garbage.insert(version)
      } else if Self.hasShadows(version) {
        foreign.append(version.key)
      }
    }
    return (garbage, foreign)
  }
}
