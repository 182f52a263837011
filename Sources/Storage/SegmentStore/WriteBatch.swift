import Base

/// The records of one batch: their sequence numbers, offsets and outcomes.
struct Batch {
  enum Outcome {
    /// A record was written. `recordSizeBytes` is nil for a tombstone.
    case written(key: [UInt8], RecordLocation, recordSizeBytes: UInt64?)
    case nothingToDelete
  }

  private let synchronizedEnd: UInt64
  let firstSequence: UInt64
  private(set) var end: UInt64
  private(set) var nextSequence: UInt64
  var outcomes: [Outcome] = []
  /// Whether the keys that this batch has written so far exist.
  private(set) var existence: [[UInt8]: Bool] = [:]

  /// Creates an empty batch that begins at `offset`.
  ///
  /// - Parameter synchronizedEnd: everything before it is on stable storage. Only a commit record
  ///   may lie between it and `offset`.
  init(offset: UInt64, synchronizedEnd: UInt64, firstSequence: UInt64) {
    self.synchronizedEnd = synchronizedEnd
    self.firstSequence = firstSequence
    end = offset
    nextSequence = firstSequence
  }

  mutating func add(
    _ kind: RecordKind, _ key: [UInt8], _ payloadSizeBytes: Int, _ payloadChecksum: UInt32,
    in active: ActiveSegment
  ) -> RecordHeader {
    let header = RecordHeader(
      kind: kind, keySizeBytes: key.count, sequence: nextSequence,
      payloadSizeBytes: payloadSizeBytes, payloadChecksum: payloadChecksum,
      batchStart: UInt32(synchronizedEnd))
    let location = RecordLocation(of: header, in: active.identifier, at: end)
    let size = kind == .value ? header.recordSizeBytes : nil
    outcomes.append(.written(key: key, location, recordSizeBytes: size))
    existence[key] = kind == .value
    end += header.recordSizeBytes
    nextSequence += 1
    return header
  }
}

/// Collects small records, so that one system call writes many of them. Writes large payloads
/// without a copy.
final class StagingBuffer {
  private static let capacityBytes = 1 << 20
  private static let uncopiedPayloadBytes = 256 << 10

  private let buffer = UnsafeMutableRawBufferPointer.allocate(
    byteCount: capacityBytes, alignment: 4096)
  private var filled = 0
  /// The offset in the file of the buffer's first byte.
  private var offset: UInt64 = 0

  /// The offset in the file of the next record.
  var end: UInt64 { offset + UInt64(filled) }

  deinit { buffer.deallocate() }

  func begin(at offset: UInt64) {
    self.offset = offset
    filled = 0
  }

  func append(
    _ header: RecordHeader, _ key: [UInt8], _ payload: [UInt8], _ active: ActiveSegment
  ) throws(DiskError) {
    let isCopied = payload.count < Self.uncopiedPayloadBytes
    let headerSize = RecordHeader.sizeBytes + key.count
    if filled + headerSize + (isCopied ? payload.count : 0) > Self.capacityBytes {
      try flush(to: active.file)
    }
    header.encode(
      key: key, to: buffer.baseAddress! + filled, binding: active.binding,
      offset: offset + UInt64(filled))
    filled += headerSize
    if isCopied {
      (buffer.baseAddress! + filled).copyMemory(from: payload, byteCount: payload.count)
      filled += payload.count
    } else {
      try flush(to: active.file)
      try active.file.write(payload, at: offset)
      offset += UInt64(payload.count)
    }
  }

  func flush(to file: any DiskFile) throws(DiskError) {
    guard filled > 0 else { return }
    try file.write(UnsafeRawBufferPointer(rebasing: buffer[..<filled]), at: offset)
    offset += UInt64(filled)
    filled = 0
  }
}
