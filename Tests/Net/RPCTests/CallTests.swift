import Base
import Messages
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls, .stopsServers) struct CallTests {
  static func echoRoutes(_ router: inout Router) {
    router.unary(SlaveCloudMethods.listShadows) { request, context in
      ListShadowsReply(names: [request.after, Array(context.identity.uri.utf8)])
    }
    router.streaming(SlaveCloudMethods.putShadow) { call in
      let header = try await call.receiveMessage()
      let body = try await call.receiveBulk(count: header.bodyBytes, maximum: 64 << 20)
      try await call.send(PutShadowReply(existed: sha256(body) == header.name))
    }
    router.streaming(SlaveCloudMethods.getShadow) { call in
      let request = try await call.receiveMessage()
      let bytes = SeededEntropy(seed: UInt64(request.names[0][0])).bytes(5_000_000)
      try await call.send(GetShadowHeader(bodyBytes: UInt64(bytes.count)))
      try await call.send(bulk: bytes)
    }
    router.streaming(ImageUserMethods.queryImages) { call in
      var rank: UInt32 = 0
      while let part = try await call.receive() {
        switch part {
        case .message(let header):
          rank += 1
          let result = QueryResult(rank: rank, fileBytes: header.fileBytes)
          try await call.send(QueryReply(content: .result(result)))
        case .bulk(let bytes): try await call.send(bulk: bytes)
        }
      }
    }
  }

  @Test func aUnaryCallReachesItsHandlerWithTheCallersIdentity() async throws {
    let channel = try Harness(routes: Self.echoRoutes).channel()
    let request = ListShadowsRequest(after: [1, 2, 3])
    let reply = try await channel.unary(SlaveCloudMethods.listShadows, request)
    #expect(reply.names == [[1, 2, 3], Array("sfmedir://test/main/mcs/node-1".utf8)])
  }

  @Test func bulkArrivesCompletelyInBothDirections() async throws {
    let harness = try Harness(routes: Self.echoRoutes)
    try await Self.checkBulk(harness.channel(), uploadBytes: 20_000_000)
  }

  /// Transfers bytes in both directions over a channel to a server with ``echoRoutes(_:)``.
  static func checkBulk(_ channel: Channel, uploadBytes: Int) async throws {
    let body = SeededEntropy(seed: 7).bytes(uploadBytes)
    let put = try await channel.open(SlaveCloudMethods.putShadow)
    try await put.send(PutShadowHeader(name: sha256(body), bodyBytes: UInt64(body.count)))
    try await put.send(bulk: body)
    try await put.finishSending()
    #expect(try await put.receiveOnly().existed)

    let get = try await channel.open(SlaveCloudMethods.getShadow)
    try await get.sendLast(GetShadowRequest(names: [[9]]))
    let announced = try #require(try await get.receiveMessage())
    let bytes = try await get.receiveBulk(count: announced.bodyBytes, maximum: 8 << 20)
    #expect(bytes == SeededEntropy(seed: 9).bytes(5_000_000))
    #expect(try await get.receive() == nil)
  }

  @Test func manyCallsOfAllSizesShareOneConnection() async throws {
    let harness = try Harness(routes: Self.echoRoutes)
    let channel = try harness.channel()
    let entropy = SeededEntropy.announced()
    let sizes = (0..<60).map { _ in Int(entropy.uniform(below: 400_000)) }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, size) in sizes.enumerated() {
        group.addTask {
          let call = try await channel.open(ImageUserMethods.queryImages)
          let bytes = SeededEntropy(seed: UInt64(index)).bytes(size)
          let header = QueryImagesHeader(fileBytes: UInt64(size))
          // Send while the answer arrives. Neither side may wait for the other.
          async let sending: Void = {
            try await call.send(header)
            try await call.send(bulk: bytes)
            try await call.finishSending()
          }()
          let result = try #require(try await call.receiveMessage()?.result)
          let echo = try await call.receiveBulk(count: result.fileBytes, maximum: size)
          try await sending
          #expect(echo == bytes)
          #expect(try await call.receive() == nil)
        }
      }
      try await group.waitForAll()
    }
    #expect(harness.server.connectionCount == 1)
  }

  @Test func theCallerReceivesCodeAndReasonOfAnError() async throws {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.listShadows) { _, _ in
        throw RPCError(.damagedRecord, "shadow 3 is gone")
      }
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in throw ErrorWithSecret() }
    }
    let channel = try harness.channel()
    let known = await failure { try await channel.unary(SlaveCloudMethods.listShadows) }
    #expect(known == RPCError(.damagedRecord, "shadow 3 is gone"))
    // The text of an unknown error stays on the server.
    let unknown = await failure { try await channel.unary(SlaveCloudMethods.slaveStatus) }
    #expect(unknown?.code == .internalError)
    #expect(unknown?.message.contains("password") == false)
  }

  private struct ErrorWithSecret: Error, CustomStringConvertible {
    var description: String { "password=hunter2" }
  }

  @Test func theDeadlineReachesTheServerAndEndsItsHandler() async throws {
    let remaining = Locked<Duration?>(nil)
    let ended = Gate()
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, context in
        remaining.withLock { $0 = context.remaining }
        try await hang(ended)
        return SlaveStatusReply()
      }
    }
    let channel = try harness.channel()
    // On a slow machine the deadline may pass before the call reaches its handler. Then try again.
    while remaining.withLock({ $0 }) == nil && !Task.isCancelled {
      let error = await failure {
        try await channel.unary(
          SlaveCloudMethods.slaveStatus, Empty(), CallOptions(timeout: .milliseconds(300)))
      }
      #expect(error?.code == .deadlineExceeded)
    }
    await ended.wait()
    let seen = try #require(remaining.withLock { $0 })
    #expect(seen > .zero && seen <= .milliseconds(300))
  }

  @Test func cancellingTheTaskCancelsTheHandler() async throws {
    let started = Gate()
    let ended = Gate()
    let harness = try Harness { router in
      router.streaming(SlaveCloudMethods.getShadow) { call in
        _ = try await call.receiveMessage()
        await started.open()
        try await hang(ended)
      }
    }
    let channel = try harness.channel()
    let task = Task {
      let call = try await channel.open(
        SlaveCloudMethods.getShadow, CallOptions(timeout: .seconds(3000)))
      try await call.sendLast(GetShadowRequest())
      _ = try await call.receive()
    }
    await started.wait()
    task.cancel()
    await #expect(throws: RPCError(.cancelled, "the caller cancelled")) { try await task.value }
    await ended.wait()
  }

  @Test func anAnswerEndsAWaitingSend() async throws {
    let harness = try Harness { router in
      router.streaming(SlaveCloudMethods.putShadow) { call in
        _ = try await call.receiveMessage()
        throw RPCError(.resourceExhausted, "full")
      }
    }
    let channel = try harness.channel()
    let call = try await channel.open(SlaveCloudMethods.putShadow)
    try await call.send(PutShadowHeader())
    // Sends more than the window allows. Without the server's answer this would wait for ever.
    let error = await failure {
      try await call.send(bulk: [UInt8](repeating: 1, count: 50_000_000))
    }
    #expect(error == RPCError(.resourceExhausted, "full"))
  }

  @Test func aSenderStopsAtTheWindowOfAReaderThatStops() async throws {
    let sent = Locked(0)
    let ended = Gate()
    let harness = try Harness { router in
      router.streaming(SlaveCloudMethods.getShadow) { call in
        _ = try await call.receiveMessage()
        do {
          for _ in 0..<1000 {
            try await call.send(bulk: [UInt8](repeating: 0, count: 100_000))
            sent.withLock { $0 += 100_000 }
          }
        } catch {
          await ended.open()
          throw error
        }
      }
    }
    let channel = try harness.channel(limits: .init { $0.streamWindowBytes = 1 << 20 })
    let call = try await channel.open(SlaveCloudMethods.getShadow)
    try await call.sendLast(GetShadowRequest())
    // Never read. Ten pieces fill the window. There is no eleventh, however often the connection is
    // used.
    await eventually { sent.withLock { $0 } == 1_000_000 }
    for _ in 0..<20 {
      let refused = await failure { try await channel.unary(SlaveCloudMethods.listShadows) }
      #expect(refused?.code == .unimplemented)
    }
    #expect(sent.withLock { $0 } == 1_000_000)
    call.cancel()
    await ended.wait()
    // The connection and its other calls still work.
    let other = try await channel.open(SlaveCloudMethods.getShadow)
    try await other.sendLast(GetShadowRequest())
    guard case .bulk = try await other.receive() else {
      Issue.record("no bytes on the second call")
      return
    }
    other.cancel()
  }

  @Test func aCallWhoseReaderDoesNotReadIsEnded() async throws {
    let failure = Locked<RPCError?>(nil)
    let ended = Gate()
    let harness = try Harness(limits: .init { $0.slowReaderMilliseconds = 200 }) { router in
      router.streaming(SlaveCloudMethods.getShadow) { call in
        _ = try await call.receiveMessage()
        do {
          while true { try await call.send(bulk: [UInt8](repeating: 0, count: 100_000)) }
        } catch {
          failure.withLock { $0 = error as? RPCError }
          await ended.open()
          throw error
        }
      }
    }
    let channel = try harness.channel()
    let call = try await channel.open(SlaveCloudMethods.getShadow)
    try await call.sendLast(GetShadowRequest())
    await ended.wait()
    #expect(failure.withLock { $0?.reason } == .slowReader)
  }

  /// Otherwise the windows of both sides would drift apart.
  @Test func bothSidesChargeEmptyMessagesEqually() async throws {
    let reading = Gate()
    let harness = try Harness(limits: Self.smallConnection) { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
      router.streaming(SlaveCloudMethods.putShadow) { call in
        let header = try await call.receiveMessage()
        await reading.wait()
        _ = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 24)
        try await call.send(PutShadowReply())
      }
    }
    let channel = try harness.channel(limits: Self.smallConnection)
    for _ in 0..<3000 {
      _ = try await channel.unary(SlaveCloudMethods.slaveStatus)
    }
    let call = try await channel.open(SlaveCloudMethods.putShadow)
    try await call.send(PutShadowHeader(bodyBytes: 500_000))
    async let sending: Void = {
      try await call.send(bulk: [UInt8](repeating: 1, count: 500_000))
      try await call.finishSending()
    }()
    // Fill the window before the reader begins. More data would be a violation.
    for _ in 0..<5 {
      _ = try await channel.open(SlaveCloudMethods.slaveStatus)
    }
    await reading.open()
    try await sending
    _ = try await call.receiveOnly()
    #expect(harness.server.connectionCount == 1)
  }

  private static let smallConnection = ConnectionLimits { $0.connectionWindowBytes = 64 << 10 }

  @Test func unreadRepliesReturnTheirCredit() async throws {
    let harness = try Harness { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
      router.streaming(SlaveCloudMethods.getShadow) { call in
        _ = try await call.receiveMessage()
        try await call.send(GetShadowHeader())
        try await call.send(bulk: [UInt8](repeating: 1, count: 20_000))
      }
    }
    let channel = try harness.channel(limits: Self.smallConnection)
    // Together 20 times the window of the connection.
    for _ in 0..<64 {
      let call = try await channel.open(SlaveCloudMethods.getShadow)
      try await call.sendLast(GetShadowRequest())
      _ = try await call.receiveMessage()
      for _ in 0..<3 {
        _ = try await channel.unary(SlaveCloudMethods.slaveStatus)
      }
    }
  }

  @Test func repliesBeforeAFailureReachALateReader() async throws {
    let harness = try Harness { router in
      router.streaming(SlaveCloudMethods.getShadow) { call in
        try await call.send(GetShadowHeader())
        throw RPCError(.dataLoss, "damaged")
      }
    }
    let call = try await harness.channel().open(SlaveCloudMethods.getShadow)
    // A send fails once the trailer has arrived.
    await eventually { await failure { try await call.send(GetShadowRequest()) } != nil }
    #expect(try await call.receiveMessage() != nil)
    #expect(await failure { try await call.receiveMessage() }?.code == .dataLoss)
  }

  @Test func aMessageLargerThanAFrameIsRefusedByItsSender() async throws {
    let channel = try Harness(routes: Self.echoRoutes).channel()
    let request = ListShadowsRequest(after: [UInt8](repeating: 1, count: 2 << 20))
    let error = await failure { try await channel.unary(SlaveCloudMethods.listShadows, request) }
    #expect(error?.code == .resourceExhausted)
  }

  @Test func bodiesMustHaveTheirAnnouncedLength() async throws {
    let channel = try Harness(routes: Self.echoRoutes).channel()
    for (announced, sent) in [(10, 9), (10, 11), (1 << 40, 10)] {
      let call = try await channel.open(SlaveCloudMethods.putShadow)
      let header = PutShadowHeader(bodyBytes: UInt64(announced))
      let error = await failure {
        try await call.send(header)
        try await call.send(bulk: [UInt8](repeating: 0, count: sent))
        try await call.finishSending()
        return try await call.receiveOnly()
      }
      #expect(error?.code == (announced > 1 << 30 ? .resourceExhausted : .invalidArgument))
    }
  }
}
