import Base

extension SegmentStore {
  /// How much a reader should hold in memory at once.
  public static let pieceSizeBytes = 512 << 10

  /// Returns the verified payloads of the first keys, with one change of threads. Stops at the
  /// first key that is missing or damaged, or that does not fit one piece with those before it.
  public func readFirst(of keys: some Sequence<[UInt8]>) async -> [[UInt8]] {
    var (found, bytes) = ([(key: [UInt8], location: RecordLocation, segment: Segment)](), 0)
    shared.withLock { state in
      for key in keys {
        guard let entry = state.index[key], state.damages[entry.location.sequence] == nil else {
          return
        }
        bytes += RecordHeader.sizeBytes + entry.location.payloadSizeBytes
        if bytes > Self.pieceSizeBytes { return }
        found.append((key, entry.location, state.segment(of: entry)))
      }
    }
    if found.isEmpty { return [] }
    let payloads = try? await counting { [found] in
      var payloads: [[UInt8]] = []
      for (key, location, segment) in found {
        guard let payload = try? RecordReader.read(key: key, at: location, in: segment) else {
          break
        }
        payloads.append(payload)
      }
      return payloads
    }
    return payloads ?? []
  }

  /// Returns a part of a payload, or nil if the key or that part does not exist. A record has one
  /// checksum for its whole payload, so the caller must verify these bytes.
  public func readUnverified(key: [UInt8], range: Range<Int>) async throws(SegmentStoreError)
    -> [UInt8]?
  {
    guard let found = try find(key), range.upperBound <= found.0.payloadSizeBytes else {
      return nil
    }
    return try await counting { () throws(SegmentStoreError) in
      try RecordReading(key: key, at: found.0, in: found.1).payload(range)
    }
  }

  /// Nil if the key does not exist.
  public func payloadSizeBytes(ofKey key: [UInt8]) -> Int? {
    shared.withLock { $0.index[key]?.location.payloadSizeBytes }
  }
}

/// A value record whose header was read and compared with the index.
struct RecordReading: Sendable {
  private let key: [UInt8]
  private let location: RecordLocation
  private let file: any DiskFile
  let payloadChecksum: UInt32

  var payloadSizeBytes: Int { location.payloadSizeBytes }

  init(
    key: [UInt8], at location: RecordLocation, in segment: Segment
  ) throws(SegmentStoreError) {
    let header = try RecordReader.header(key: key, at: location, in: segment)
    self.key = key
    self.location = location
    file = segment.file
    payloadChecksum = header.payloadChecksum
  }

  /// Reads a part of the payload, not verified yet. Throws if the disk reports an error or the file
  /// ends.
  func payload(_ range: Range<Int>) throws(SegmentStoreError) -> [UInt8] {
    let start =
      location.offsetBytes + UInt64(RecordHeader.sizeBytes + key.count + range.lowerBound)
    let bytes: [UInt8]
    do throws(DiskError) {
      bytes = try file.read(at: start, count: range.count)
    } catch { throw RecordReader.failure(error, key, location) }
    guard bytes.count == range.count else { throw damage(.truncated) }
    return bytes
  }

  func damage(_ kind: SegmentDamage.Kind) -> SegmentStoreError {
    RecordReader.damage(kind, key, location)
  }
}
