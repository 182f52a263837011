import Base

/// Fills an empty folder from its bucket: with the hints of all segments, and without their bytes.
struct BucketRebuild {
  let reader: BucketReader
  let files: SegmentFiles
  private var options: BucketOptions { reader.options }

  /// Rebuilds the folder. A crash before the end leaves no segment and no manifest, so the next
  /// start repeats it.
  ///
  /// - Returns: the number of segments in the bucket.
  func run() throws -> Int {
    let claim = BucketClaim(options, files)
    let stated = try claim.readOwner().map { (claim: $0.claim, note: $0.note) }
    guard let owner = try stated ?? claimOfLostOwner() else { return 0 }
    if let objection = options.objectionToRebuild {
      throw SegmentStoreError.invalidConfiguration(objection)
    }
    // The listing must follow the takeover, because the old machine may still delete until then.
    try claim.takeOver(after: owner.claim.revision, note: owner.note)
    let names = try marks()
    var taken: [UploadRecord] = []
    for start in stride(from: 0, to: names.count, by: parallelRequests) {
      let batch = Array(names[start...].prefix(parallelRequests))
      for (name, mark) in zip(batch, try fetch(batch)) {
        // A later upload replaces all that it overlaps. The recovery reports what is missing.
        guard let record = UploadRecord.decode(mark), record.name == name,
          record.header.store == (taken.first ?? record).header.store,
          !taken.contains(where: { $0.covered.overlaps(record.covered) })
        else { continue }
        taken.append(record)
        try files.write(record)
        try files.removeHint(name.segment)
        if mark.count > UploadRecord.sizeBytes {
          try files.replace(FileName.hint(name.segment), Array(mark[UploadRecord.sizeBytes...]))
        }
      }
    }
    if !owner.note.isEmpty { try files.writeNote(owner.note) }
    guard let last = taken.max(by: { $0.name.segment < $1.name.segment }) else {
      if names.isEmpty { return 0 }
      throw BucketError(.unavailable, options.bucket.name, "none of its hints can be read")
    }
    try files.disk.synchronizeDirectory(files.directory)
    let next = max(last.header.coversThrough, names.map(\.segment).max() ?? 0) + 1
    _ = try files.createSegment(
      SegmentHeader(
        segmentIdentifier: next, store: last.header.store, firstSequence: last.nextSequence))
    try files.writeManifest(Manifest(store: last.header.store, firstSegment: 1))
    return taken.count
  }

  /// Returns a claim for a bucket that has segments but no object `owner`, so that it is rebuilt
  /// even if somebody has deleted that object.
  private func claimOfLostOwner() throws -> (claim: BucketClaim.Claim, note: [UInt8])? {
    try marks().first.map { (BucketClaim.Claim(lineage: 0, revision: $0.revision), []) }
  }

  /// The committed uploads, the latest first.
  private func marks() throws -> [ObjectName] {
    try reader.objects.list().readable.keys.compactMap { key in
      ObjectName(key: key).flatMap { $0.markKey == key ? $0 : nil }
    }.sorted { $0.revision > $1.revision }
  }

  private func fetch(_ names: [ObjectName]) throws -> [[UInt8]] {
    try inParallel(names) { [objects = reader.objects] in try objects.mark(of: $0)?.bytes ?? [] }
      .map { try $0.get() }
  }
}
