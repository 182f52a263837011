import Base
import Messages
import RPC
import TestScheduling
import TestSupport
import Testing

@testable import SlaveCloud

@Suite(.calls, .teardown) struct LongShadowTests {
  private static let part = ShadowParts.partBytes
  private let name = [UInt8](repeating: 5, count: 16)

  private func get(_ slave: ServedSlave, _ range: Range<Int>? = nil) async throws -> [UInt8] {
    let call = try await slave.channel.open(
      SlaveCloudMethods.getShadow, CallOptions(timeout: .seconds(120)))
    try await call.sendLast(
      GetShadowRequest(names: [name], ranges: range.map { [ByteRange($0)] } ?? []))
    let count = try await call.receiveMessage()?.bodyBytes ?? 0
    return try await call.receiveBulk(count: count, maximum: 1 << 26)
  }

  private func listed(_ slave: ServedSlave) async throws -> [[UInt8]] {
    try await slave.call(SlaveCloudMethods.listShadows, ListShadowsRequest()).names
  }

  @Test(arguments: [part - 1, part, 2 * part + 100])
  func aLongShadowIsOneShadowAfterARestart(count: Int) async throws {
    let first = try ServedSlave()
    let body = SystemEntropy().bytes(count)
    for _ in 0..<2 { try await first.put(body, named: name) }
    await first.stop()
    let slave = try ServedSlave(in: first.directory)
    #expect(try await listed(slave) == [name])
    #expect(try await slave.status().shadows == 1)
    #expect(try await sha256(get(slave)) == sha256(body))
    let range = Self.part - 9..<min(count, Self.part + 9)
    #expect(try await get(slave, range)[...] == body[range])
    await #expect(throws: RPCError.self) { try await get(slave, count - 1..<count + 1) }
    // A thief can neither change nor lengthen it.
    for other in [body.dropLast() + [~body[count - 1]], body + [0], Array(body.dropLast())] {
      await #expect(throws: RPCError.self) { try await slave.put(other, named: name) }
    }
    #expect(try await sha256(get(slave)) == sha256(body))
  }

  @Test func oneCallReturnsWholeShadowsAndRanges() async throws {
    let slave = try ServedSlave()
    let body = SystemEntropy().bytes(1000)
    try await slave.put(body, named: name)
    let call = try await slave.channel.open(
      SlaveCloudMethods.getShadow, CallOptions(timeout: .seconds(120)))
    try await call.sendLast(
      GetShadowRequest(names: [name, name], ranges: [ByteRange(5..<9), ByteRange()]))
    for expected in [body[5..<9], body[...]] {
      let count = try await call.receiveMessage()?.bodyBytes ?? 0
      #expect(try await call.receiveBulk(count: count, maximum: 1000)[...] == expected)
    }
  }

  @Test(arguments: [true, false]) func noPartOutlivesItsShadow(isComplete: Bool) async throws {
    let clock = ManualClock()
    let body = SystemEntropy().bytes(2 * Self.part + 100)
    let slave = try ServedSlave(clock: clock)
    let call = try await slave.channel.open(
      SlaveCloudMethods.putShadow, CallOptions(timeout: .seconds(120)))
    try await call.send(
      PutShadowHeader(name: name, bodyBytes: UInt64(body.count + (isComplete ? 0 : 1))))
    try await call.send(bulk: body)
    try await call.finishSending()
    #expect(((try? await call.receiveOnly()) != nil) == isComplete)
    #expect(try await listed(slave).count == (isComplete ? 1 : 0))
    try await slave.call(SlaveCloudMethods.deleteShadows, ShadowNames(names: [name]))
    let status = try await slave.status()
    #expect((status.shadows, status.deletedShadows, status.storedBytes) == (0, 1, 0))
    let sample = Array(body[Self.part...].prefix(32))
    #expect(try await slave.keeps(sample))
    clock.advance(seconds: 15 * 86_400)
    #expect(try await !slave.keeps(sample))
    #expect(try await slave.status().shadows == 0)
  }
}
