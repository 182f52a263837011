import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Takes as much of a connection's output as the test asks for.
private final class MeteredTransport: ByteTransport {
  let sink = CollectedFrames()
  private var decoder = FrameDecoder(maximumPayloadBytes: 1 << 20)
  private(set) var takenBytes = 0

  override func start() {
    owner?.transportIsReady("sfmedir://test/main/scs/scs-1")
  }

  func receive(_ bytes: [UInt8]) { bytes.withUnsafeBytes { owner?.transportReceived($0) } }

  /// Sends up to `limit` bytes, then asks for more.
  func take(_ limit: Int) throws {
    var failure: ProtocolViolation?
    _ = takeOutput(limit: limit) { bytes, _ in
      takenBytes += bytes.count
      do throws(ProtocolViolation) { try decoder.push(bytes, sink) } catch { failure = error }
    }
    if let failure { throw failure }
    owner?.transportHasRoom()
  }
}

/// Runs `body` with a client's connection on the loop's thread, so that nothing else runs at the
/// same time. Then closes the connection.
private func onLoop<Result: Sendable>(
  _ body: @escaping @Sendable (Connection, MeteredTransport) throws -> Result
) async throws -> Result {
  let group = EventLoopGroup(count: 1)
  let loop = group.nextLoop()
  return try await withCheckedThrowingContinuation { done in
    loop.execute {
      let transport = MeteredTransport(loop: loop)
      let connection = Connection(
        loop: loop, side: .client, transport: transport, limits: ConnectionLimits(),
        logger: CapturedLog().logger)
      connection.start()
      let hello = Hello(
        protocolVersion: 1, maximumFrameBytes: 1 << 20, streamWindowBytes: 1 << 28,
        connectionWindowBytes: 1 << 28, maximumStreams: 16)
      transport.receive(frame(FrameType.hello.rawValue, hello.encoded()))
      let result = Swift.Result { try body(connection, transport) }
      connection.close(RPCError(.cancelled, "the test is over"))
      done.resume(with: result)
    }
  }
}

@Suite(.calls) struct FairnessTests {
  private static let deadline = SystemClock().monotonicNanoseconds() + 3_600_000_000_000

  /// A small call waits only for the output in the transport and for one piece of the transfer.
  @Test func aLargeTransferDoesNotStarveSmallCalls() async throws {
    let behind = try await onLoop { connection, transport in
      let large = try #require(connection.open("large", [], deadlineNanoseconds: Self.deadline))
      large.enqueue(.bulk, [UInt8](repeating: 1, count: 64 << 20), ends: true)
      for _ in 0..<100 { try transport.take(64 << 10) }
      let before = transport.takenBytes
      let small = try #require(connection.open("small", [], deadlineNanoseconds: Self.deadline))
      let refusal = connection.send(Empty(), on: small, ends: true)
      #expect(refusal == nil)
      while !transport.sink.frames.contains(where: {
        $0.header.stream == small.id && $0.header.ends
      }) {
        try #require(transport.takenBytes < 64 << 20)
        try transport.take(16 << 10)
      }
      return transport.takenBytes - before
    }
    let limits = ConnectionLimits()
    // One piece may exceed the high-water mark, and one more may come first in turn.
    #expect(behind <= limits.outputHighWaterBytes + 2 * limits.bulkPieceBytes + (64 << 10))
  }

  /// Both get the same share, although one began earlier.
  @Test func transfersTakeTurns() async throws {
    let counts = try await onLoop { connection, transport in
      for _ in 0..<2 {
        let stream = try #require(connection.open("large", [], deadlineNanoseconds: Self.deadline))
        stream.enqueue(.bulk, [UInt8](repeating: 1, count: 32 << 20), ends: true)
      }
      while transport.takenBytes < 16 << 20 { try transport.take(64 << 10) }
      let frames = transport.sink.frames.filter { $0.header.type == .bulk }
      return [1, 2].map { id in
        frames.filter { $0.header.stream == id }.reduce(0) { $0 + $1.payload.count }
      }
    }
    // The first transfer fills the transport before the second one begins.
    #expect(abs(counts[0] - counts[1]) <= 512 << 10, "\(counts)")
    #expect(counts[1] > 4 << 20)
  }

  @Test func outputInTheTransportIsBounded() async throws {
    let pending = try await onLoop { connection, transport in
      for _ in 0..<8 {
        let stream = try #require(connection.open("large", [], deadlineNanoseconds: Self.deadline))
        stream.enqueue(.bulk, [UInt8](repeating: 1, count: 8 << 20), ends: true)
      }
      return transport.pendingBytes
    }
    let limits = ConnectionLimits()
    #expect(pending <= limits.outputHighWaterBytes + limits.bulkPieceBytes + 4096)
    #expect(pending >= limits.outputHighWaterBytes)
  }
}
