/// The payload of a complete frame.
enum FramePayload {
  /// The payload is in a buffer that is reused after the call.
  case borrowed(UnsafeRawBufferPointer)
  /// The payload was assembled from several reads.
  case owned([UInt8])
  /// The payload is raw bytes that were written into the memory of their call.
  case collected(BulkCollector)

  /// Calls `body` with the bytes; with none if the call has them already.
  func withBytes<Result>(
    _ body: (UnsafeRawBufferPointer) throws(ProtocolViolation) -> Result
  ) throws(ProtocolViolation) -> Result {
    switch self {
    case .borrowed(let bytes): return try body(bytes)
    case .owned(let bytes):
      let outcome = bytes.withUnsafeBytes { view in
        Swift.Result { () throws(ProtocolViolation) in try body(view) }
      }
      return try outcome.get()
    case .collected: return try body(UnsafeRawBufferPointer(start: nil, count: 0))
    }
  }

  /// The bytes as an array; empty if the call has them already.
  var array: [UInt8] {
    switch self {
    case .borrowed(let bytes): Array(bytes)
    case .owned(let bytes): bytes
    case .collected: []
    }
  }
}

/// Receives the frames of a ``FrameDecoder``.
protocol FrameSink: AnyObject {
  /// The memory of the call for this bulk frame, if it has some. Called before the bytes arrive.
  func collector(for header: FrameHeader) -> BulkCollector?
  func receive(_ header: FrameHeader, _ payload: FramePayload) throws(ProtocolViolation)
}

/// Splits a byte stream into frames. Sizes are checked before memory is allocated.
///
/// A frame that is complete in one buffer is passed on without a copy. Memory is allocated only for
/// frames that span several reads, and not for bulk if its call has memory for it.
struct FrameDecoder {
  private let maximumPayloadBytes: Int
  private var headerBytes: [UInt8] = []
  private var current: FrameHeader?
  private var payload: [UInt8] = []
  private var collector: BulkCollector?
  /// The bytes of the current payload that have arrived. Invariant: at most the payload's size,
  /// and 0 between frames.
  private var filled = 0

  /// The least number of missing bytes that are read directly into place. Copying fewer is cheaper
  /// than a read of their own.
  private static let directBytes = 2048

  init(maximumPayloadBytes: Int) { self.maximumPayloadBytes = maximumPayloadBytes }

  private var remaining: Int { (current?.payloadBytes ?? 0) - filled }

  /// True if many bytes of the current frame are missing.
  var wantsFilling: Bool { remaining >= Self.directBytes }

  /// Lets `read` write bytes of the current frame directly into place. It returns how many it
  /// wrote.
  mutating func fill(
    _ sink: some FrameSink, _ read: (UnsafeMutableRawBufferPointer) -> Int
  ) throws(ProtocolViolation) {
    let wanted = remaining
    let count: Int
    if let collector {
      count = collector.withRoom(wanted, read)
    } else {
      count = payload.withUnsafeMutableBytes {
        read(UnsafeMutableRawBufferPointer(rebasing: $0[filled..<filled + wanted]))
      }
    }
    precondition(count <= wanted, "\(count) bytes were read, but only \(wanted) were requested")
    filled += count
    try finishIfWhole(sink)
  }

  /// Consumes all of `bytes` and passes each complete frame to `sink`.
  mutating func push(
    _ bytes: UnsafeRawBufferPointer, _ sink: some FrameSink
  ) throws(ProtocolViolation) {
    var position = 0
    while position < bytes.count {
      if current != nil {
        let take = min(remaining, bytes.count - position)
        store(UnsafeRawBufferPointer(rebasing: bytes[position..<position + take]))
        position += take
        try finishIfWhole(sink)
        continue
      }
      guard let header = try nextHeader(bytes, &position) else { return }
      if header.payloadBytes <= bytes.count - position {
        let end = position + header.payloadBytes
        try sink.receive(header, .borrowed(UnsafeRawBufferPointer(rebasing: bytes[position..<end])))
        position = end
      } else {
        begin(header, sink)
      }
    }
  }

  /// The next header; nil if it is incomplete.
  private mutating func nextHeader(
    _ bytes: UnsafeRawBufferPointer, _ position: inout Int
  ) throws(ProtocolViolation) -> FrameHeader? {
    let available = bytes.count - position
    if headerBytes.isEmpty && available >= FrameHeader.byteCount {
      let view = UnsafeRawBufferPointer(
        rebasing: bytes[position..<position + FrameHeader.byteCount])
      position += FrameHeader.byteCount
      return try FrameHeader(reading: view, maximumPayloadBytes: maximumPayloadBytes)
    }
    let take = min(FrameHeader.byteCount - headerBytes.count, available)
    headerBytes.append(contentsOf: bytes[position..<position + take])
    position += take
    guard headerBytes.count == FrameHeader.byteCount else { return nil }
    let whole = headerBytes
    headerBytes = []
    let header = whole.withUnsafeBytes { [maximumPayloadBytes] view in
      Result { () throws(ProtocolViolation) in
        try FrameHeader(reading: view, maximumPayloadBytes: maximumPayloadBytes)
      }
    }
    return try header.get()
  }

  private mutating func begin(_ header: FrameHeader, _ sink: some FrameSink) {
    assert(current == nil && filled == 0, "a frame begins after \(filled) bytes of another one")
    current = header
    filled = 0
    collector = header.type == .bulk ? sink.collector(for: header) : nil
    if collector == nil {
      payload = [UInt8](unsafeUninitializedCapacity: header.payloadBytes) { _, count in
        count = header.payloadBytes
      }
    }
  }

  private mutating func store(_ bytes: UnsafeRawBufferPointer) {
    if let collector {
      _ = collector.withRoom(bytes.count) { room in
        room.copyMemory(from: bytes)
        return bytes.count
      }
    } else {
      let position = filled
      payload.withUnsafeMutableBytes {
        UnsafeMutableRawBufferPointer(rebasing: $0[position..<position + bytes.count])
          .copyMemory(from: bytes)
      }
    }
    filled += bytes.count
  }

  private mutating func finishIfWhole(_ sink: some FrameSink) throws(ProtocolViolation) {
    assert(remaining >= 0, "\(filled) bytes of a payload of \(current?.payloadBytes ?? 0)")
    guard let header = current, filled == header.payloadBytes else { return }
    let whole: FramePayload = collector.map { .collected($0) } ?? .owned(payload)
    current = nil
    collector = nil
    payload = []
    filled = 0
    try sink.receive(header, whole)
  }
}
