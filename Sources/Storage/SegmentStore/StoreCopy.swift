import Base
import Glibc

/// Reads a segment store from its folder or its bucket. It takes no lock and writes nothing, so the
/// store may be in use, or on a read-only medium. All calls block.
public final class StoreCopy: Sendable {
  /// The name of the subfolder in which a slave keeps its second segment store, the one for the
  /// journal.
  public static let journalFolder = "journal"

  /// The folder or bucket from which a segment store is read.
  public enum Origin: Sendable {
    case folder(String)
    case bucket(any Bucket)

    public var name: String {
      switch self {
      case .folder(let path): path
      case .bucket(let bucket): bucket.name
      }
    }
  }

  /// The name, number and size of one segment file, at the time when the ``StoreCopy`` listed the
  /// store's files.
  public struct File: Sendable {
    public let name: String
    public let identifier: UInt64
    public let sizeBytes: UInt64
    fileprivate let header: SegmentHeader?
    fileprivate let hints: String
  }

  /// A record in a segment file: a value, or a tombstone that deletes its key.
  public struct Record: Sendable {
    public let key: [UInt8]
    public let sequence: UInt64
    /// The byte range of the record's payload in the segment file; nil for a tombstone.
    public let payload: Range<UInt64>?
  }

  /// A damaged range of bytes in a file of a store.
  public struct Damage: Sendable {
    public let file: String
    public let bytes: Range<UInt64>
  }

  public let origin: Origin
  /// The store's segment files, in the order of their identifiers.
  public let files: [File]
  /// The number of segment files that exist only in the store's bucket, and so cannot be read from
  /// its folder. It is 0 if this value reads the bucket itself.
  public let evictedSegments: Int
  /// Whether the store has lost segment files: an identifier below the highest one belongs to no
  /// file, and no compaction explains its absence.
  public let hasGaps: Bool
  /// The number of objects in the bucket that somebody has deleted or overwritten. This value reads
  /// the slave's own versions of them.
  public let hiddenObjects: Int
  private let store: StoreIdentifier
  private let access: StoreAccess

  /// Why a file could not be read although its bytes may be intact; nil if that has not happened.
  public var readFailure: DiskError? { access.failures.first }

  /// Whether a read of this file has failed for a reason that says nothing about its bytes.
  public func isUnreadable(_ file: File) -> Bool { access.failures.contains(file.name) }

  /// The 16 random bytes that identify the store. All copies of one store have the same identity.
  public var identity: [UInt8] { store.bytes }

  /// Opens a store for reading, and lists its segment files. Returns nil if there is no store, and
  /// throws if none of its files can be read.
  ///
  /// - Parameter readBytes: a counter to which this ``StoreCopy`` adds the number of bytes it
  ///   reads.
  public init?(_ origin: Origin, counting readBytes: Locked<UInt64>) throws {
    var found: [File]
    var evicted: [SegmentHeader] = []
    var stated: StoreIdentifier?
    var hidden = 0
    let access: StoreAccess
    switch origin {
    case .bucket(let bucket):
      let objects = OwnObjects(bucket, namesVersions: false)
      access = StoreAccess(place: .bucket(objects), readBytes: readBytes)
      let listing = try objects.list()
      found = Self.files(in: listing, objects, access)
      hidden = try objects.hiddenKeys(
        of: found.compactMap { ObjectName(key: $0.name) }, in: listing
      )
      .count
    case .folder(let path):
      access = StoreAccess(place: .folder(path), readBytes: readBytes)
      guard try Self.isFolder(path) else { return nil }
      let folder = SegmentFiles(disk: Runtime.disk, directory: path, bucket: nil)
      let names = try Runtime.disk.listDirectory(path)
      let local = Set(names.compactMap(FileName.segmentIdentifier))
      found = try local.map { try Self.file($0, in: folder) }
      evicted = names.compactMap(FileName.uploadIdentifier).filter { !local.contains($0) }
        .compactMap { folder.readUpload($0)?.header }
      if case .valid(let manifest) = try? folder.readManifest() { stated = manifest.store }
    }
    found.sort { $0.identifier < $1.identifier }
    guard let store = stated ?? found.compactMap(\.header).last?.store else {
      if let failure = access.failures.first { throw failure }
      return nil
    }
    let all = found.map { ($0.identifier, $0.header) } + evicted.map { ($0.segmentIdentifier, $0) }
    let identifiers = all.map(\.0).sorted()
    let coverage = SegmentCoverage(all, store: store, last: identifiers.last ?? 1)
    self.origin = origin
    self.store = store
    self.access = access
    hiddenObjects = hidden
    files = found.filter { !coverage.contains($0.identifier) }
    evictedSegments = evicted.count
    // A header that cannot be read may cover the gaps.
    hasGaps = access.failures.first == nil && !coverage.missing(from: 1, among: identifiers).isEmpty
  }

  /// Returns whether the path is a folder, and throws if this user may not find that out.
  private static func isFolder(_ path: String) throws -> Bool {
    do throws(DiskError) {
      return try Runtime.disk.status(of: path, followingLinks: true)?.kind == .directory
    } catch {
      if error.code == EACCES { throw error }
      return false
    }
  }

  private static func file(_ identifier: UInt64, in folder: SegmentFiles) throws -> File {
    let name = FileName.segment(identifier)
    let file = try folder.disk.open(folder.path(name), mode: .readOnly)
    return File(
      name: name, identifier: identifier, sizeBytes: try file.sizeBytes(), header: header(of: file),
      hints: FileName.hint(identifier))
  }

  /// Takes the latest upload of each segment. A segment without its mark is complete too.
  ///
  /// Anybody with the slave's credentials can add objects. An object counts only if its header or
  /// its mark describes this segment of the store that has the oldest upload.
  private static func files(
    in listing: BucketListing, _ objects: OwnObjects, _ access: StoreAccess
  ) -> [File] {
    let uploads = listing.segments.filter { $0.version.sizeBytes <= UInt32.max }.sorted {
      ($0.version.storedAt ?? .earliest, $0.name.revision)
        < ($1.version.storedAt ?? .earliest, $1.name.revision)
    }
    let headers = inParallel(uploads.map(\.version.key)) { header(of: access.file($0)) }.map {
      try? $0.get()
    }
    let store = headers.lazy.compactMap { $0?.store }.first
    var latest: [UInt64: (file: File, rank: (Int, UInt64))] = [:]
    for ((name, version), header) in zip(uploads, headers) {
      let stated =
        header ?? (try? access.mark(of: name, in: objects)).flatMap(UploadRecord.decode)?.header
      let isOwn = stated?.store == store && stated?.segmentIdentifier == name.segment
      if header != nil, !isOwn { continue }
      // An older upload must not stand in for one that cannot be read.
      let rank = (isOwn || access.failures.contains(version.key) ? 1 : 0, name.revision)
      guard rank >= latest[name.segment]?.rank ?? (0, 0) else { continue }
      let file = File(
        name: name.segmentKey, identifier: name.segment, sizeBytes: version.sizeBytes,
        header: header, hints: name.markKey)
      latest[name.segment] = (file, rank)
    }
    return latest.values.map(\.file)
  }

  private static func header(of file: any ReadableFile) -> SegmentHeader? {
    let bytes = (try? file.read(at: 0, count: SegmentHeader.sizeBytes)) ?? []
    return if case .valid(let header) = SegmentHeader.decode(bytes) { header } else { nil }
  }

  /// Whether a running slave has compacted or removed the segment file since this ``StoreCopy``
  /// listed it.
  public func hasReplaced(_ file: File) -> Bool {
    if isUnreadable(file) { return false }
    if let header = Self.header(of: access.file(file.name)) { return header != file.header }
    switch origin {
    case .folder(let path): return !Runtime.disk.exists("\(path)/\(file.name)")
    case .bucket(let bucket):
      return (try? bucket.versions(startingWith: file.name))?.contains(where: \.isReadable) == false
    }
  }

  /// Reads a range of a segment file without checking checksums, so the caller must verify the
  /// bytes. Returns fewer at the end of the file.
  public func read(_ range: Range<UInt64>, of file: File) throws -> [UInt8] {
    try access.file(file.name).read(at: range.lowerBound, count: range.count)
  }

  /// Runs `work` for each of these files while the result is iterated, which blocks. In a bucket it
  /// runs for several files at once, because each request waits for a round trip.
  public func results<Value: Sendable>(
    for files: [File], _ work: @escaping @Sendable (File) throws -> Value
  ) -> AnySequence<(file: File, result: Result<Value, any Error>)> {
    guard case .bucket = origin else {
      return AnySequence(files.lazy.map { file in (file, Result { try work(file) }) })
    }
    let parts = stride(from: 0, to: files.count, by: parallelRequests).lazy.map { start in
      let part = Array(files[start...].prefix(parallelRequests))
      return zip(part, inParallel(part, work)).map { (file: $0, result: $1) }
    }
    return AnySequence(parts.joined())
  }

  /// Lists the writes and deletions in a segment file, also those with a damaged payload. If it
  /// can, it reads only their headers, or only the hint file, which has this list.
  public func records(of file: File) throws -> [Record] {
    var records: [Record] = []
    func add(_ kind: RecordKind, _ key: [UInt8], _ sequence: UInt64, at offset: UInt64, count: Int)
    {
      let start = offset + UInt64(RecordHeader.sizeBytes + key.count)
      records.append(
        Record(
          key: key, sequence: sequence,
          payload: kind == .value ? start..<start + UInt64(count) : nil))
    }
    if let hint = try? hints(of: file)?.hint, hint.store == store,
      hint.segmentSizeBytes == file.sizeBytes,
      hint.segmentGeneration == file.header?.generation
    {
      hint.visit {
        add($0.kind, $0.key, $0.sequence, at: $0.offsetBytes, count: $0.payloadSizeBytes)
      }
      return records
    }
    var offset = UInt64(SegmentHeader.sizeBytes)
    let opened = access.file(file.name)
    while case .folder = origin, let (header, key) = recordHeader(at: offset, of: file, opened) {
      if header.isData {
        add(header.kind, key, header.sequence, at: offset, count: header.payloadSizeBytes)
      }
      offset += header.recordSizeBytes
    }
    // In a bucket, each header would cost a request. After damage, the next one must be searched.
    var scanner = scanner(of: file, from: offset)
    while let item = try scanner.next() {
      switch item {
      case .record(let header, let key, _, let offset),
        .badPayload(let header, let key, let offset, false):
        if header.isData {
          add(header.kind, key, header.sequence, at: offset, count: header.payloadSizeBytes)
        }
      default: break
      }
    }
    return records
  }

  /// Reads all bytes of a segment file and of its hint file, and returns the ranges whose checksums
  /// are wrong.
  public func damage(in file: File) throws -> [Damage] {
    var found: [Damage] = []
    if file.header == nil {
      if isUnreadable(file), let readFailure { throw readFailure }
      found.append(Damage(file: file.name, bytes: 0..<UInt64(SegmentHeader.sizeBytes)))
    }
    if let hints = try hints(of: file), hints.isDamaged {
      found.append(Damage(file: file.hints, bytes: 0..<UInt64(hints.sizeBytes)))
    }
    // The last write may be running, or a crash has cut it.
    let mayBeTorn =
      if case .folder = origin { file.identifier == files.last?.identifier } else { false }
    var scanner = scanner(of: file)
    while let item = try scanner.next() {
      switch item {
      case .record: continue
      case .badPayload(_, _, _, true) where mayBeTorn: continue
      case .unparseable(_, let size) where mayBeTorn && size < RecordHeader.sizeBytes: continue
      default: found.append(Damage(file: file.name, bytes: item.offset..<scanner.offset))
      }
    }
    return found
  }

  /// Returns the header and the key of the record at an offset, or nil unless a whole record begins
  /// there.
  private func recordHeader(at offset: UInt64, of file: File, _ opened: any ReadableFile)
    -> (RecordHeader, key: [UInt8])?
  {
    let longest = RecordHeader.sizeBytes + RecordHeader.keyLimitBytes
    guard offset < file.sizeBytes, let bytes = try? opened.read(at: offset, count: longest) else {
      return nil
    }
    let binding = RecordBinding(store: store, segmentIdentifier: file.identifier)
    let decoded = bytes.withUnsafeBytes {
      RecordHeader.decode($0, binding: binding, offset: offset)
    }
    guard case .valid(let header) = decoded, header.recordSizeBytes <= file.sizeBytes - offset
    else { return nil }
    return (header, Array(bytes[RecordHeader.sizeBytes...].prefix(header.keySizeBytes)))
  }

  private func scanner(of file: File, from offset: UInt64 = UInt64(SegmentHeader.sizeBytes))
    -> SegmentScanner
  {
    let window = SegmentWindow(
      file: access.file(file.name), sizeBytes: file.sizeBytes,
      capacityBytes: 4 << 20)
    return SegmentScanner(
      window: window, binding: RecordBinding(store: store, segmentIdentifier: file.identifier),
      path: "\(origin.name)/\(file.name)", offset: offset)
  }

  /// Reads the hint file of a segment. Returns nil if there is no such file.
  private func hints(of file: File) throws -> (hint: HintFile?, isDamaged: Bool, sizeBytes: Int)? {
    let limit = HintBuilder.limitBytes + 1024
    let bytes: [UInt8]
    var start = 0
    switch access.place {
    case .folder(let path):
      guard Runtime.disk.exists("\(path)/\(file.hints)") else { return nil }
      bytes = try Runtime.disk.read("\(path)/\(file.hints)", maximumBytes: limit)
    case .bucket(let objects):
      guard let name = ObjectName(key: file.hints),
        let mark = try access.mark(of: name, in: objects)
      else { return nil }
      guard UploadRecord.decode(mark) != nil else { return (nil, true, mark.count) }
      bytes = mark
      start = UploadRecord.sizeBytes
    }
    access.readBytes.withLock { $0 += UInt64(bytes.count) }
    guard case .valid(let hint) = HintFile.decode(Array(bytes[start...])) else {
      return (nil, bytes.count > start, bytes.count)
    }
    return (hint, false, bytes.count)
  }
}
