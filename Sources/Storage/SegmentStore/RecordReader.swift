import Base
import Glibc

/// Reads a value record at a location from the index, on a reader thread.
struct RecordReader: Sendable {
  let key: [UInt8]
  let location: RecordLocation
  let segment: Segment
  /// The range of the payload to read. Nil reads the whole payload and verifies its checksum.
  var range: Range<Int>?

  private var headerBytes: Int { RecordHeader.sizeBytes + key.count }

  /// Reads the payload or its range. If only the bucket has the segment, this takes one request.
  func read() throws(SegmentStoreError) -> [UInt8] {
    let isLocal = segment.file.isLocal
    if let range {
      if isLocal { _ = try header(in: bytes(at: 0, count: headerBytes)) }
      let part = try bytes(at: headerBytes + range.lowerBound, count: range.count)
      guard part.count == range.count else { throw damage(.truncated) }
      return part
    }
    let size = location.payloadSizeBytes
    let first = try bytes(at: 0, count: headerBytes + (isLocal ? 0 : size))
    let checksum = try header(in: first).payloadChecksum
    let payload = isLocal ? try bytes(at: headerBytes, count: size) : Array(first[headerBytes...])
    guard payload.count == size else { throw damage(.truncated) }
    guard Checksum.crc32c(payload) == checksum else { throw damage(.payload) }
    return payload
  }

  /// Verifies that the header belongs to the record.
  private func header(in bytes: [UInt8]) throws(SegmentStoreError) -> RecordHeader {
    let decoded = bytes.withUnsafeBytes {
      RecordHeader.decode($0, binding: segment.binding, offset: location.offsetBytes)
    }
    guard case .valid(let header) = decoded else { throw damage(.unparseable) }
    guard header.kind == .value, header.sequence == location.sequence,
      header.payloadSizeBytes == location.payloadSizeBytes,
      bytes[RecordHeader.sizeBytes...].prefix(header.keySizeBytes).elementsEqual(key)
    else { throw damage(.unexpectedRecord) }
    return header
  }

  private func bytes(at start: Int, count: Int) throws(SegmentStoreError) -> [UInt8] {
    do {
      return try segment.file.read(at: location.offsetBytes + UInt64(start), count: count)
    } catch {
      throw error.code == EIO ? damage(.unreadable(error)) : SegmentStoreError(error)
    }
  }

  private func damage(_ kind: SegmentDamage.Kind) -> SegmentStoreError {
    .damaged(
      SegmentDamage(
        kind: kind, segmentIdentifier: location.segmentIdentifier,
        offsetBytes: location.offsetBytes,
        sizeBytes: UInt64(headerBytes + location.payloadSizeBytes), key: key,
        missingSequences: location.sequence...location.sequence))
  }

  /// Passes the values and tombstones with sequence numbers from `first` on to `body`, in order,
  /// until `body` returns false.
  static func forEach(
    in segments: [Segment], from first: UInt64, files: SegmentFiles,
    _ body: (SegmentRecord) -> Bool
  ) throws(SegmentStoreError) {
    var next = first
    // Damage without a readable header. It matters only if a record after it has a number greater
    // than `first`.
    var undecided: SegmentDamage?
    for segment in segments where segment.nextSequence > first {
      let window = SegmentWindow(file: segment.file, sizeBytes: segment.sizeBytes)
      var scanner = SegmentScanner(
        window: window, binding: segment.binding,
        path: files.path(FileName.segment(segment.identifier)))
      while let item = try scanner.next(collectingPayload: true) {
        switch item {
        case .record(let header, let key, let payload, let offset):
          if let undecided, header.sequence > first, header.kind != .void {
            throw .damaged(undecided)
          }
          if header.kind != .void { undecided = nil }
          guard header.isData, header.sequence >= next else { continue }
          next = header.sequence + 1
          let location = RecordLocation(of: header, in: segment.identifier, at: offset)
          guard body(SegmentRecord(key: key, payload: payload, location: location)) else { return }
        case .badPayload(let header, _, _, _):
          guard header.isData, header.sequence >= first else { continue }
          throw .damaged(item.damage(in: segment.identifier, nil))
        case .unparseable:
          undecided = item.damage(in: segment.identifier, nil)
        }
      }
    }
    if let undecided { throw .damaged(undecided) }
  }
}
