import Base

/// The payload of a record in pieces, with one piece in memory at a time.
///
/// A record has one checksum for its whole payload. So a payload of several pieces is first read
/// completely and verified, and the checksum of each piece is kept. When a piece is read again, it
/// is compared with that checksum before it is returned. A payload of one piece is read once.
///
/// The segment file stays open while the stream exists, even if the record is deleted or its
/// segment compacted or removed. Use it from one task at a time.
public final class RecordStream: @unchecked Sendable {
  /// The size of all pieces but the last. For a payload of 1 GiB, the checksums take 8 KiB.
  public static let pieceSizeBytes = 512 << 10

  public let payloadSizeBytes: Int
  /// The number of bytes returned so far.
  public private(set) var position = 0

  private let reading: RecordReading
  private let checksums: [UInt32]
  private var only: [UInt8]?
  private let run: @Sendable (@escaping Job) async throws(SegmentStoreError) -> [UInt8]

  typealias Job = @Sendable () throws(SegmentStoreError) -> [UInt8]

  /// - Parameter run: does a job on a reader thread and counts damage.
  init(
    _ verified: RecordReader.VerifiedRecord,
    run: @escaping @Sendable (@escaping Job) async throws(SegmentStoreError) -> [UInt8]
  ) {
    reading = verified.reading
    payloadSizeBytes = verified.reading.payloadSizeBytes
    checksums = verified.checksums
    only = verified.only
    self.run = run
  }

  /// Returns the next piece, or nil at the end. Throws `.damaged` if the bytes have changed since
  /// they were verified.
  public func next() async throws(SegmentStoreError) -> [UInt8]? {
    guard position < payloadSizeBytes else { return nil }
    if let piece = only {
      only = nil
      position = payloadSizeBytes
      return piece
    }
    let (reading, start) = (reading, position)
    let end = min(start + Self.pieceSizeBytes, payloadSizeBytes)
    let expected = checksums[start / Self.pieceSizeBytes]
    let piece = try await run { () throws(SegmentStoreError) in
      let piece = try reading.payload(start..<end)
      guard Checksum.crc32c(piece) == expected else { throw reading.damage(.payload) }
      return piece
    }
    position = end
    return piece
  }
}

extension SegmentStore {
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
        if bytes > RecordStream.pieceSizeBytes { return }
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

  /// Returns the verified payload of a key in pieces, or nil if the key does not exist.
  public func stream(key: [UInt8]) async throws(SegmentStoreError) -> RecordStream? {
    guard let found = try find(key) else { return nil }
    let verified = try await counting { () throws(SegmentStoreError) in
      try RecordReader.verify(try RecordReading(key: key, at: found.0, in: found.1))
    }
    return RecordStream(verified) { job throws(SegmentStoreError) in
      try await self.counting(job)
    }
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

extension RecordReader {
  struct VerifiedRecord: Sendable {
    let reading: RecordReading
    /// The checksum of each piece of the payload.
    let checksums: [UInt32]
    /// The payload, if it has only one piece.
    let only: [UInt8]?
  }

  /// Reads the payload once, one piece in memory at a time, and verifies it.
  static func verify(_ reading: RecordReading) throws(SegmentStoreError) -> VerifiedRecord {
    var checksums: [UInt32] = []
    var only: [UInt8]?
    var checksum: UInt32 = 0
    for start in stride(
      from: 0, to: reading.payloadSizeBytes, by: RecordStream.pieceSizeBytes)
    {
      let end = min(start + RecordStream.pieceSizeBytes, reading.payloadSizeBytes)
      let piece = try reading.payload(start..<end)
      checksum = Checksum.crc32c(piece, continuing: checksum)
      checksums.append(Checksum.crc32c(piece))
      if piece.count == reading.payloadSizeBytes { only = piece }
    }
    guard checksum == reading.payloadChecksum else { throw reading.damage(.payload) }
    return VerifiedRecord(reading: reading, checksums: checksums, only: only)
  }
}
