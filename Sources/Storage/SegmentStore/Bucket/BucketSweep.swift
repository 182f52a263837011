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

  private let reader: BucketReader
  private let files: SegmentFiles
  private var bucket: any Bucket { reader.options.bucket }
  /// Versions that could not be deleted, and the end of their lock. A legal hold has no end.
  private var locked: [ObjectVersion: Timestamp?] = [:]

  init(_ reader: BucketReader, _ files: SegmentFiles) {
    self.reader = reader
    self.files = files
  }

  /// Lists the bucket, marks lost segments, and deletes replaced objects.
  ///
  /// - Parameters:
  ///   - isThorough: whether to try segments whose lock should not have ended yet. Only then are
  ///     the remarks complete.
  ///   - hidden: gets the keys of the needed objects that somebody has deleted or overwritten.
  ///   - meanwhile: runs before each deletion. It may upload segments, or throw to end the sweep.
  mutating func run(
    _ segments: [Segment], isThorough: Bool, hidden: (Set<String>) -> Void,
    meanwhile: () throws -> Void
  ) throws -> Outcome {
    let listing = try reader.objects.list()
    // The claim is verified after the listing, so the listing has no object of a disk that has
    // taken over.
    let isOwnerHidden = try BucketClaim(reader.options, files).verify()?.isHidden == true
    let uploads = segments.compactMap(\.file.state.upload?.name)
    hidden(Set(try reader.objects.hiddenKeys(of: uploads, in: listing)))
    var outcome = Outcome(lostSegments: try markLost(segments, listing))
    let (garbage, foreign) = classify(listing, segments)
    let claims = listing.all.filter { $0.key == BucketClaim.key && !$0.isCurrent && $0.id != nil }
    let remaining = Set(garbage)
    locked = locked.filter { remaining.contains($0.key) }
    // The rule only saves requests, so the sweep can do without it.
    let rule = garbage.isEmpty && claims.isEmpty ? nil : try? bucket.lockRule()
    let now = reader.options.clock.wallTime()
    func isStillLocked(_ version: ObjectVersion) -> Bool {
      guard let rule, rule.days > 0, !version.isDeleteMarker else { return false }
      return version.storedAt.map { $0 + Duration.days(rule.days) > now } ?? false
    }
    var removed: Set<ObjectVersion> = []
    // The listing has each mark before its segment, so a rebuild finds no mark without a segment.
    for version in garbage {
      let end = (locked[version] ?? nil) ?? .earliest
      // The rule may have changed since this version was stored, so only its own end counts.
      if !isThorough, end > now { continue }
      try meanwhile()
      locked[version] = try remove(version)
      if locked[version] == nil, Self.hasShadows(version) { removed.insert(version) }
    }
    for version in claims where !isOwnerHidden && !isStillLocked(version) {
      try meanwhile()
      // The remaining claims are younger, so their locks have not ended either.
      if case .some(.some) = try remove(version) { break }
    }
    if !removed.isEmpty, try bucket.versions().contains(where: removed.contains) {
      throw BucketError(.unavailable, bucket.name, "it keeps objects that it has deleted")
    }
    outcome.remarks = remarks(foreign: foreign)
    return outcome
  }

  /// Deletes a version. Returns nil if it is gone, and otherwise the end of its lock.
  private func remove(_ version: ObjectVersion) throws(BucketError) -> Timestamp?? {
    do { try bucket.remove(version) } catch {
      guard case .locked(let end) = error.kind else { throw error }
      return .some(end)
    }
    return .none
  }

  private func remarks(foreign: [String]) -> [String] {
    var remarks: [String] = []
    if let end = locked.filter({ Self.hasShadows($0.key) }).map({ $0.value ?? .latest }).max() {
      let text = end == .latest ? "their legal hold is lifted" : timeText(end)
      remarks.append("bucket \(bucket.name) keeps deleted shadows until \(text)")
    }
    if let first = foreign.min() {
      remarks.append(
        "bucket \(bucket.name) has \(foreign.count) old segments that may contain deleted shadows,"
          + " such as \(first); delete them after the slave is repaired")
    }
    return remarks
  }

  private static func hasShadows(_ version: ObjectVersion) -> Bool {
    version.sizeBytes > 0 && ObjectName(key: version.key)?.segmentKey == version.key
  }

  /// Marks the segments whose objects are lost, and returns their number. Also stores lost commit
  /// marks again.
  private func markLost(_ segments: [Segment], _ listing: BucketListing) throws -> Int {
    try segments.count { segment in
      guard let upload = segment.file.state.upload else { return false }
      let isLost = listing.own(upload.name.segmentKey)?.sizeBytes != segment.sizeBytes
      // A local segment stays suspect until its next upload, because a scrub may have found rot.
      if isLost || !segment.file.isLocal { segment.file.setSuspect(isLost) }
      if !isLost, listing.own(upload.name.markKey) == nil {
        try files.putMark(upload, of: segment, into: bucket)
      }
      return isLost
    }
  }

  /// Finds the versions to delete, and the segment objects that this store cannot explain. A
  /// committed object is garbage only if the bucket has the segment that replaces it. So a disk
  /// that has lost files deletes nothing.
  private func classify(_ listing: BucketListing, _ segments: [Segment]) -> (
    garbage: [ObjectVersion], foreign: [String]
  ) {
    let keys = Set(listing.all.map(\.key))
    var garbage: [ObjectVersion] = []
    var foreign: [String] = []
    for version in listing.all {
      guard let name = ObjectName(key: version.key) else { continue }
      let place = firstPosition(of: segments.count) { segments[$0].coversThrough < name.segment }
      let present = segments.dropFirst(place).first
        .flatMap { $0.identifier <= name.segment ? $0.file.state : nil }
      if present?.upload?.name == name {
        // What lies on top would hide the object from other tools, and let a lifecycle rule
        // expire it.
        let own = listing.own(name.segmentKey)
        let covers = version.key == own?.key && version.id != nil && version.id != own?.id
        let isOwnWhole = own?.sizeBytes == segments[place].sizeBytes
        if version.isDeleteMarker || covers && isOwnWhole { garbage.append(version) }
        continue
      }
      if let present, present.upload != nil && !present.isSuspect || !keys.contains(name.markKey) {
        garbage.append(version)
      } else if Self.hasShadows(version) {
        foreign.append(version.key)
      }
    }
    return (garbage, foreign)
  }
}
