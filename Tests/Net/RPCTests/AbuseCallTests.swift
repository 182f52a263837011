import Base
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

/// Peers that follow the protocol in order to harm the server.
@Suite(.calls, .serialized) struct AbuseCallTests {
  private static let bulk = FrameType.bulk.rawValue
  private static let message = FrameType.message.rawValue
  private static let cancel = FrameType.cancel.rawValue
  private static let ping = frame(FrameType.ping.rawValue, [UInt8](repeating: 5, count: 8))

  private static func repeated(_ bytes: [UInt8], _ count: Int) -> [UInt8] {
    repeatElement(bytes, count: count).flatMap { $0 }
  }

  @Test func aPingFloodIsAnsweredWithGoAway() async throws {
    let target = try AttackedServer()
    let peer = try RawPeer(target.harness, tls: target.attacker())
    await peer.send(helloFrame() + Self.repeated(Self.ping, 20_000))
    _ = await peer.waitUntilClosed()
    let received = try #require(try peer.goAway())
    #expect(received.status == StatusCode.resourceExhausted.rawValue)
    #expect(received.message == "too many pings")
    await target.ended(.tooManyPings, 1)
    try await target.expectRecovery()
  }

  @Test func aClientAnswersAllPingsOfARunningCall() async throws {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, context in
        for _ in 0..<4 * ConnectionWatch.pingBurst { try await context.confirmCallerWaits() }
        return SlaveStatusReply()
      }
    }
    _ = try await harness.channel().unary(
      SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .seconds(60)))
  }

  @Test(arguments: [0, 1, 3] as [UInt32])
  func onlyAPongOnItsStreamConfirmsACall(stream: UInt32) async throws {
    let isConfirmed = Locked<Bool?>(nil)
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, context in
        let waits = (try? await context.confirmCallerWaits()) != nil
        isConfirmed.withLock { $0 = waits }
        return SlaveStatusReply()
      }
    }
    let peer = try RawPeer(harness)
    await peer.send(
      helloFrame() + headerFrame(SlaveCloudMethods.slaveStatus.name, stream: 1)
        + frame(Self.message, stream: 1, flags: 1))
    await eventually { peer.frames().contains { $0.header.type == .ping && $0.header.stream == 1 } }
    await peer.send(frame(FrameType.pong.rawValue, stream: stream) + frame(Self.cancel, stream: 1))
    await eventually { isConfirmed.withLock { $0 } != nil }
    #expect(isConfirmed.withLock { $0 } == (stream == 1))
    peer.close()
  }

  @Test func aCallEndsIfItsCallerAnswersNoPing() async throws {
    var limits = ConnectionLimits()
    limits.slowSenderMilliseconds = 50
    let harness = try Harness(limits: limits) { router in
      router.streaming(SlaveCloudMethods.putShadow) { try await $0.context.confirmCallerWaits() }
    }
    let peer = try RawPeer(harness)
    await peer.send(helloFrame() + headerFrame(SlaveCloudMethods.putShadow.name, stream: 1))
    await eventually { peer.frames().contains { $0.header.type == .trailer } }
    let trailer = try #require(peer.frames().first { $0.header.type == .trailer })
    #expect(try Trailer(decoding: trailer.payload).message == "the caller answers no ping")
    await eventually { harness.server.runningCalls == 0 }
    peer.close()
  }

  /// Refusals need no credit. If a peer does not read them, the server disconnects it at 4 MiB.
  /// Trailers of successful calls need no credit either. Each has only twelve bytes.
  @Test(arguments: [("nobody/knows", 1_000_000), (AbuseMethods.nothing.name, 4_000_000)])
  func aPeerThatDoesNotReadTheEndsOfCallsIsDisconnected(
    _ method: String, limit: Int
  ) async throws {
    let target = try AttackedServer()
    let peer = try await NonReadingPeer(target, tls: target.attacker())
    var isOpen = await peer.send(helloFrame())
    var stream: UInt32 = 1
    let header = RequestHeader(method: method, timeoutMicroseconds: 60_000_000).encoded()
    while isOpen, stream < limit {
      var frames: [UInt8] = []
      for number in stream..<stream + 200 {
        frames += frame(FrameType.header.rawValue, stream: number, header)
      }
      isOpen = await peer.send(frames)
      stream += 200
    }
    #expect(!isOpen, "connected after \(stream) calls")
    peer.socket.close()
    await target.ended(.notReading, 1)
    try await target.expectRecovery()
  }

  /// The server ends the calls of a peer that does not read, and then the connection.
  @Test func bulkStopsAtTheWindowOfAPeerThatDoesNotRead() async throws {
    var limits = AttackedServer.limits
    limits.slowReaderMilliseconds = 300
    limits.keepaliveMilliseconds = 500
    limits.keepaliveTimeoutMilliseconds = 500
    let target = try AttackedServer(limits: limits)
    let peer = try await NonReadingPeer(target, tls: target.attacker())
    let request = GetShadowRequest(names: [[1]])
    var isOpen = await peer.send(helloFrame())
    for stream in 1...8 as ClosedRange<UInt32> where isOpen {
      isOpen = await peer.send(
        headerFrame(SlaveCloudMethods.getShadow.name, stream: stream)
          + frame(Self.message, stream: stream, flags: 1, request.encoded()))
    }
    #expect(isOpen)
    await target.ended(.silent, 1)
    peer.socket.close()
    try await target.expectRecovery(serving: false)
  }

  /// Answers without credit wait at the server and are counted. Above the limit, new calls are
  /// refused. Three answers have credit.
  @Test func unreadAnswersAreBounded() async throws {
    let target = try AttackedServer(configure: { $0.maximumUnreadBytes = 256 << 10 })
    let peer = try RawPeer(target.harness, tls: target.attacker())
    var bytes = helloFrame(connectionWindow: 400_000)
    for stream in 1...30 as ClosedRange<UInt32> {
      bytes += headerFrame(AbuseMethods.large.name, stream: stream)
      bytes += frame(Self.message, stream: stream, flags: 1)
    }
    await peer.send(bytes + Self.ping)
    await eventually { peer.frames().contains { $0.header.type == .pong } }
    #expect(target.count("CallOverloaded") == 24)
    #expect(target.server.waitingBytes == 3 * 100_004)
    peer.close()
    try await target.expectRecovery()
  }

  @Test func dataThatAHandlerDoesNotReadReturnsItsCredit() async throws {
    var limits = AttackedServer.limits
    limits.connectionWindowBytes = 256 << 10
    let target = try AttackedServer(limits: limits)
    let peer = try RawPeer(target.harness, tls: target.attacker())
    await peer.send(helloFrame())
    let piece = frame(Self.bulk, stream: 1, [UInt8](repeating: 1, count: 50_000))
    await peer.send(headerFrame(AbuseMethods.stuck.name, stream: 1) + Self.repeated(piece, 4))
    await eventually { target.server.unreadBytes == 4 * 50_064 }
    await target.release.open()
    await eventually { target.server.runningCalls == 0 && target.server.unreadBytes == 0 }
    // The credit was returned, so the same amount again does not exceed the connection's window.
    var again = piece
    again[11] = 3
    await peer.send(headerFrame(AbuseMethods.nothing.name, stream: 3) + Self.repeated(again, 4))
    await peer.send(Self.ping)
    await eventually { peer.frames().contains { $0.header.type == .pong } }
    #expect(try peer.goAway() == nil)
    let credit = peer.frames().filter { $0.header.type == .window && $0.header.stream == 0 }
    #expect(credit.count == 3)
    peer.close()
    try await target.expectRecovery()
  }

  /// These handlers ignore cancellation, so each one counts until it returns.
  @Test func cancelledCallsCountUntilTheirHandlersReturn() async throws {
    let target = try AttackedServer(configure: { $0.maximumRunningCalls = 50 })
    let peer = try RawPeer(target.harness, tls: target.attacker())
    var bytes = helloFrame()
    for stream in 1...3000 as ClosedRange<UInt32> {
      bytes += headerFrame(AbuseMethods.stuck.name, stream: stream)
      bytes += frame(Self.cancel, stream: stream)
    }
    await peer.send(bytes + Self.ping)
    await eventually { peer.frames().contains { $0.header.type == .pong } }
    #expect(target.server.runningCalls == 50)
    #expect(target.count("CallOverloaded") == 2950)
    await target.release.open()
    await eventually { target.server.runningCalls == 0 }
    peer.close()
    try await target.expectRecovery()
  }

  /// A field of two bytes on the wire needs more than a hundred bytes of memory.
  @Test func messagesThatNeedTooMuchMemoryAreRefused() async throws {
    let target = try AttackedServer()
    let peer = try RawPeer(target.harness, tls: target.attacker())
    await peer.send(
      helloFrame() + headerFrame(AbuseMethods.swell.name, stream: 1)
        + frame(Self.message, stream: 1, flags: 1, Self.repeated([0x0a, 0], 500_000)))
    await eventually { peer.frames().contains { $0.header.type == .trailer } }
    let trailer = try #require(peer.frames().first { $0.header.type == .trailer })
    let error = try Trailer(decoding: trailer.payload)
    #expect(error.status == StatusCode.invalidArgument.rawValue)
    #expect(error.message.contains("more than 16777216 bytes of memory"))
    // In a header the same is a violation.
    await peer.send(frame(FrameType.header.rawValue, stream: 3, Self.repeated([0x22, 0], 500_000)))
    _ = await peer.waitUntilClosed()
    #expect(try peer.goAway()?.message.contains("of memory") == true)
    await target.ended(.violation, 1)
    try await target.expectRecovery()
  }

  /// Each empty frame is charged 64 bytes.
  @Test func emptyBulkFramesUseUpTheWindow() async throws {
    let target = try AttackedServer()
    let peer = try RawPeer(target.harness, tls: target.attacker())
    await peer.send(
      helloFrame() + headerFrame(AbuseMethods.stuck.name, stream: 1)
        + Self.repeated(frame(Self.bulk, stream: 1), 40_000))
    _ = await peer.waitUntilClosed()
    #expect(try peer.goAway()?.message.contains("stream 1 overran its window") == true)
    await target.release.open()
    await target.ended(.violation, 1)
    try await target.expectRecovery()
  }

  /// Only the beginning of the message is logged, and only once.
  @Test func goAwayMessagesDoNotFillTheLog() async throws {
    let target = try AttackedServer()
    let peer = try RawPeer(target.harness, tls: target.attacker())
    let goAway = GoAway(
      status: StatusCode.internalError.rawValue, message: String(repeating: "x", count: 10_000))
    await peer.send(
      helloFrame() + headerFrame(AbuseMethods.stuck.name, stream: 1)
        + Self.repeated(frame(FrameType.goAway.rawValue, goAway.encoded()), 50) + Self.ping)
    await eventually { peer.frames().contains { $0.header.type == .pong } }
    let lines = target.log.lines.filter { $0.contains("xxx") }
    #expect(lines.count == 1 && lines[0].utf8.count < 500)
    await target.release.open()
    peer.close()
    try await target.expectRecovery()
  }

  /// The loops stop when their group is released, even if a channel was not closed. Its calls then
  /// fail.
  @Test func aLoopThatEndsClosesItsSockets() async throws {
    let target = try AttackedServer()
    let tls = try target.attacker()
    weak var loop: EventLoop?
    do {
      let group = EventLoopGroup(count: 1)
      loop = group.loops[0]
      let channel = Channel(
        address: Address(host: "127.0.0.1", port: target.server.port), tls: tls,
        expecting: PeerExpectation(cluster: "test", role: .slave), group: group,
        logger: target.harness.logger)
      let waiting = Task {
        try await channel.unary(AbuseMethods.stuckOnce)
      }
      await eventually { target.server.runningCalls == 1 }
      loop?.stop()
      let outcome = await waiting.result
      let error = #expect(throws: RPCError.self) { try outcome.get() }
      #expect(error?.reason == .cut)
    }
    await eventually { loop == nil }
    await target.release.open()
    try await target.expectRecovery()
  }
}
