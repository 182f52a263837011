import Base
import Messages

@testable import RPC

/// A complete frame, for comparisons.
struct Frame: Equatable {
  var header: FrameHeader
  var payload: [UInt8]
}

/// Collects the frames of a decoder.
final class CollectedFrames: FrameSink {
  private(set) var frames: [Frame] = []

  func collector(for header: FrameHeader) -> BulkCollector? { nil }

  func receive(_ header: FrameHeader, _ payload: FramePayload) throws(ProtocolViolation) {
    frames.append(Frame(header: header, payload: payload.array))
  }
}

extension FrameHeader {
  /// The encoded header.
  var bytes: [UInt8] {
    var bytes = [UInt8](repeating: 0xff, count: Self.byteCount)
    bytes.withUnsafeMutableBytes { write(to: $0) }
    return bytes
  }
}

/// A transport whose peer is a test or the fuzzer.
final class ScriptedTransport: ByteTransport {
  /// The connection's output.
  private(set) var sent: [UInt8] = []
  private(set) var isClosed = false
  /// False if the peer does not read, so that output stays in the queue.
  var isReading = true

  func receive(_ bytes: [UInt8]) { bytes.withUnsafeBytes { owner?.transportReceived($0) } }

  /// Passes the bytes on as a socket does: directly into their frame if the connection knows it.
  func receiveFilling(_ bytes: ArraySlice<UInt8>) {
    guard let owner, owner.transportWantsFilling else {
      receive(Array(bytes))
      return
    }
    var rest = bytes
    while !rest.isEmpty {
      guard owner.transportWantsFilling, !isClosed else {
        receive(Array(rest))
        return
      }
      owner.transportFill { room in
        let count = min(room.count, rest.count)
        room.copyBytes(from: rest.prefix(count))
        rest = rest.dropFirst(count)
        return count
      }
    }
  }

  override func start() {
    owner?.transportIsReady("sfmedir://test/main/mcs/node-1")
  }

  override func flush() {
    guard isReading else { return }
    while takeOutput(limit: 1 << 20, { bytes, _ in sent.append(contentsOf: bytes) }) {}
    owner?.transportHasRoom()
  }

  override func close() {
    flush()
    isClosed = true
    owner = nil
    super.close()
  }

  /// The complete frames in ``sent``.
  var frames: [Frame] {
    let sink = CollectedFrames()
    var decoder = FrameDecoder(maximumPayloadBytes: 1 << 24)
    sent.withUnsafeBytes { try? decoder.push($0, sink) }
    return sink.frames
  }
}

/// Returns the bytes of one frame, which may be invalid.
func frame(
  _ type: UInt8, stream: UInt32 = 0, flags: UInt8 = 0, _ payload: [UInt8] = [],
  length: UInt32? = nil, reserved: UInt16 = 0
) -> [UInt8] {
  var bytes: [UInt8] = []
  bytes.append(bigEndian: length ?? UInt32(payload.count))
  bytes += [type, flags]
  bytes.append(bigEndian: reserved)
  bytes.append(bigEndian: stream)
  return bytes + payload
}

func helloFrame(
  version: UInt32 = 1, streamWindow: UInt32 = 1 << 20, connectionWindow: UInt32 = 1 << 22
) -> [UInt8] {
  let hello = Hello(
    protocolVersion: version, maximumFrameBytes: 1 << 20, streamWindowBytes: streamWindow,
    connectionWindowBytes: connectionWindow, maximumStreams: 16)
  return frame(FrameType.hello.rawValue, hello.encoded())
}

func headerFrame(_ method: String, stream: UInt32, ends: Bool = false, seconds: UInt64 = 60)
  -> [UInt8]
{
  let header = RequestHeader(method: method, timeoutMicroseconds: seconds * 1_000_000)
  return frame(
    FrameType.header.rawValue, stream: stream, flags: ends ? 1 : 0, header.encoded())
}
