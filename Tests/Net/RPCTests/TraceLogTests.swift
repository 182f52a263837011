import Base
import Logging
import Messages
import TestScheduling
import TestSupport
import Testing

@testable import RPC

@Suite(.calls, .stopsServers) struct TraceLogTests {
  private let log = CapturedLog()

  private func harness() throws -> Harness {
    try Harness(
      interceptors: [TracingInterceptor(logger: log.logger)], serverLogger: log.logger
    ) { router in
      router.unary(SlaveCloudMethods.slaveStatus) { _, _ in SlaveStatusReply() }
      router.streaming(SlaveCloudMethods.putShadow) { call in
        let header = try await call.receiveMessage()
        _ = try await call.receiveBulk(count: header.bodyBytes, maximum: 1 << 20)
        if header.name == [1] { throw CaptureFailure() }
        try await call.send(PutShadowReply())
      }
    }
  }

  private struct CaptureFailure: Error {}

  private func put(_ channel: Channel, name: [UInt8], _ options: CallOptions) async throws {
    let call = try await channel.open(SlaveCloudMethods.putShadow, options)
    try await call.send(PutShadowHeader(name: name, bodyBytes: 5))
    try await call.send(bulk: [1, 2, 3, 4, 5])
    try await call.finishSending()
    _ = try await call.receiveOnly()
  }

  @Test func sampledCallsAndFailuresAreLoggedWithTheirTrace() async throws {
    let harness = try harness()
    let channel = try harness.channel()
    var options = CallOptions(timeout: .seconds(30))
    let sampled = TraceContext.begin()
    options.trace = sampled
    _ = try await channel.unary(SlaveCloudMethods.slaveStatus, Empty(), options)
    await eventually { log.contains("call traced") }
    let line = try #require(log.lines.first { $0.contains("call traced") })
    #expect(line.hasPrefix("debug "))
    #expect(line.contains("trace=\(sampled.traceIDText)"))
    #expect(line.contains("span=\(sampled.spanIDText)"))

    let unsampled = TraceContext.begin(isSampled: false)
    options.trace = unsampled
    await #expect(throws: RPCError.self) { try await put(channel, name: [1], options) }
    let failed = try #require(log.lines.first { $0.contains("handler failed") })
    #expect(failed.contains("trace=\(unsampled.traceIDText)"))
    #expect(log.lines.filter { $0.contains("call traced") }.count == 1)
  }
}
