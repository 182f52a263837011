import Base

/// Compares the bucket's listing with the segments, and deletes the objects that later uploads have
/// replaced.
struct BucketSweep {
  struct Outcome: Sendable {
    /// The number of segments whose objects are missing or have another size.
    var lostSegments = 0
    /// Sentences about objects that stay in the bucket although they may contain deleted bytes.
    var remarks: [String] = []
  }

  let claim: BucketClaim
  private let bucket: any Bucket
  private let files: SegmentFiles
  /// Versions that could not be deleted, and the end of their lock.
  private var locked: [ObjectVersion: String] = [:]

  private static let legalHold = "their legal hold is lifted"

  init(_ options: BucketOptions, _ files: SegmentFiles) {
    claim = BucketClaim(options, files)
    bucket = options.bucket
    self.files = files
  }

  /// Lists the bucket, marks lost segments, and deletes replaced objects.
  ///
  /// - Parameter retriesLocked: false skips the versions that were locked at the last time.
  mutating func run(_ segments: [Segment], retriesLocked: Bool, isStopped: () -> Bool) throws
    -> Outcome
  {
    let listing = try bucket.versions()
    // The claim is verified after the listing, so the listing has no object of a disk that has
    // taken over.
    try claim.verify()
    var outcome = Outcome(lostSegments: try markLost(segments, listing))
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

  /// Marks the segments whose objects are lost, and returns their number. Also stores lost commit
  /// marks again.
  private func markLost(_ segments: [Segment], _ listing: [ObjectVersion]) throws -> Int {
    let sizes = Dictionary(listing.filter(\.isCurrent).map { ($0.key, $0.sizeBytes) }) { $1 }
    return try segments.count { segment in
      guard let upload = segment.file.state.upload else { return false }
      let isLost = sizes[upload.name.segmentKey] != segment.sizeBytes
      // A local segment stays suspect until its next upload, because a scrub may have found rot.
      if isLost || !segment.file.isLocal { segment.file.setSuspect(isLost) }
      if !isLost, sizes[upload.name.markKey] == nil {
        try files.putMark(upload, of: segment, into: bucket)
      }
      return isLost
    }
  }

  /// Finds the versions to delete, and the segment objects that this store cannot explain. A
  /// committed object is garbage only if the bucket has the segment that replaces it. So a disk
  /// that has lost files deletes nothing.
  private func classify(_ listing: [ObjectVersion], _ segments: [Segment]) -> (
    garbage: Set<ObjectVersion>, foreign: [String]
  ) {
    let keys = Set(listing.map(\.key))
    var garbage: Set<ObjectVersion> = []
    var foreign: [String] = []
    for version in listing {
      guard let name = ObjectName(key: version.key) else {
        if version.key == BucketClaim.key, !version.isCurrent { garbage.insert(version) }
        continue
      }
      let place = firstPosition(of: segments.count) { segments[$0].coversThrough < name.segment }
      let present = segments.dropFirst(place).first
        .flatMap { $0.identifier <= name.segment ? $0.file.state : nil }
      if present?.upload?.name == name { continue }
      if let present, present.upload != nil && !present.isSuspect || !keys.contains(name.markKey) {
        garbage.insert(version)
      } else if Self.hasShadows(version) {
        foreign.append(version.key)
      }
    }
    return (garbage, foreign)
  }
}
