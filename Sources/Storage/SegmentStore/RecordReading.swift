import Base

extension SegmentStore {
  /// How much a reader should hold in memory at once.
  public static let pieceSizeBytes = 512 << 10
  /// The same for a bucket, where each piece costs a request.
  private static let remotePieceSizeBytes = 4 << 20

  /// A record, or a range of its payload. A record has one checksum for its whole payload, so the
  /// caller must verify a range.
  public typealias Wanted = (key: [UInt8], range: Range<Int>?)

  /// Returns the first payloads, with one change of threads or with parallel requests. Stops at
  /// the first one that is missing or damaged, or that does not fit one piece with those before it.
  public func readFirst(of wanted: some Sequence<Wanted>) async -> [[UInt8]] {
    var (found, bytes) = ([RecordReader](), 0)
    for (key, range) in wanted {
      guard let reader = reader(for: key, range) else { break }
      bytes += RecordHeader.sizeBytes + (range?.count ?? reader.location.payloadSizeBytes)
      if bytes > Self.pieceSizeBytes(of: reader.segment) { break }
      found.append(reader)
    }
    if found.isEmpty { return [] }
    guard found.allSatisfy(\.segment.file.isLocal) else { return await readInParallel(found) }
    let payloads = try? await readers.run { [found] in
      var payloads: [[UInt8]] = []
      for reader in found {
        guard let payload = try? reader.read() else { break }
        payloads.append(payload)
      }
      return payloads
    }
    return payloads ?? []
  }

  private func readInParallel(_ found: [RecordReader]) async -> [[UInt8]] {
    let tasks = found.map { reader in
      Task {
        try await jobs(for: reader.segment).run { () throws(SegmentStoreError) in
          try reader.read()
        }
      }
    }
    var payloads: [[UInt8]?] = []
    for task in tasks { payloads.append(try? await task.value) }
    return payloads.prefix { $0 != nil }.compactMap { $0 }
  }

  /// Returns the first piece of a range of a payload, or nil if the key or the range does not
  /// exist. The caller must verify these bytes.
  public func readUnverified(key: [UInt8], range: Range<Int>) async throws(SegmentStoreError)
    -> [UInt8]?
  {
    guard let (location, segment) = try find(key), range.upperBound <= location.payloadSizeBytes
    else { return nil }
    let piece = range.prefix(Self.pieceSizeBytes(of: segment))
    return try await read(
      RecordReader(key: key, location: location, segment: segment, range: piece))
  }

  /// Nil if the key does not exist.
  public func payloadSizeBytes(ofKey key: [UInt8]) -> Int? {
    shared.withLock { $0.index[key]?.location.payloadSizeBytes }
  }

  /// Counts the damage that it finds.
  func read(_ reader: RecordReader) async throws(SegmentStoreError) -> [UInt8] {
    do throws(SegmentStoreError) {
      return try await jobs(for: reader.segment).run { () throws(SegmentStoreError) in
        try reader.read()
      }
    } catch {
      if case .damaged = error { shared.withLock { $0.damagedReads += 1 } }
      throw error
    }
  }

  private func reader(for key: [UInt8], _ range: Range<Int>?) -> RecordReader? {
    shared.withLock { state in
      guard let entry = state.index[key], state.damages[entry.location.sequence] == nil,
        range?.upperBound ?? 0 <= entry.location.payloadSizeBytes
      else { return nil }
      return RecordReader(
        key: key, location: entry.location, segment: state.segment(of: entry), range: range)
    }
  }

  private func jobs(for segment: Segment) -> StoreJobs {
    segment.file.isLocal ? readers : remoteReaders
  }

  private static func pieceSizeBytes(of segment: Segment) -> Int {
    segment.file.isLocal ? pieceSizeBytes : remotePieceSizeBytes
  }
}
