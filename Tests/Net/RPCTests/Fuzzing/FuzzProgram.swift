import Base
import CWire
import LearningMessages
import Messages
import SiteMessages

@testable import RPC

/// The fuzzer's input. After its end all bytes are 0.
struct FuzzInput {
  private let bytes: [UInt8]
  private var position = 0

  init(_ bytes: [UInt8]) { self.bytes = bytes }

  var isAtEnd: Bool { position >= bytes.count }

  mutating func byte() -> UInt8 {
    defer { position += 1 }
    return isAtEnd ? 0 : bytes[position]
  }

  /// Reads two bytes.
  mutating func number() -> Int { Int(byte()) << 8 | Int(byte()) }

  mutating func take(_ count: Int) -> ArraySlice<UInt8> {
    let end = min(bytes.count, position + count)
    defer { position = end }
    return bytes[min(position, end)..<end]
  }

  mutating func rest() -> [UInt8] { Array(take(bytes.count)) }
}

/// The program that the fuzzer runs (Tests/Fuzz), and the tests with stored and mutated inputs.
///
/// The first byte selects a part of the RPC, and the others are its input. Each part checks what
/// must hold for every input.
final class FuzzProgram {
  private let connections: FuzzConnections

  init() { connections = FuzzConnections() }

  func stop() { connections.stop() }

  /// Returns nil if all checks hold, else the problem.
  func run(_ bytes: [UInt8]) -> String? {
    var input = FuzzInput(bytes)
    switch input.byte() % 5 {
    case 0: return Self.frames(input)
    case 1: return Self.requestHead(input.rest())
    case 2: return Self.message(input)
    case 3: return connections.server(input)
    default: return connections.client(input)
    }
  }

  // MARK: frames

  /// Collects frames. Optionally, bulk of odd streams gets its own memory.
  private final class Sink: FrameSink {
    let collects: Bool
    var frames: [Frame] = []

    init(collects: Bool) { self.collects = collects }

    func collector(for header: FrameHeader) -> BulkCollector? {
      collects && header.stream % 2 == 1 && header.payloadBytes > 0
        ? BulkCollector(expected: header.payloadBytes) : nil
    }

    func receive(_ header: FrameHeader, _ payload: FramePayload) throws(ProtocolViolation) {
      let bytes =
        if case .collected(let collector) = payload { collector.take() } else { payload.array }
      frames.append(Frame(header: header, payload: bytes))
    }
  }

  private static let maximumFrameBytes = 8192

  /// The frames must not depend on how the bytes are split or where they are stored.
  private static func frames(_ input: FuzzInput) -> String? {
    var input = input
    let cutCount = Int(input.byte() % 16)
    let places = (0..<cutCount).map { _ in input.number() }
    let flags = input.byte()
    let bytes = input.rest()
    let whole = Sink(collects: false)
    let cut = Sink(collects: flags & 1 != 0)
    let wholeEnd = decode(bytes, [], fills: false, whole)
    let cuts = places.map { bytes.isEmpty ? 0 : $0 % bytes.count }.sorted()
    let cutEnd = decode(bytes, cuts, fills: flags & 2 != 0, cut)
    if whole.frames != cut.frames {
      return "\(cut.frames.count) frames in pieces, \(whole.frames.count) whole"
    }
    return wholeEnd == cutEnd
      ? nil : "\(cutEnd, default: "-") in pieces, \(wholeEnd, default: "-") whole"
  }

  private static func decode(
    _ bytes: [UInt8], _ cuts: [Int], fills: Bool, _ sink: Sink
  ) -> ProtocolViolation? {
    var decoder = FrameDecoder(maximumPayloadBytes: maximumFrameBytes)
    var start = 0
    do throws(ProtocolViolation) {
      for end in cuts + [bytes.count] {
        var piece = bytes[start..<end]
        start = end
        while fills, decoder.wantsFilling, !piece.isEmpty {
          try decoder.fill(sink) { room in
            let count = min(room.count, piece.count)
            room.copyBytes(from: piece.prefix(count))
            piece = piece.dropFirst(count)
            return count
          }
        }
        let rest = Array(piece)
        let outcome = rest.withUnsafeBytes { view in
          Result { () throws(ProtocolViolation) in try decoder.push(view, sink) }
        }
        try outcome.get()
      }
      return nil
    } catch {
      return error
    }
  }

  // MARK: headers of requests

  /// ``PlainRequestHeader`` must read and write the same as protobuf-c.
  private static func requestHead(_ bytes: [UInt8]) -> String? {
    let slow = try? RequestHeader(decoding: bytes)
    let fast: (method: String, timeout: UInt64)? = bytes.withUnsafeBytes { view in
      PlainRequestHeader(view).map {
        (String(decoding: $0.method, as: UTF8.self), $0.timeoutMicroseconds)
      }
    }
    if let fast {
      guard let slow else { return "accepted what protobuf-c refuses" }
      guard slow.method == fast.method, slow.timeoutMicroseconds == fast.timeout,
        slow.metadata.isEmpty
      else { return "read \(fast), protobuf-c reads \(slow)" }
    }
    guard var slow, slow.metadata.isEmpty else { return nil }
    // Clients of this project never send 0.
    if slow.timeoutMicroseconds == 0 { slow.timeoutMicroseconds = 1 }
    let method = slow.method.utf8
    let count = PlainRequestHeader.encodedCount(method, slow.timeoutMicroseconds)
    var written = [UInt8](repeating: 0xff, count: count)
    written.withUnsafeMutableBytes {
      PlainRequestHeader.encode(method, slow.timeoutMicroseconds, into: $0)
    }
    return written == slow.encoded() ? nil : "wrote \(written), protobuf-c writes \(slow.encoded())"
  }

  // MARK: messages

  /// Decoding must respect its memory limit, and a decoded message must survive another round trip.
  private static func message(_ input: FuzzInput) -> String? {
    var input = input
    let index = Int(input.byte()) % messageTypes.count
    return roundTrip(messageTypes[index], input.rest())
  }

  private static let memoryLimitBytes = 1 << 20

  private static func roundTrip<M: WireMessage & Equatable>(_: M.Type, _ bytes: [UInt8]) -> String?
  {
    guard let first = try? M(decoding: bytes, memoryLimitBytes: memoryLimitBytes) else {
      return nil
    }
    let encoded = first.encoded()
    do {
      let second = try M(decoding: encoded, memoryLimitBytes: 2 * memoryLimitBytes)
      guard second == first else { return "\(M.self) differs after a round trip" }
    } catch {
      return "\(M.self) cannot be decoded after encoding: \(error)"
    }
    return nil
  }

  /// All messages of Protos/.
  static let messageTypes =
    (registeredMessageTypes + registeredSiteMessageTypes + registeredLearningMessageTypes)
    .compactMap {
      $0 as? any (WireMessage & Equatable).Type
    }
}
