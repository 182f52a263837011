import Base
import Glibc

/// Examines the files of a segment store that no process has open, to list their contents and find
/// damage. It changes none of the stored data.
public final class SegmentInspector: Sendable {
  /// The summary of one segment file.
  public struct SegmentSummary: Sendable, Equatable {
    /// The condition of a segment's hint file, which lists its records.
    public enum Hints: String, Sendable {
      /// No hint file is expected, because the segment is still written to.
      case notDue = "not due"
      case good, missing, stale, damaged
    }

    public let identifier: UInt64
    public let coversThrough: UInt64
    public let generation: UInt32
    public let sizeBytes: UInt64
    public internal(set) var values = 0
    public internal(set) var tombstones = 0
    public internal(set) var hints = Hints.missing
    public internal(set) var damages: [SegmentDamage] = []
  }

  /// One record or damaged range of a segment, without its payload.
  public enum Item: Sendable, Equatable {
    case value(key: [UInt8], RecordLocation)
    case tombstone(key: [UInt8], RecordLocation)
    case commit(offsetBytes: UInt64, nextSequence: UInt64)
    /// A byte range that a crash left incompletely written. A later start of the store has marked
    /// it as void, so that readers skip it.
    case void(offsetBytes: UInt64, sizeBytes: UInt64)
    case damage(SegmentDamage)
  }

  private let files: SegmentFiles
  private let lock: any DiskLock
  private let store: StoreIdentifier
  private let segments: [Recovery.Candidate]
  /// The damage that concerns the store's folder as a whole: segment files are missing, or the
  /// manifest, the file that identifies the store, is damaged.
  public let damages: [SegmentDamage]
  /// The number of segments that only the bucket has. They are not read.
  public let segmentsInBucket: Int

  deinit { lock.release() }

  /// Locks a store's folder and reads the headers of its segments. Throws `.alreadyOpen` if a
  /// daemon has the store open, and `.identityLost` if the folder has no store.
  public init(directory: String, disk: any Disk = Runtime.disk) throws(SegmentStoreError) {
    let files = SegmentFiles(disk: disk, directory: directory, bucket: nil)
    let names: [String]
    do throws(DiskError) { names = try disk.listDirectory(directory) } catch { throw .disk(error) }
    let local = Set(names.compactMap(FileName.segmentIdentifier))
    let uploads = names.compactMap(FileName.uploadIdentifier).filter { !local.contains($0) }
      .compactMap(files.readUpload)
    let identifiers = (local + uploads.map(\.name.segment)).sorted()
    guard !identifiers.isEmpty || names.contains(FileName.manifest) else {
      throw .identityLost(directory: directory)
    }
    let lock: (any DiskLock)?
    do throws(DiskError) { lock = try disk.lock(files.path(FileName.lock)) } catch {
      throw .disk(error)
    }
    guard let lock else { throw .alreadyOpen(directory: directory) }
    do throws(SegmentStoreError) {
      var damages: [SegmentDamage] = []
      let manifest: Manifest? =
        if case .valid(let manifest) = try files.readManifest() { manifest } else { nil }
      let opened =
        try local.sorted().map { identifier throws(SegmentStoreError) in
          try Self.open(identifier, files)
        } + uploads.map { Recovery.Candidate($0, in: files) }
      guard let store = manifest?.store ?? opened.lazy.compactMap({ $0.header?.store }).first else {
        throw SegmentStoreError.identityLost(directory: directory)
      }
      if manifest == nil {
        damages.append(
          SegmentDamage(
            kind: .manifest, segmentIdentifier: 0, sizeBytes: UInt64(Manifest.sizeBytes)))
      }
      let first = manifest?.firstSegment ?? identifiers.first ?? 1
      let coverage = SegmentCoverage(
        opened.map { ($0.identifier, $0.header) }, store: store, last: identifiers.last ?? first)
      for range in coverage.missing(from: first, among: identifiers) {
        damages.append(
          SegmentDamage(
            kind: .missingSegments(through: range.upperBound), segmentIdentifier: range.lowerBound))
      }
      self.files = files
      self.lock = lock
      self.store = store
      self.damages = damages
      segmentsInBucket = uploads.count
      segments = opened.filter { segment in
        segment.file.isLocal && segment.identifier >= first
          && !coverage.contains(segment.identifier)
          && (segment.header == nil || segment.header?.store == store)
      }
    } catch {
      lock.release()
      throw error
    }
  }

  private static func open(
    _ identifier: UInt64, _ files: SegmentFiles
  ) throws(SegmentStoreError) -> Recovery.Candidate {
    let path = files.path(FileName.segment(identifier))
    do throws(DiskError) {
      let file = try files.disk.open(path, mode: .readOnly)
      let size = try file.sizeBytes()
      let decoded = SegmentHeader.decode(try file.read(at: 0, count: SegmentHeader.sizeBytes))
      let header: SegmentHeader? = if case .valid(let header) = decoded { header } else { nil }
      let segment = SegmentFile(identifier, in: files, handle: file)
      segment.closeHandle()
      return Recovery.Candidate(
        identifier: identifier, file: segment, sizeBytes: size,
        header: header?.segmentIdentifier == identifier ? header : nil)
    } catch { throw .disk(error) }
  }

  public var segmentIdentifiers: [UInt64] { segments.map(\.identifier) }

  /// Reads the segment file with this identifier from front to back, and returns its summary.
  /// Passes each stored value, deletion and damaged range to `body`, in order. Blocks.
  ///
  /// Damage at the very end of the last segment may be a write that a crash interrupted. The next
  /// start of the daemon removes it.
  public func read(
    segment identifier: UInt64, _ body: (Item) -> Void = { _ in }
  ) throws(SegmentStoreError) -> SegmentSummary {
    guard let segment = segments.first(where: { $0.identifier == identifier }) else {
      throw .invalidConfiguration("there is no segment \(identifier)")
    }
    var summary = SegmentSummary(
      identifier: segment.identifier,
      coversThrough: segment.header?.coversThrough ?? segment.identifier,
      generation: segment.header?.generation ?? 0, sizeBytes: segment.sizeBytes)
    if segment.header == nil {
      summary.damages.append(
        SegmentDamage(
          kind: .segmentHeader, segmentIdentifier: identifier,
          sizeBytes: UInt64(SegmentHeader.sizeBytes)))
    }
    var order = SequenceOrder(mayJump: summary.generation > 0, next: segment.header?.firstSequence)
    let window = SegmentWindow(file: segment.file, sizeBytes: segment.sizeBytes)
    var scanner = SegmentScanner(
      window: window, binding: RecordBinding(store: store, segmentIdentifier: segment.identifier),
      path: files.path(FileName.segment(segment.identifier)))
    var hints = HintBuilder()
    while let item = try scanner.next() {
      let seen = Self.item(item, segment.identifier, window.readError)
      if let problem = order.check(item, in: segment.identifier) {
        summary.damages.append(problem)
        body(.damage(problem))
      }
      switch seen {
      case .value: summary.values += 1
      case .tombstone: summary.tombstones += 1
      case .damage(let damage): summary.damages.append(damage)
      case .commit, .void: break
      }
      if case .record(let header, let key, _, let offset) = item, header.isData {
        hints.add(
          header.kind, key, sequence: header.sequence, offsetBytes: offset,
          payloadSizeBytes: header.payloadSizeBytes)
      }
      body(seen)
    }
    guard segment.identifier != segments.last?.identifier else {
      summary.hints = .notDue
      return summary
    }
    let due = due(segment, hints, order.next, isGood: summary.damages.isEmpty)
    summary.hints = state(of: segment, due)
    return summary
  }

  /// Returns the correct hint file of a segment without damage.
  private func due(
    _ segment: Recovery.Candidate, _ hints: HintBuilder, _ nextSequence: UInt64?, isGood: Bool
  ) -> HintFile? {
    guard isGood, hints.isUsable, let header = segment.header, let nextSequence else { return nil }
    return HintFile(
      segmentIdentifier: segment.identifier, store: store, segmentSizeBytes: segment.sizeBytes,
      segmentGeneration: header.generation, nextSequence: nextSequence, entries: hints.bytes)
  }

  private func state(of segment: Recovery.Candidate, _ due: HintFile?) -> SegmentSummary.Hints {
    switch files.readHint(segment.identifier, segmentSizeBytes: segment.sizeBytes) {
    case nil: .missing
    case .damaged, .unsupportedVersion: .damaged
    case .valid(let hint): hint == due ? .good : .stale
    }
  }

  private static func item(
    _ item: ScannedItem, _ segment: UInt64, _ readError: DiskError?
  ) -> Item {
    guard case .record(let header, let key, _, let offset) = item else {
      return .damage(item.damage(in: segment, readError))
    }
    let location = RecordLocation(of: header, in: segment, at: offset)
    switch header.kind {
    case .value: return .value(key: key, location)
    case .tombstone: return .tombstone(key: key, location)
    case .commit: return .commit(offsetBytes: offset, nextSequence: header.sequence)
    case .void: return .void(offsetBytes: offset, sizeBytes: header.recordSizeBytes)
    }
  }
}

/// Finds missing and repeated sequence numbers among valid records.
private struct SequenceOrder {
  let mayJump: Bool
  var next: UInt64?
  var jumpIsExplained = false

  mutating func check(_ item: ScannedItem, in segment: UInt64) -> SegmentDamage? {
    guard case .record(let header, let key, _, let offset) = item else {
      jumpIsExplained = true
      return nil
    }
    if header.kind == .void {
      jumpIsExplained = true
      return nil
    }
    let expected = next ?? header.sequence
    defer {
      next = max(expected, header.isData ? header.sequence + 1 : header.sequence)
      jumpIsExplained = false
    }
    if header.sequence < expected {
      return SegmentDamage(
        kind: .sequenceRepeated, segmentIdentifier: segment, offsetBytes: offset,
        sizeBytes: header.recordSizeBytes, key: header.isData ? key : nil)
    }
    guard header.sequence > expected, !mayJump, !jumpIsExplained else { return nil }
    return SegmentDamage(
      kind: .sequenceGap, segmentIdentifier: segment, offsetBytes: offset,
      sizeBytes: header.recordSizeBytes, missingSequences: expected...(header.sequence - 1))
  }
}
