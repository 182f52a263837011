import Base
import Glibc

/// Reads records from segments on a reader thread. Returns only bytes whose checksums it has
/// verified.
enum RecordReader {
  /// Returns the payload of the value record at a location from the index.
  static func read(
    key: [UInt8], at location: RecordLocation, in segment: Segment
  ) throws(SegmentStoreError) -> [UInt8] {
    let reading = try RecordReading(key: key, at: location, in: segment)
    let payload = try reading.payload(0..<reading.payloadSizeBytes)
    guard Checksum.crc32c(payload) == reading.payloadChecksum else {
      throw reading.damage(.payload)
    }
    return payload
  }

  /// Returns the header at a location from the index, and verifies that it belongs to that record.
  static func header(
    key: [UInt8], at location: RecordLocation, in segment: Segment
  ) throws(SegmentStoreError) -> RecordHeader {
    let headerSize = RecordHeader.sizeBytes + key.count
    let headerBytes: [UInt8]
    do throws(DiskError) {
      headerBytes = try segment.file.read(at: location.offsetBytes, count: headerSize)
    } catch { throw failure(error, key, location) }
    let decoded = headerBytes.withUnsafeBytes {
      RecordHeader.decode($0, binding: segment.binding, offset: location.offsetBytes)
    }
    guard case .valid(let header) = decoded else { throw damage(.unparseable, key, location) }
    guard header.kind == .value, header.sequence == location.sequence,
      header.payloadSizeBytes == location.payloadSizeBytes,
      headerBytes[RecordHeader.sizeBytes...].elementsEqual(key)
    else { throw damage(.unexpectedRecord, key, location) }
    return header
  }

  static func damage(
    _ kind: SegmentDamage.Kind, _ key: [UInt8], _ location: RecordLocation
  ) -> SegmentStoreError {
    .damaged(
      SegmentDamage(
        kind: kind, segmentIdentifier: location.segmentIdentifier,
        offsetBytes: location.offsetBytes,
        sizeBytes: UInt64(RecordHeader.sizeBytes + key.count + location.payloadSizeBytes),
        key: key, missingSequences: location.sequence...location.sequence))
  }

  static func failure(
    _ error: DiskError, _ key: [UInt8], _ location: RecordLocation
  ) -> SegmentStoreError {
    error.code == EIO ? damage(.unreadable(error), key, location) : .disk(error)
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
