import Base
import Glibc

/// The segment that is written to. Confined to the recovery, then to the writer.
struct ActiveSegment {
  let identifier: UInt64
  let file: any DiskFile
  let binding: RecordBinding
  /// The hints for its hint file, which is written when the segment is rolled.
  var hints: HintBuilder
  var sizeBytes: UInt64
  /// The bytes that are certainly on the disk. Until the next batch, only a commit record may
  /// follow them.
  var synchronizedSizeBytes: UInt64

  /// Whether records were synchronized and no commit record says so yet.
  var needsCommit: Bool {
    sizeBytes == synchronizedSizeBytes && sizeBytes > UInt64(SegmentHeader.sizeBytes)
  }
}

/// The result of the recovery. Without an active segment, the store is read-only.
struct RecoveredStore {
  let store: StoreIdentifier
  let state: StoreState
  let active: ActiveSegment?
  let report: RecoveryReport
}

/// Reads a whole folder at the start.
///
/// Finds the identity of the store, scans the segments in order, repairs what a crash can cause,
/// and reports all other damage.
struct Recovery {
  let files: SegmentFiles
  let configuration: SegmentStoreConfiguration
  var state = StoreState()
  var report = RecoveryReport()
  /// The required sequence number of the next value or tombstone; nil before the first record.
  var expectedSequence: UInt64?
  /// The reported damage that explains missing sequence numbers directly after it.
  var explanation: Explanation = .none
  /// The generation of the segment that is being scanned.
  var generation: UInt32 = 0
  var hintIdentifiers: Set<UInt64> = []
  /// The segments that have a local file, and those that have an ``UploadRecord``.
  private var local: Set<UInt64> = []
  private var uploaded: Set<UInt64> = []

  init(files: SegmentFiles, configuration: SegmentStoreConfiguration) {
    self.files = files
    self.configuration = configuration
    state.needsPurge = configuration.needsPurge
  }

  enum Explanation: Equatable {
    case none
    case damage(index: Int)
    case sealedHole
  }

  /// An open segment file and its header.
  struct Candidate {
    let identifier: UInt64
    let file: SegmentFile
    let sizeBytes: UInt64
    /// The segment's header; nil if it is damaged.
    let header: SegmentHeader?
    /// The file opened for writing. Only the last segment has one.
    var writable: (any DiskFile)?
  }

  mutating func run() throws(SegmentStoreError) -> RecoveredStore {
    let identifiers = try classifyFiles()
    let manifest = try files.readManifest()
    var candidates: [Candidate] = []
    // An uploaded segment is a rolled one.
    let last = identifiers.last.flatMap { uploaded.contains($0) ? nil : $0 }
    for (place, identifier) in identifiers.enumerated() {
      guard let candidate = try open(identifier, forWriting: identifier == last) else { continue }
      if identifiers.count - place > configuration.maximumOpenSegments {
        candidate.file.closeHandle()
      }
      candidates.append(candidate)
    }
    if identifiers.isEmpty, manifest == nil { return try create() }
    let (store, first) = try identify(manifest, candidates, identifiers)

    let coverage = SegmentCoverage(
      candidates.map { ($0.identifier, $0.header) }, store: store, last: identifiers.last ?? first)
    reportMissing(identifiers, first: first, coverage)
    var active: ActiveSegment?
    var leftovers: [Candidate] = []
    for candidate in candidates {
      let identifier = candidate.identifier
      if identifier < first || coverage.contains(identifier) {
        leftovers.append(candidate)
      } else {
        active = try scan(candidate, store: store, isLast: identifier == last)
      }
    }
    removeLeftovers(leftovers, store)
    removeStrayHints(identifiers)
    if active == nil && state.status == .readWrite {
      let highest = max(identifiers.last ?? 0, state.segments.last?.coversThrough ?? 0)
      active = createActive(store: store, identifier: max(first, highest + 1))
    }
    return finish(store: store, active: active)
  }

  /// Runs a copy of this recovery that may not write, and throws its first damage. A torn
  /// synchronization mark is harmless if the next record is complete.
  func requireNoDamage() throws(SegmentStoreError) {
    var trial = self
    trial.state.status = .readOnly(.recoveryFailed(DiskError(.write, files.directory, code: EROFS)))
    if let damage = try trial.run().report.damages.first(where: { $0.kind != .unprovenBatch }) {
      throw .damaged(damage)
    }
  }

  /// Runs a write that repairs the folder. The first error makes the store read-only and prevents
  /// all further repairs.
  mutating func repair(_ body: () throws(DiskError) -> Void) -> Bool {
    guard state.status == .readWrite else { return false }
    do {
      try body()
      return true
    } catch {
      state.status = .readOnly(.recoveryFailed(error))
      return false
    }
  }

  private func finish(store: StoreIdentifier, active: ActiveSegment?) -> RecoveredStore {
    var state = state
    var report = report
    state.startedWithDamage = !report.damages.isEmpty
    state.nextSequence = expectedSequence ?? 1
    report.nextSequence = state.nextSequence
    report.segments = state.segments.count
    return RecoveredStore(store: store, state: state, active: active, report: report)
  }

  /// Returns the segment identifiers in the folder in ascending order, and removes temporary files
  /// of interrupted operations.
  private mutating func classifyFiles() throws(SegmentStoreError) -> [UInt64] {
    let names: [String]
    do { names = try files.disk.listDirectory(files.directory).sorted() } catch {
      throw .disk(error)
    }
    for name in names {
      if let identifier = FileName.segmentIdentifier(of: name) {
        local.insert(identifier)
      } else if let identifier = FileName.uploadIdentifier(of: name) {
        uploaded.insert(identifier)
      } else if Self.isTemporary(name) {
        let files = files
        if repair({ () throws(DiskError) in try files.disk.remove(files.path(name)) }) {
          report.removedFiles.append(name)
        }
      } else if let identifier = FileName.hintIdentifier(of: name) {
        hintIdentifiers.insert(identifier)
      } else if !FileName.fixed.contains(name) {
        report.unknownFiles.append(name)
      }
    }
    guard uploaded.isEmpty || files.bucket != nil else {
      throw .invalidConfiguration("\(files.directory) has segments in a bucket; set [bucket] again")
    }
    return local.union(uploaded).sorted()
  }

  static func isTemporary(_ name: String) -> Bool {
    guard name.hasSuffix(FileName.temporarySuffix) else { return false }
    let base = String(name.dropLast(FileName.temporarySuffix.count))
    return [FileName.manifest, FileName.scrub, FileName.note, FileName.claim].contains(base)
      || FileName.uploadIdentifier(of: base) != nil
      || FileName.segmentIdentifier(of: base) != nil
      || FileName.hintIdentifier(of: base) != nil
  }

  private mutating func open(
    _ identifier: UInt64, forWriting: Bool
  ) throws(SegmentStoreError) -> Candidate? {
    var upload = uploaded.contains(identifier) ? files.readUpload(identifier) : nil
    guard local.contains(identifier) else {
      if upload == nil { addDamage(.segmentHeader, identifier, offset: 0, size: 0) }
      return upload.map { Candidate($0, in: files) }
    }
    let path = files.path(FileName.segment(identifier))
    var opened: (any DiskFile)?
    let bytes: [UInt8]
    let sizeBytes: UInt64
    do {
      if forWriting {
        let files = files
        _ = repair { () throws(DiskError) in
          opened = try files.disk.open(path, mode: .readWrite)
        }
      }
      let file = if let opened { opened } else { try files.disk.open(path, mode: .readOnly) }
      opened = file
      sizeBytes = try file.sizeBytes()
      bytes = try file.read(at: 0, count: SegmentHeader.sizeBytes)
    } catch {
      guard error.code == EIO else { throw .disk(error) }
      addDamage(.unreadable(error), identifier, offset: 0, size: 0)
      return nil
    }
    let header: SegmentHeader? =
      switch SegmentHeader.decode(bytes) {
      case .unsupportedVersion(let version):
        throw .unsupportedVersion(path: path, version: version)
      case .damaged: nil
      case .valid(let header): header
      }
    // The upload record is of an older generation until a compacted segment is uploaded.
    if upload?.header != header { upload = nil }
    return Candidate(
      identifier: identifier,
      file: SegmentFile(identifier, in: files, handle: opened, upload: upload),
      sizeBytes: sizeBytes, header: header, writable: forWriting ? opened : nil)
  }

  /// Returns the identity of the store and its first segment. If the manifest is missing or
  /// damaged, writes it again.
  private mutating func identify(
    _ manifest: FileBlockResult<Manifest>?, _ candidates: [Candidate], _ identifiers: [UInt64]
  ) throws(SegmentStoreError) -> (StoreIdentifier, first: UInt64) {
    if case .valid(let manifest) = manifest { return (manifest.store, manifest.firstSegment) }
    guard let header = candidates.lazy.compactMap(\.header).first else {
      throw .identityLost(directory: files.directory)
    }
    // The creation of a store makes the first segment before the manifest. Only in that case is a
    // missing manifest no damage.
    let isInterruptedCreation =
      manifest == nil && candidates.count == 1 && header.segmentIdentifier == 1
      && candidates[0].sizeBytes == UInt64(SegmentHeader.sizeBytes)
    if !isInterruptedCreation {
      addDamage(.manifest, 0, offset: 0, size: UInt64(Manifest.sizeBytes))
    }
    let files = files
    let renewed = Manifest(store: header.store, firstSegment: identifiers[0])
    _ = repair { () throws(DiskError) in try files.writeManifest(renewed) }
    return (header.store, identifiers[0])
  }

  private mutating func reportMissing(
    _ identifiers: [UInt64], first: UInt64, _ coverage: SegmentCoverage
  ) {
    for range in coverage.missing(from: first, among: identifiers) {
      addDamage(
        .missingSegments(through: range.upperBound), range.lowerBound, offset: 0, size: 0)
    }
    if !identifiers.contains(where: { $0 >= first }) {
      addDamage(.missingSegments(through: first), first, offset: 0, size: 0)
    }
  }

  /// Removes files that an interrupted removal or compaction left.
  ///
  /// A removal names the new first segment in the manifest before it removes files, so that files
  /// below it are left over.
  private mutating func removeLeftovers(_ candidates: [Candidate], _ store: StoreIdentifier) {
    let ours = candidates.filter { $0.header == nil || $0.header?.store == store }
    let names = ours.map { FileName.segment($0.identifier) }
    report.unknownFiles += candidates.map { FileName.segment($0.identifier) }.filter {
      !names.contains($0)
    }
    guard !ours.isEmpty else { return }
    let files = files
    if repair({ () throws(DiskError) in try files.removeSegments(ours.map(\.identifier)) }) {
      report.removedFiles += names
    }
  }

  /// Removes hint files whose segments were removed.
  private mutating func removeStrayHints(_ identifiers: [UInt64]) {
    let files = files
    for identifier in hintIdentifiers.subtracting(identifiers) {
      if repair({ () throws(DiskError) in try files.removeHint(identifier) }) {
        report.removedFiles.append(FileName.hint(identifier))
      }
    }
  }

  private mutating func create() throws(SegmentStoreError) -> RecoveredStore {
    guard case .readWrite = state.status else {
      guard case .readOnly(.recoveryFailed(let error)) = state.status else {
        preconditionFailure("status \(state.status) before anything was created")
      }
      throw .disk(error)
    }
    let bytes = configuration.makeStoreIdentifier()
    guard bytes.count == StoreIdentifier.sizeBytes else {
      throw .invalidConfiguration("makeStoreIdentifier gave \(bytes.count) bytes instead of 16")
    }
    let store = StoreIdentifier(bytes)
    report.createdStore = true
    let active = createActive(store: store, identifier: 1)
    let files = files
    _ = repair { () throws(DiskError) in
      try files.writeManifest(Manifest(store: store, firstSegment: 1))
    }
    if case .readOnly(.recoveryFailed(let error)) = state.status { throw .disk(error) }
    return finish(store: store, active: active)
  }

  private mutating func createActive(
    store: StoreIdentifier, identifier: UInt64
  ) -> ActiveSegment? {
    let firstSequence = expectedSequence ?? 1
    let header = SegmentHeader(
      segmentIdentifier: identifier, store: store, firstSequence: firstSequence)
    let files = files
    var created: (any DiskFile)?
    _ = repair { () throws(DiskError) in created = try files.createSegment(header) }
    guard let file = created else { return nil }
    let binding = RecordBinding(store: store, segmentIdentifier: identifier)
    state.segments.append(
      Segment(
        identifier: identifier, file: SegmentFile(identifier, in: files, handle: file),
        binding: binding, header: header, sizeBytes: UInt64(SegmentHeader.sizeBytes),
        nextSequence: firstSequence))
    return ActiveSegment(
      identifier: identifier, file: file, binding: binding, hints: HintBuilder(),
      sizeBytes: UInt64(SegmentHeader.sizeBytes),
      synchronizedSizeBytes: UInt64(SegmentHeader.sizeBytes))
  }

  mutating func addDamage(
    _ kind: SegmentDamage.Kind, _ segment: UInt64, offset: UInt64, size: UInt64,
    key: [UInt8]? = nil, missing: ClosedRange<UInt64>? = nil
  ) {
    report.damages.append(
      SegmentDamage(
        kind: kind, segmentIdentifier: segment, offsetBytes: offset, sizeBytes: size, key: key,
        missingSequences: missing))
  }
}

extension Recovery.Candidate {
  /// Creates the candidate for a segment that only the bucket has.
  init(_ upload: UploadRecord, in files: SegmentFiles) {
    let identifier = upload.name.segment
    self.init(
      identifier: identifier, file: SegmentFile(identifier, in: files, handle: nil, upload: upload),
      sizeBytes: upload.segmentSizeBytes, header: upload.header)
  }
}
