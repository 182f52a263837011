import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC
@testable import Transport

/// Tests each row of the table of violations in docs/formats/wire.md on both sides: the message of
/// the go-away, the end of the connection, and frames that look similar but are valid.
@Suite(.calls) struct ViolationTests {
  private static let hello = FrameType.hello.rawValue
  private static let header = FrameType.header.rawValue
  private static let message = FrameType.message.rawValue
  private static let bulk = FrameType.bulk.rawValue
  private static let trailer = FrameType.trailer.rawValue
  private static let cancel = FrameType.cancel.rawValue
  private static let window = FrameType.window.rawValue
  private static let ping = FrameType.ping.rawValue
  private static let goAway = FrameType.goAway.rawValue
  private static let echo = EchoMethods.echoBulk.name
  private static let open = headerFrame(echo, stream: 1)
  private static let most: [UInt8] = [255, 255, 255, 255]
  private static let eight = [UInt8](repeating: 0, count: 8)

  private static func hello(_ change: (inout Hello) -> Void) -> [UInt8] {
    var hello = Hello(
      protocolVersion: 1, maximumFrameBytes: 1 << 20, streamWindowBytes: 1 << 20,
      connectionWindowBytes: 1 << 20)
    change(&hello)
    return frame(Self.hello, hello.encoded())
  }

  /// What a client sends after hello, and the server's message.
  private static let toServer: [(String, [UInt8], String)] = [
    ("an unknown type", frame(10), "unknown frame type 10"),
    ("an unknown flag", frame(message, stream: 1, flags: 2), "unknown flags 2"),
    ("both flags", frame(message, stream: 1, flags: 3), "unknown flags 3"),
    ("the highest flag", frame(message, stream: 1, flags: 0x80), "unknown flags 128"),
    ("reserved bytes", frame(ping, eight, reserved: 0x100), "reserved bytes are 256"),
    (
      "more than announced", frame(bulk, stream: 1, length: 65_537),
      "a frame of 65537 bytes, at most 65536"
    ),
    ("far more than announced", frame(99, length: .max), "unknown frame type 99"),
    ("a second hello", helloFrame(), "a second hello"),
    ("an offer of memory", frame(16), "an offer of memory that is not allowed"),
    ("memory without an offer", frame(17), "an answer without an offer of memory"),
    ("bulk without memory", frame(18, stream: 1, eight), "bulk outside the shared memory"),
    ("an invalid header", frame(header, stream: 1, [0xff]), "header frame: the bytes are not"),
    (
      "a method that is not UTF-8", frame(header, stream: 1, [0x0a, 2, 0xff, 0xfe]),
      "header frame: a text field is not UTF-8"
    ),
    (
      "a key that is not UTF-8",
      frame(header, stream: 1, [0x0a, 1, 0x61, 0x22, 3, 0x0a, 1, 0xff]),
      "header frame: a text field is not UTF-8"
    ),
    ("an invalid go-away", frame(goAway, [0x0a]), "goAway frame: the bytes are not"),
    ("a ping of 7 bytes", frame(ping, [UInt8](repeating: 0, count: 7)), "a ping has 8 bytes"),
    ("a ping of 9 bytes", frame(ping, [UInt8](repeating: 0, count: 9)), "a ping has 8 bytes"),
    ("an empty ping", frame(ping), "a ping has 8 bytes"),
    ("a window of 3 bytes", frame(window, [0, 0, 1]), "a window frame has 4 bytes, not 3"),
    ("a window of 5 bytes", frame(window, stream: 1, [0, 0, 0, 1, 0]), "has 4 bytes, not 5"),
    ("a trailer", open + frame(trailer, stream: 1), "a client sent a trailer"),
    ("stream 0", headerFrame(echo, stream: 0), "stream 0 after stream 0"),
    ("the same stream number", open + headerFrame(echo, stream: 1), "stream 1 after stream 1"),
    (
      "a lower stream number", headerFrame(echo, stream: 7) + headerFrame(echo, stream: 6),
      "stream 6 after stream 7"
    ),
    (
      "the number of an ended call",
      open + frame(cancel, stream: 1) + headerFrame(echo, stream: 1), "stream 1 after stream 1"
    ),
    ("a message on an unknown stream", open + frame(message, stream: 2, [1]), "unknown stream 2"),
    (
      "bulk on an unknown stream", open + frame(bulk, stream: .max, [1]),
      "unknown stream 4294967295"
    ),
    ("an end on an unknown stream", open + frame(bulk, stream: 2, flags: 1), "unknown stream 2"),
    ("a cancel on an unknown stream", open + frame(cancel, stream: 2), "unknown stream 2"),
    (
      "credit on an unknown stream", open + frame(window, stream: 2, [0, 0, 0, 1]),
      "unknown stream 2"
    ),
    ("a message on stream 0", frame(message, [1]), "unknown stream 0"),
    ("bulk on stream 0", frame(bulk, [1]), "unknown stream 0"),
    ("an end on stream 0", frame(bulk, flags: 1), "unknown stream 0"),
    ("a cancel on stream 0", frame(cancel), "unknown stream 0"),
    (
      "bulk after the end", headerFrame(echo, stream: 1, ends: true) + frame(bulk, stream: 1, [1]),
      "data after the end of stream 1"
    ),
    (
      "a message after the end",
      open + frame(bulk, stream: 1, flags: 1, [1]) + frame(message, stream: 1),
      "data after the end of stream 1"
    ),
    (
      "an end after the end",
      open + frame(bulk, stream: 1, flags: 1) + frame(bulk, stream: 1, flags: 1),
      "stream 1 ended twice"
    ),
    (
      "more than a call's window",
      headerFrame(stuck, stream: 1)
        + frame(bulk, stream: 1, [UInt8](repeating: 0, count: (32 << 10) - 63)),
      "stream 1 overran its window by 1 bytes"
    ),
    (
      "more than the connection's window",
      (1...3).flatMap { id in
        headerFrame(stuck, stream: id) + frame(bulk, stream: id)
          + frame(bulk, stream: id, [UInt8](repeating: 0, count: (22 << 10) - 64))
      }, "the connection's window is overrun by 2240 bytes"
    ),
    (
      "credit for the connection that overflows", frame(window, most) + frame(window, most),
      "window overflow"
    ),
    (
      "credit for a call that overflows", open + frame(window, stream: 1, most),
      "window overflow on stream 1"
    ),
  ]

  /// The handler takes one part. Everything after it stays unread.
  private static let stuck = SlaveCloudMethods.putShadow.name

  @Test(arguments: toServer.indices) func theServerReportsEachViolation(_ index: Int) throws {
    let (name, bytes, sentence) = Self.toServer[index]
    let environment = FuzzServer()
    defer { environment.stop() }
    // Send the bytes at once, one by one, and in pieces that are read directly into their frames.
    for pieceBytes in [Int.max, 1, 5000] {
      let (transport, connection) = environment.connect()
      var rest = (helloFrame() + bytes)[...]
      while !rest.isEmpty {
        transport.receiveFilling(rest.prefix(pieceBytes))
        rest = rest.dropFirst(pieceBytes)
      }
      environment.run()
      try Self.expectGoAway(transport, "protocol violation: \(sentence)", name)
      #expect(connection.isClosed && connection.streams.count == 0)
    }
    #expect(environment.server.connectionCounters["Violation"] == 3)
    #expect(environment.server.connectionCount == 0 && environment.server.runningCalls == 0)
    #expect(environment.server.unreadBytes == 0)
  }

  private static func expectGoAway(
    _ transport: ScriptedTransport, _ sentence: String, _ name: String
  ) throws {
    let frames = transport.frames
    #expect(transport.isClosed, "\(name): the connection is open")
    let last = try #require(frames.last, "\(name): nothing was received")
    #expect(last.header.type == .goAway, "\(name)")
    let received = try GoAway(decoding: last.payload)
    #expect(received.status == StatusCode.internalError.rawValue)
    #expect(
      received.message.hasPrefix(sentence) || received.message.contains(sentence.dropFirst(20)),
      "\(name): \(received.message)")
  }

  @Test func theServerReportsInvalidOpenings() throws {
    let environment = FuzzServer()
    defer { environment.stop() }
    let cases: [(String, [UInt8], String)] = [
      ("a header first", Self.open, "the first frame is header, not hello"),
      ("a ping first", frame(Self.ping, Self.eight), "the first frame is ping, not hello"),
      ("hello on a stream", frame(Self.hello, stream: 1), "the first frame is hello, not hello"),
      ("version 0", frame(Self.hello), "protocol version 0, this side speaks 1"),
      ("version 2", helloFrame(version: 2), "protocol version 2, this side speaks 1"),
      (
        "too small a frame limit", Self.hello { $0.maximumFrameBytes = (16 << 10) - 1 },
        "limits in hello"
      ),
      (
        "too large a frame limit", Self.hello { $0.maximumFrameBytes = 1 << 30 | 1 },
        "limits in hello"
      ),
      ("no credit for calls", Self.hello { $0.streamWindowBytes = 0 }, "limits in hello"),
      ("too much credit", Self.hello { $0.streamWindowBytes = .max }, "limits in hello"),
      ("no credit", Self.hello { $0.connectionWindowBytes = 5 }, "limits in hello"),
      ("an invalid hello", frame(Self.hello, [0xff]), "hello frame: the bytes are not"),
    ]
    for (name, bytes, sentence) in cases {
      let (transport, _) = environment.connect()
      transport.receive(bytes)
      environment.run()
      try Self.expectGoAway(transport, "protocol violation: \(sentence)", name)
    }
    // A go-away instead of hello is valid: the peer refuses the connection.
    let (transport, _) = environment.connect()
    transport.receive(frame(Self.goAway))
    environment.run()
    #expect(transport.isClosed && !transport.frames.contains { $0.header.type == .goAway })
    #expect(environment.server.connectionCounters["Violation"] == UInt64(cases.count))
    #expect(environment.server.connectionCounters["Refused"] == 1)
  }

  @Test func theClientReportsEachViolation() throws {
    let cases: [(String, [UInt8], String)] = [
      ("a call", Self.open, "a server opened a call"),
      ("a cancel", frame(Self.cancel, stream: 1), "a server cancelled a call"),
      (
        "an end", frame(Self.message, stream: 1, flags: 1, [1]),
        "a server ends a call with a trailer"
      ),
      ("an end on a ping", frame(Self.ping, flags: 1, Self.eight), "a server ends a call with a"),
      ("a trailer on an unknown stream", frame(Self.trailer, stream: 3), "unknown stream 3"),
      ("a trailer on stream 0", frame(Self.trailer), "unknown stream 0"),
      (
        "an invalid trailer", frame(Self.trailer, stream: 1, [0xff]), "trailer frame: the bytes"
      ),
      ("bulk on an unknown stream", frame(Self.bulk, stream: 3, [1]), "unknown stream 3"),
      ("a second hello", helloFrame(), "a second hello"),
      (
        "more than a call's window",
        frame(Self.bulk, stream: 1, [UInt8](repeating: 0, count: (32 << 10) - 63)),
        "stream 1 overran its window by 1 bytes"
      ),
    ]
    for (name, bytes, sentence) in cases {
      let scripted = ScriptedConnection(.client, limits: FuzzServer.limits)
      defer { scripted.end() }
      let transport = scripted.transport
      let streams = [1, 2].compactMap { _ in
        scripted.connection.open("test", [], deadlineNanoseconds: .max)
      }
      #expect(streams.count == 2)
      transport.receive(bytes)
      _ = scripted.time.run(until: { true })
      try Self.expectGoAway(transport, "protocol violation: \(sentence)", name)
      // All calls of the connection have ended with the reason.
      for stream in streams {
        guard case .finished(let error) = stream.finish else {
          Issue.record("\(name): a call has not ended")
          continue
        }
        #expect(error?.reason == .violation)
      }
    }
  }

  /// Frames of a call that has ended may still be in flight. The others look unusual but are valid.
  @Test func lateFramesAreNotViolations() throws {
    let environment = FuzzServer()
    defer { environment.stop() }
    let (transport, connection) = environment.connect()
    let late: [[UInt8]] = [
      frame(Self.message, stream: 1, [1]), frame(Self.bulk, stream: 1, [1]),
      frame(Self.bulk, stream: 1, flags: 1), frame(Self.bulk, stream: 1, flags: 1),
      frame(Self.cancel, stream: 1, [1, 2, 3]), frame(Self.window, stream: 1, Self.most),
      frame(FrameType.pong.rawValue, [1]), frame(Self.window, [0, 0, 0, 0]),
      frame(Self.ping, stream: 9, flags: 1, Self.eight),
      // Numbers that were skipped count as ended calls.
      headerFrame(Self.echo, stream: 10), frame(Self.bulk, stream: 5, [1]),
      frame(Self.bulk, stream: 10, [], length: 0),
    ]
    transport.receive(helloFrame() + Self.open + frame(Self.cancel, stream: 1))
    for bytes in late { transport.receive(bytes) }
    environment.run()
    #expect(!transport.isClosed)
    #expect(connection.streams.count == 1)
    #expect(transport.frames.filter { $0.header.type == .pong }.count == 1)
    transport.owner?.transportClosed(TransportError(.peerClosed, "over"))
    environment.run()
  }
}
